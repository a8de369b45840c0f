"""What may distort the results of a run, said before it begins."""

import numpy as np

from distopt import plugins
from distopt.compat import corrections
from distopt.optimizers import schedules
from distopt.optimizers.parts.federated import unweighable, weighted
from distopt.optimizers.robust import attackers
from distopt.rules import Judged, Rounds, WhenFree
from distopt.training.checks.assumptions import warn_of_flat_fragments
from distopt.training.checks.properties import sends_codes
from distopt.training.checks.real_cluster import warn_of_ignored_settings
from distopt.training.evaluation import evaluation_budget
from distopt.training.pipeline.outages import Outage, has_partial_participation, list_outages
from distopt.training.pipeline.stages import unwrapped
from distopt.training.pipeline.visits import guess_per_client, reads_worker_count
from distopt.training.plan import per_client
from distopt.training.plan.division import list_own_shards
from distopt.training.plan.experiment import Experiment
from distopt.training.plan.shapes import shapes

LEAST_MASS = 0.05
EARLY = 0.9  # share of the longest budget before which a worker counts as leaving early
EVEN_POOL = 10  # clients of a worker from which one more hardly changes how often each is sampled
MISPLACED = 0.2  # share of the weight that equal weights give to other clients than weights by samples would


def warnings_of(experiment: Experiment) -> list[str]:
    """Return what may distort the results of this configuration."""
    words = list(experiment.problem.dataset.warnings) if experiment.problem.dataset else []
    if experiment.budget.clients < experiment.config["workers"]:
        name = experiment.config["optimizer"]["name"]
        words.append(f"optimizer={name} uses {experiment.workers} of the {experiment.config['workers']} workers")
    if (
        experiment.problem.dataset
        and min(len(shard) for shard in experiment.problem.shards) < experiment.budget.batch_size
    ):
        words.append(
            f"some shards have fewer samples than batch_size={experiment.budget.batch_size}: a batch repeats samples"
        )
    in_steps = experiment.config["clients"]["epochs"] is None
    if experiment.budget.limited and in_steps and experiment.budget.steps.min() < experiment.budget.window:
        words.append(
            f"some workers take only {experiment.budget.steps.min()} local steps, "
            f"less than one window of {experiment.budget.window}"
        )
    fragments = experiment.config["fragments"]["count"]
    if experiment.budget.limited and (fewest := min(experiment.budget.windows)) < fragments:
        words.append(
            f"fragments.count={fragments}: some workers have only {fewest} windows, and never exchange the rest of the "
            "model; set a shorter optimizer.window"
        )
    words += _apart(experiment) + warn_of_undeclared(experiment) + _drained(experiment)
    words += _uncovered(experiment) + _noisy(experiment) + _unforeseen(experiment) + _unsent(experiment)
    words += _weights(experiment) + _unowned(experiment) + evaluation_budget.warnings(experiment)
    words += _departed(experiment) + _converted(experiment) + _warn_on_ray(experiment)
    words += _warn_of_graph(experiment) + _warn_of_lost_classes(experiment) + _warn_of_rate_zero(experiment)
    words += warn_of_flat_fragments(experiment)
    words += _warn_of_guessed_count(experiment) + _warn_of_missed_rounds(experiment)
    for correction in corrections.list_missing(experiment.config):
        words.append(f"release={experiment.config['release']}: {correction.former}; {correction.release} corrects that")
    if experiment.config["refit_preprocessing"] and not experiment.config["init_from"]:
        words.append("refit_preprocessing=true has no effect without init_from")
    return words + experiment.method.optimizer.warnings(experiment.workers, experiment.budget.window)


def _departed(experiment: Experiment) -> list[str]:
    """Return a warning if workers may leave before the end, and the rules do not forget them."""
    config, effect = experiment.config, experiment.method.optimizer.after_loss
    if effect is None:
        return []
    told = f"optimizer={config['optimizer']['name']} does not forget a worker that leaves: {effect}"
    if config["launcher"].get("on_worker_loss") == "continue":
        waiting = "replace" if config["launcher"]["name"] == "ray" else "null"
        return [f"launcher.on_worker_loss=continue: {told}; set launcher.on_worker_loss={waiting}"]
    if experiment.budget.own_limits.limited and (fewest := min(experiment.budget.windows)) + 1 < EARLY * (
        most := max(experiment.budget.windows)
    ):
        return [f"workers end after {fewest} to {most} windows, and {told}; set epochs=null and stop.updates"]
    return []


def _warn_of_guessed_count(experiment: Experiment) -> list[str]:
    """Return a warning if the shapes of a rule's state decide which number of workers its `init` gets."""
    budget = experiment.budget
    if budget.clients == budget.workers or budget.synchrony.barrier(budget.workers):
        return []
    visits = experiment.method.optimizer.visits
    params = shapes(experiment).params
    if visits is None or visits.rules.per_client is not None or not reads_worker_count(visits.rules.server, params):
        return []
    if guess_per_client(visits.rules.server, params):
        guess = f"workers={budget.clients}, the number of all clients, because its state grows with that number"
    else:
        guess = f"workers={budget.workers}, the clients that train at a time, because its state has no row for each"
    name = plugins.short(experiment.config["optimizer"]["name"])
    return [f"optimizer={name}: its server's init gets {guess}; declare DistributedOptimizer(per_client=True or False)"]


def _warn_of_missed_rounds(experiment: Experiment) -> list[str]:
    """Return a warning if clients miss rounds, and the optimizer's rules for that cannot be used."""
    config = experiment.config
    misses_rounds = Outage.MISSED_ROUNDS in list_outages(config) and experiment.budget.clients == experiment.workers
    if not misses_rounds or experiment.method.optimizer.sampled is None or has_partial_participation(config):
        return []
    return [
        f"optimizer={plugins.short(config['optimizer']['name'])} treats the clients of each round as if they were all: "
        "its rules for partial participation must lose no state or commit; to use them, leave out "
        "cluster.failures.mean_time_s, quorum.size and on_bad_commit"
    ]


def _warn_on_ray(experiment: Experiment) -> list[str]:
    """Return a warning for each way in which real workers train otherwise than simulated ones."""
    config, cohorts = experiment.config, experiment.budget.cohorts
    if config["launcher"]["name"] != "ray":
        return []
    warnings = warn_of_ignored_settings(experiment)
    if (
        experiment.mode == "gossip"
        and config["budget"] == "shared"
        and config["launcher"]["on_worker_loss"] == "continue"
    ):
        warnings.append(
            "launcher.on_worker_loss=continue budget=shared: in gossip nobody takes the steps of a lost worker; set "
            "launcher.on_worker_loss=replace if these matter"
        )
    if cohorts and cohorts.apart and cohorts.clients % cohorts.size and cohorts.clients < EVEN_POOL * cohorts.size:
        pool = cohorts.clients // cohorts.size
        warnings.append(
            f"clients.share={config['clients']['share']:g}: each real worker samples from {pool} or {pool + 1} clients "
            f"of its own, so some train {1 / pool:.0%} more often; choose a share of 1/k, or launcher=sim"
        )
    return warnings


def _warn_of_graph(experiment: Experiment) -> list[str]:
    """Return the optimizer's own warning about its graph."""
    peering, peers = experiment.method.peering, experiment.method.optimizer.peers
    if peering is None or not isinstance(peers, Rounds):
        return []
    doubt = peers.doubts(peering.topology, range(experiment.workers))
    name = experiment.config["optimizer"]["name"]
    return [f"topology={peering.topology.name} optimizer={name}: {doubt}"] if doubt else []


def _warn_of_lost_classes(experiment: Experiment) -> list[str]:
    """Return a warning if attackers are users who keep their own samples, and no honest user has some class."""
    config, data = experiment.config, experiment.problem.dataset
    if data is None or data.kind != "classes" or config["dataset"].get("partition") != "key":
        return []
    attacking = attackers(config["attack"], experiment.budget.clients)
    honest = [shard for client, shard in enumerate(experiment.problem.shards) if client not in attacking]
    if not attacking or not honest:
        return []
    labels = data.train[1][:]
    lost = np.setdiff1d(labels, labels[np.concatenate(honest)])
    if not len(lost):
        return []
    return [
        f"dataset.partition=key: attackers hold all samples of {len(lost)} of the {data.classes} classes, which no "
        "aggregation rule can then learn; choose other attack.attackers, or set dataset.partition=label"
    ]


def _converted(experiment: Experiment) -> list[str]:
    """Return a warning for each way in which a converted module differs from PyTorch in this run."""
    config, size = experiment.config, experiment.config["micro_batch_size"] or experiment.budget.batch_size
    if not (converted := experiment.problem.model.converted):
        return []
    single = converted.description.get("single") if size == 1 else None
    return [f"model={config['model']['name']}: {each}" for each in (*converted.differences(size), single) if each]


def _weights(experiment: Experiment) -> list[str]:
    """Return a warning if very unequal shards count the same, or if weights by samples have no effect."""
    config, sizes = experiment.config, np.array([len(shard) for shard in experiment.problem.shards])
    if not sizes.any() or np.abs(sizes / sizes.sum() - 1 / len(sizes)).sum() / 2 < MISPLACED:
        return []
    if (fold := config["fold"]["name"]) != "mean":
        return [f"clients.weighting=samples has no effect: fold={fold} counts every commit once"] * weighted(config)
    if weighted(config) or unweighable(unwrapped(config)):
        return []
    return [
        f"shards have {sizes.min():,} to {sizes.max():,} samples, and count the same in every round; "
        "clients.weighting=samples weights them by size"
    ]


def _unowned(experiment: Experiment) -> list[str]:
    """Return a warning if clients are evaluated, and no held-out sample is one of theirs."""
    data, config = experiment.problem.dataset, experiment.config
    if data is None or not per_client.wanted(config, experiment.method.optimizer):
        return []
    shards = list_own_shards(config, experiment.problem.shards)
    owner = per_client.owners(data, shards, config["dataset"]["partition"])["validation"]
    if not len(owner) or (owner >= 0).any():
        return []
    return ["no held-out sample has the key of a client, so clients have metrics on the training split alone"]


def _apart(experiment: Experiment) -> list[str]:
    """Return a warning if regions train each on its own until the end."""
    above, updates = experiment.method.optimizer.above, experiment.budget.expected_updates
    if above is None or updates is None:
        return []
    each = max(1, updates // (experiment.method.optimizer.synchrony.groups or 1))
    if each >= above.period:
        return []
    return [
        f"regions make about {each} updates, and exchange only when training ends; set optimizer.period={each} or less"
    ]


def warn_of_undeclared(experiment: Experiment) -> list[str]:
    """Return a warning for each property of the server rule that the run relies on, and that was only probed."""
    config = experiment.config
    needed = {
        "mean_only": (experiment.all_reduces and not sends_codes(experiment)) or config["fold"]["name"] != "mean",
        "elementwise": experiment.mode == "shards" and config["launcher"]["name"] == "ray",
    }
    return [
        f"optimizer={config['optimizer']['name']}: the run is correct only if its server rule is {name}, which it does "
        f"not declare and random commits cannot prove; if it is, say so with `ServerRule.declare({name}=True)`"
        for name in needed
        if needed[name] and getattr(unwrapped(config).server, name) is None
    ]


def _drained(experiment: Experiment) -> list[str]:
    """Return a warning if almost all push-sum mass is in flight before the first message arrives."""
    peering, workers = experiment.method.peering, range(experiment.workers)
    if not (peering and peering.push_sum and peering.lag):
        return []
    left = float(peering.heard(1, workers).weights[:, 0].min()) ** peering.lag
    if left >= LEAST_MASS:
        return []
    return [
        f"topology={peering.topology.name} with overlap {peering.lag}: push-sum weights fall to {left:.2g} before "
        "a message arrives, and steps are divided by them; if it diverges, take less overlap or topology=one_peer"
    ]


def _uncovered(experiment: Experiment) -> list[str]:
    """Return a warning if the portions of the data leave samples out, or take many twice."""
    if not (experiment.problem.dataset and experiment.method.portions):
        return []
    portions, size = experiment.method.portions, experiment.problem.dataset.size
    taken = portions * experiment.budget.window * experiment.budget.batch_size
    needed = -(-size // (portions * experiment.budget.batch_size))
    if needed == experiment.budget.window:
        return []
    return [
        f"{portions} portions of optimizer.window={experiment.budget.window} batches are {taken:,} samples "
        f"of {size:,}: optimizer.window={needed} takes each once"
    ]


def _noisy(experiment: Experiment) -> list[str]:
    """Return a warning for each setting of the model that makes the loss differ between the passes of a method."""
    if not experiment.method.portions:
        return []
    model, name = experiment.config["model"], experiment.config["optimizer"]["name"]
    return [
        f"model.{setting}={model[setting]} makes the loss another function in every pass over the portions, from "
        f"which optimizer={name} cannot learn its curvature; set model.{setting}=0"
        for setting in ("dropout", "noise")
        if model.get(setting)
    ]


def _unsent(experiment: Experiment) -> list[str]:
    """Return a warning if random-k leaves most parameters out of all commits of a worker."""
    settings = experiment.config["compression"]
    if settings["name"] != "randomk" or not experiment.budget.limited:
        return []
    key, commits = "count" if settings["count"] else "share", max(experiment.budget.windows)
    share = min(1, settings["count"] / experiment.problem.parameters) if settings["count"] else settings["share"]
    if (never := (1 - share) ** commits) <= 0.5:
        return []
    return [
        f"compression.{key}={settings[key]}: in its {commits} commits a worker never sends about {never:.0%} of the "
        f"parameters; raise compression.{key} or the budget, or set compression=topk"
    ]


def _warn_of_rate_zero(experiment: Experiment) -> list[str]:
    """Return a warning if a schedule ends at the learning rate 0 before the budget does."""
    settings = experiment.config["schedule"]
    if not (length := settings.get("length")) or not (schedule := schedules.build(settings)):
        return []
    clock = (experiment.method.schedule and experiment.method.schedule.clock) or "updates"
    if experiment.budget.reach[clock] <= length or schedule.factor(schedules.Clock(length, 1.0, length)) > 1e-6:
        return []
    remedy = "raise schedule.length" + ", or set schedule.final above 0" * ("final" in settings)
    return [
        f"schedule.length={length:g}: the learning rate is 0 from there on, so the rest of the budget trains nothing; "
        f"in a new run, {remedy}"
    ]


def _unforeseen(experiment: Experiment) -> list[str]:
    """Return a warning if a schedule is as long as a number of updates that only the run will show."""
    schedule, synchrony = experiment.config["schedule"], experiment.method.optimizer.synchrony
    at_server = schedule["name"] != "constant" and experiment.method.schedule is None
    if not (at_server and experiment.budget.limited) or schedule["length"]:
        return []
    drops = synchrony.max_staleness is not None and synchrony.quorum < experiment.workers
    sizes_vary = synchrony.grace or isinstance(experiment.method.optimizer.worker.steps.until, Judged | WhenFree)
    if not (drops or (sizes_vary and not experiment.budget.is_shared)):
        return []
    return [
        "schedule.clock=updates: how many updates there will be is not known beforehand, so the schedule may end too "
        "early, or not at all; set schedule.length"
    ]
