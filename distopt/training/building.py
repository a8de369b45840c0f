"""From a resolved configuration to an experiment: the same values in every process that builds it."""

import math
from collections.abc import Callable, Mapping, Sequence
from typing import Any

import jax
import optax

from distopt import local, optimizers, plugins
from distopt.datasets import Dataset
from distopt.errors import ConfigError
from distopt.peering import Peering
from distopt.rules import DistributedOptimizer, Meetings, Seat
from distopt.tasks.converted import Converted
from distopt.tasks.distillation import distilled
from distopt.tasks.smoothing import smoothed
from distopt.training import evaluation_budget, origin, rounds, statistics, support, teacher
from distopt.training.averaging import with_average
from distopt.training.budget import by_key, divide, whole_portions
from distopt.training.experiment import Experiment
from distopt.training.factories import once, rules_of
from distopt.training.loading import loaded
from distopt.training.scheduling import follow
from distopt.training.shapes import shapes
from distopt.training.trial import exchange
from distopt.training.unsuited import unsuited
from distopt.training.visits import with_clients
from distopt.training.weights import Weights

SPARSE = 2**20  # padded values of the sparse samples that are evaluated together


def build(
    config: Mapping[str, Any],
    dataset: Dataset | str | None = "load",
    weights: Weights | None = None,
    converted: Converted | None = None,
) -> Experiment:
    """Build the experiment that a resolved configuration describes.

    Args:
        config: plain containers, checked by `distopt.config.validate`.
        dataset: the data, if the caller has them already; by default they are loaded.
        weights: that the run starts from, if the caller has them already.
        converted: a PyTorch model, if another process has converted it.

    Raises:
        ConfigError: names, settings, shapes or sizes that do not fit together.
        DataError: data that are missing or damaged.
    """
    draft = _resolve(config, dataset, converted)
    _check(draft)
    return _complete(draft._replace(weights=weights or origin.initial(config, draft.model)))


def _resolve(config: Mapping[str, Any], dataset: Dataset | str | None, converted: Converted | None) -> Experiment:
    """Return the experiment with each group resolved by itself; its inner optimizer follows no schedule yet."""
    problems: list[str] = []
    tx = _attempt(problems, once, local.build, config["local"])
    data = _attempt(problems, loaded, config) if isinstance(dataset, str) else dataset
    if data is None and problems and config["dataset"].get("partition") == "key":
        raise ConfigError(problems)  # without the data nobody knows for how many workers the rules are
    config, data = by_key(config, data)
    optimizer = _attempt(problems, once, optimizers.from_config, rules_of(config), tx or optax.identity())
    if problems:
        raise ConfigError(problems)
    given = (data.shape, data.classes, data.kind, data.sparse) if data else (None, None)
    model = _attempt(problems, origin.task_of, config, given, converted)
    if model and data and data.sparse:  # one long sample widens all
        model = model._replace(at_once=max(1, min(model.at_once, SPARSE // data.train[0][0].shape[1])))
    if model and config["teacher"] is not None:
        data = _attempt(problems, teacher.bring, data, config["teacher"], config["dataset"], config["trust_code"])
        model = once(distilled, config["distillation"], model, data.kind) if data else None
    workers = min(config["workers"], optimizer.workers or config["workers"])
    divided = _attempt(problems, divide, config, data, optimizers.clients_of(config, optimizer))
    if problems:
        raise ConfigError(problems)
    window, steps, cohorts, shares = rounds.plan(config, [len(shard) for shard in divided[0]], divided[1], workers)
    sizes = workers, window, config["batch_size"], config["seed"], divided[0]
    budget, peering = whole_portions(steps, optimizer, window), peered(config, optimizer, workers)
    sources = plugins.bundle_of(config["model"]["name"])
    draft = Experiment(config, data, model, tx, optimizer, *sizes, budget, peering=peering, sources=sources)
    return draft._replace(cohorts=cohorts, shares=shares)


def _check(draft: Experiment) -> None:
    """Raise ConfigError if groups do not suit each other."""
    support.require(draft.config, draft.mode)  # for programs that have changed a configuration since `validate`
    if problems := unsuited(draft.config, draft.dataset, draft.model, draft.optimizer):
        raise ConfigError(problems)
    differences = draft.model.converted.description.get("differences") if draft.model.converted else None
    if differences and draft.config["conversion_check"] == "error":
        name = draft.config["model"]["name"]
        raise ConfigError(f"model={name}: {differences[0]}, or accept the difference with conversion_check=warn")
    _check_ends(draft)


def _complete(draft: Experiment) -> Experiment:
    """Return the experiment with label smoothing, its schedule, the average and statistics, and its evaluations."""
    config = draft.config
    model = once(smoothed, draft.model, config["label_smoothing"]) if config["label_smoothing"] else draft.model
    method, rules, schedule = follow(config, draft.local, draft.optimizer, draft.reach)
    if schedule is None and rules is not draft.optimizer:
        _check_replies(rules, draft)
    batch = teacher.batch_shapes(draft.dataset, draft.batch_size)
    rules = statistics.carry(config, with_average(config, rules), model, batch, draft.weights)
    built = method, with_clients(config, rules, method), schedule
    whole = draft._replace(model=model, local=method, optimizer=built[1], schedule=schedule, built=built)
    if whole.guarded and rounds.sampled(config) and isinstance(shapes(whole).reply, Seat):
        raise ConfigError(
            f"on_bad_commit={config['on_bad_commit']} clients.share={config['clients']['share']:g}: a refused commit "
            "would lose the state of its client; set on_bad_commit=stop, or choose fedavg without compression, whose "
            "clients have none"
        )
    return whole._replace(evaluations=evaluation_budget.bounded(whole))


def peered(config: Mapping[str, Any], optimizer: DistributedOptimizer, workers: int) -> Peering | None:
    """Return how the workers of an optimizer exchange with neighbours; None if they exchange with a server.

    Raises:
        ConfigError: a topology that does not suit the workers or the optimizer.
    """
    topology, peers = optimizers.topology_of({**config, "workers": workers}, optimizer), optimizer.peers
    if topology is None or peers is None:
        return None
    if isinstance(peers, Meetings):
        return Peering(topology, meetings=True, seed=config["seed"])
    return Peering(topology, lag=peers.lag, whole=peers.whole, seed=config["seed"], push_sum=peers.push_sum)


def _check_ends(experiment: Experiment) -> None:
    """Raise ConfigError if the graph that is left does not suit the optimizer once some workers are done."""
    peering, peers = experiment.peering, experiment.optimizer.peers
    if peering is None or peers is None:
        return
    windows = experiment.windows
    last = min(experiment.config["stop"]["updates"] or math.inf, max(windows))
    for done in sorted({each for each in windows if each < last}):
        left = [k for k, each in enumerate(windows) if each > done]
        if words := peers.needs(peering.topology, left):
            name = experiment.config["optimizer"]["name"]
            raise ConfigError(f"topology={peering.topology.name} optimizer={name}: {words}")


def _check_replies(rules: DistributedOptimizer, experiment: Experiment) -> None:
    """Raise ConfigError if the moves of the center cannot follow a schedule."""
    try:
        jax.eval_shape(lambda: exchange(rules, experiment.model.init(jax.random.key(0))[0], experiment.workers))
    except ValueError as error:
        config = experiment.config
        count, blend = config["fragments"]["count"], config["fragments"]["blend"]
        around = {
            "compression=both": config["compression"]["name"] == "both",
            f"fragments.count={count}": count > 1,
            f"fragments.blend={blend}": blend > 0,
        }
        if given := " ".join(key for key, chosen in around.items() if chosen):
            raise ConfigError(f"schedule.clock=updates {given}: {error}; leave {given} out") from None
        raise ConfigError(f"schedule.clock=updates optimizer={config['optimizer']['name']}: {error}") from None


def taught(experiments: Sequence[Experiment]) -> list[Experiment]:
    """Let the teacher of experiments on the same data speak, in the process that trains; without one, change nothing.

    Raises:
        ConfigError: what it says is not finite.
    """
    data, config = experiments[0].dataset, experiments[0].config
    if data and data.teacher:
        data = teacher.hear(data, float(config["distillation"]["temperature"]))
        return [experiment._replace(dataset=data) for experiment in experiments]
    return list(experiments)


def _attempt(problems: list[str], make: Callable[..., Any], *arguments: Any) -> Any:
    """Call `make`; on a ConfigError note its problems and return None."""
    try:
        return make(*arguments)
    except ConfigError as error:
        problems += error.problems
        return None
