"""What of a configuration does not suit its data, its model or its optimizer."""

import math
from typing import Any

import jax

from distopt.datasets import Dataset
from distopt.errors import ConfigError, listed
from distopt.models.norms import BATCHED
from distopt.optimizers import local
from distopt.optimizers.local.names import MATRICES, matches
from distopt.records import ACCURACY, split_prefix
from distopt.rules import BARRIER, DistributedOptimizer, Seat
from distopt.rules.layout import Layout
from distopt.runs.schema import are_metrics
from distopt.schema.costs import refuse_cost
from distopt.settings import flat
from distopt.tasks import Task
from distopt.tasks.metric_names import ask_for_direction, find_column
from distopt.training.checks.faults import list_known_faults, refuse_or_warn
from distopt.training.checks.support import conflicts, require
from distopt.training.plan import per_client
from distopt.training.plan.evaluations import index_metrics
from distopt.training.plan.experiment import Experiment
from distopt.training.plan.shapes import shapes
from distopt.training.spec.inputs import Inputs
from distopt.training.spec.recipe import MethodRecipe
from distopt.training.spec.resolve import RunSpec
from distopt.trees import paths


def require_compatible(draft: Experiment, *, model: bool = True) -> None:
    """Raise ConfigError with all that does not fit together; without `model`, that is only a number of parameters."""
    spec = draft.spec
    task, optimizer = draft.problem.model, draft.method.optimizer
    require(spec.config, optimizer)  # for programs that have changed a configuration since `validate`
    problems = _of_model(spec, task, optimizer) + _odd_norms(spec, task, draft.problem.layout) if model else []
    if problems := problems + _of_settings(spec, draft.problem.dataset, task, optimizer):
        raise ConfigError(problems)
    refuse_or_warn(spec, list_known_faults(spec, task))
    _check_ends(draft)


def require_outputs(inputs: Inputs) -> None:
    """Raise ConfigError for settings that need a model's logits, where the user's code computes the loss."""
    told = "changes distopt's own loss, and this model brings another; leave it out, and add it to that loss"
    given = {"teacher": inputs.teacher, "label_smoothing": inputs.label_smoothing}
    if problems := [f"{key}={value}: {told}" for key, value in given.items() if value]:
        raise ConfigError(problems)


def require_replies(whole: Experiment) -> None:
    """Raise ConfigError if the pipeline's replies do not suit a schedule at the server, or skipped commits."""
    spec = whole.spec
    if whole.clock.unit == "updates":
        _check_replies(whole)
    follows_total = whole.method.schedule is not None and whole.budget.is_shared
    if follows_total and whole.budget.synchrony.overlap and spec.execution.is_real:
        raise ConfigError(
            f"budget=shared schedule={spec.recipe.schedule.name} fragments.overlap={spec.recipe.fragments['overlap']}: "
            "without a barrier, a real worker begins its window before the reply brings the global step count; set "
            "budget=per_worker, or fragments.overlap=0, or launcher=sim"
        )
    if spec.recipe.clients.are_sampled and not whole.method.optimizer.synchrony.barrier(whole.workers):
        _require_stateless_clients(whole)
    if whole.guarded and spec.recipe.clients.are_sampled and isinstance(shapes(whole).reply, Seat):
        raise ConfigError(
            f"on_bad_commit={spec.execution.faults.on_bad_commit} clients.share={spec.recipe.clients.share:g}: "
            "a refused commit would lose the state of its client; set on_bad_commit=stop, or choose fedavg without "
            "compression, whose clients have none"
        )


def _require_stateless_clients(whole: Experiment) -> None:
    """Raise ConfigError if sampled clients have a state, which is handed from one to the next at a barrier."""
    recipe = whole.spec.recipe
    reply = shapes(whole).reply
    if not isinstance(reply, Seat):
        return
    has_inner_state = reply.local is not None and whole.method.optimizer.local is None
    remedy = "set local=sgd or local.on_pull=reset" if has_inner_state else "choose fedbuff without compression"
    raise ConfigError(
        f"clients.share={recipe.clients.share:g} {recipe.optimizer.label}: its "
        f"clients have a state, which sampling keeps only behind a barrier; {remedy}, or set clients.share=1"
    )


def _check_ends(experiment: Experiment) -> None:
    """Raise ConfigError if the graph that is left does not suit the optimizer once some workers are done."""
    peering, peers = experiment.method.peering, experiment.method.optimizer.peers
    if peering is None or peers is None or experiment.budget.is_shared:
        return
    windows = experiment.budget.windows
    last = min(experiment.spec.limits.stop.updates or math.inf, max(windows))
    for done in sorted({each for each in windows if each < last}):
        left = [k for k, each in enumerate(windows) if each > done]
        if words := peers.needs(peering.topology, left):
            name = experiment.spec.recipe.optimizer.name
            raise ConfigError(f"topology={peering.topology.name} optimizer={name}: {words}")


def _check_replies(experiment: Experiment) -> None:
    """Raise ConfigError if the moves of the center cannot follow a schedule."""
    try:
        shapes(experiment)
    except ValueError as error:
        recipe = experiment.spec.recipe
        count, blend = recipe.fragments["count"], recipe.fragments["blend"]
        around = {
            "compression=both": recipe.compression.name == "both",
            f"fragments.count={count}": count > 1,
            f"fragments.blend={blend}": blend > 0,
        }
        if given := " ".join(key for key, chosen in around.items() if chosen):
            raise ConfigError(f"schedule.clock=updates {given}: {error}; leave {given} out") from None
        raise ConfigError(f"schedule.clock=updates optimizer={recipe.optimizer.name}: {error}") from None


def _of_model(spec: RunSpec, task: Task, optimizer: DistributedOptimizer) -> list[str]:
    problems = _odd_metrics(spec.inputs, task) or _unknown_goals(spec, task, optimizer)
    return problems + _not_eager(spec, task) + _unnamed(spec.recipe, task) + _empty_stages(spec)


def _not_eager(spec: RunSpec, task: Task) -> list[str]:
    """Return a problem for each setting that needs a model's operations in JAX."""
    if not task.backend.observed:
        return []
    defaults: dict[str, Any] = {"model.sharding": "none", "model.precision": "float32"}
    defaults |= {"launcher.devices_per_worker": 1, "launcher.devices": 1}
    settings = flat(spec.config)
    chosen_by = "adapter.execution" if settings["adapter.execution"] == "eager" else "adapter.device"
    cause = task.backend.observed.obstacle or f"{chosen_by}={settings[chosen_by]}"
    return [
        f"{key}={settings[key]}: needs a converted module, and this one runs eagerly ({cause}); set {key}={default}"
        for key, default in defaults.items()
        if settings.get(key, default) != default
    ]


def _of_settings(spec: RunSpec, data: Dataset | None, task: Task, optimizer: DistributedOptimizer) -> list[str]:
    problems = _unserved(spec.recipe, optimizer) if optimizer.peers else []
    problems += _out_of_rounds(spec, optimizer) if optimizer.worker.sends == "periodic" else []
    problems += conflicts(spec.config, optimizer.synchrony)
    problems += _too_many(spec.recipe, task) + _indivisible(spec.inputs, data)
    has_text = data is not None and data.kind == "tokens"
    problems += filter(None, [refuse_cost(spec.limits.evaluation.cost, has_data=data is not None, has_text=has_text)])
    if data and spec.inputs.is_resident is False and optimizer.worker.steps.passes:
        problems.append(
            f"dataset.resident=false: optimizer={spec.recipe.optimizer.name} passes over portions of the data, which "
            "the device keeps; leave it auto"
        )
    if optimizer.worker.steps.passes:
        without = {"clip_norm": "null", "max_norm": "null", "weight_decay": "0"}
        problems += [
            f"local.{key}={value}: optimizer={spec.recipe.optimizer.name} takes no steps of an inner optimizer; set "
            f"local.{key}={none}"
            for key, none in without.items()
            if (value := spec.config["local"].get(key))
        ]
    if spec.limits.evaluation.requires_clients and (why := per_client.obstacle(spec, optimizer)):
        problems.append(f"evaluate.clients=true: {why}; set evaluate.clients=null")
    if task.optimum and spec.inputs.teacher is not None:
        problems.append(f"teacher={spec.inputs.teacher}: what is learnt from it has no known optimum; leave it out")
    if spec.inputs.label_smoothing and (data is None or data.kind not in ("classes", "tokens")):
        problems.append(f"label_smoothing={spec.inputs.label_smoothing}: the data have no classes; set it to 0")
    if spec.recipe.attack.name == "label_flip" and (data is None or data.kind != "classes"):
        problems.append("attack=label_flip: the data have no labels to flip; set attack=sign_flip or another one")
    return problems


def _unserved(recipe: MethodRecipe, optimizer: DistributedOptimizer) -> list[str]:
    """Return a problem if the rule of a decentralized optimizer needs a server."""
    if optimizer.worker.steps.until is None and not optimizer.worker.pull:
        return []
    told = "with neighbours take whole windows and pull nothing; leave out `Steps.until` and `WorkerRule.pull`"
    return [f"workers of optimizer={recipe.optimizer.name} that exchange {told}"]


def _out_of_rounds(spec: RunSpec, optimizer: DistributedOptimizer) -> list[str]:
    """Return a problem unless the commits of an update have the same number, and so the same periodic parts."""
    named = spec.recipe.optimizer.label
    why = "parts that are sent only in some rounds need all workers in every round"
    if spec.execution.faults.continues_without_workers:
        return [f"launcher.on_worker_loss=continue {named}: {why}; set {spec.execution.waiting_override}"]
    in_rounds = optimizer.synchrony._replace(whole=False) == BARRIER
    if in_rounds and not (optimizer.peers or optimizer.above or optimizer.worker.pull):
        return []
    return [f"{named}: {why}; give it the synchrony BARRIER, one server and no pull, or send every part each time"]


def _indivisible(inputs: Inputs, data: Dataset | None) -> list[str]:
    """Return a problem unless micro-batches make up the batch."""
    micro, batch = inputs.micro_batch_size, inputs.batch_size
    if micro and data is None:
        return [f"micro_batch_size={micro}: dataset=none has no samples; leave it out"]
    return [f"micro_batch_size={micro}: must divide batch_size={batch}"] if micro and batch % micro else []


def _empty_stages(spec: RunSpec) -> list[str]:
    """Return a problem if a pipeline has more stages than layers."""
    model, stages = spec.inputs.model, spec.execution.devices.per_worker
    if model.get("sharding") != "pipeline" or stages <= model["layers"]:
        return []
    return [
        f"model.sharding=pipeline: launcher.devices_per_worker={stages} makes more stages than model.layers="
        f"{model['layers']}; set launcher.devices_per_worker={model['layers']}, more layers, or model.sharding=fsdp"
    ]


def _too_many(recipe: MethodRecipe, task: Task) -> list[str]:
    """Return a problem if there are more fragments than parameters."""
    count = recipe.fragments["count"]
    if count == 1:
        return []
    size = sum(leaf.size for leaf in jax.tree.leaves(task.initial[0]))
    return [f"fragments.count={count}: the model has {size:,} parameters; take fewer"] if count > size else []


def _unnamed(recipe: MethodRecipe, task: Task) -> list[str]:
    """Return a problem for each pattern of parameters' names that none has."""
    keys = ("adam",) if recipe.local.get("decayed") == MATRICES else ("decayed", "adam")
    given = [(key, pattern) for key in keys for pattern in recipe.local.get(key) or ()]
    names = paths(task.initial[0]) if given else []
    return [
        f"local.{key}: no parameter is called {pattern}; there are {listed(names)}"
        for key, pattern in given
        if not any(matches(name, [pattern]) for name in names)
    ]


def _odd_metrics(inputs: Inputs, task: Task) -> list[str]:
    """Return a problem if the metrics of a task, which may be somebody's, cannot be recorded."""
    if are_metrics([metric._asdict() for metric in task.evaluated]) and "loss" in [each.name for each in task.metrics]:
        return []
    return [
        f"model={inputs.model.name}: its metrics must have different names of letters, digits and _, `better`, a "
        "format such as '.4f', and one of them the name loss"
    ]


def _unknown_goals(spec: RunSpec, task: Task, optimizer: DistributedOptimizer) -> list[str]:
    """Return a problem for each criterion that no evaluation can meet, or that lacks a target."""
    metrics = index_metrics(spec, task, optimizer)
    stop, evaluation = spec.limits.stop, spec.limits.evaluation
    compared = find_column(evaluation.compared or task.evaluated[0].name, metrics)
    if compared not in metrics:
        return [f"metric={compared}: no such metric, model={spec.inputs.model.name} has {', '.join(metrics)}"]
    if not (metrics[compared].is_directed or spec.is_stored):
        return [f"metric={compared}: {ask_for_direction(metrics[compared])}"]
    if split_prefix(compared)[1] == ACCURACY.name and (evaluation.target or 0) > 1:
        return [f"target={evaluation.target:g}: an accuracy is at most 1, for example 0.95"]
    if not stop.targets:
        ways = "set stop.accuracy, stop.loss, or stop.metric and stop.target"
        given = {"stop.hold": stop.hold, "stop.deadline": stop.deadline}
        return [f"{key}={value}: needs a target; {ways}" for key, value in given.items() if value]
    problems = []
    for target in stop.targets:
        is_named = target.key == "stop.target"
        column = find_column(target.metric, metrics) if is_named else target.metric
        if column not in metrics:
            asked = f"stop.metric={target.metric}" if is_named else target.key
            problems.append(f"{asked}: no such metric, model={spec.inputs.model.name} has {', '.join(metrics)}")
        elif not metrics[column].is_directed:
            problems.append(f"stop.metric={target.metric}: {ask_for_direction(metrics[column])}")
        elif target.metric == ACCURACY.name and target.value > 1:
            problems.append(f"{target.key}={target.value:g}: an accuracy is at most 1, for example 0.95")
    return problems


def _odd_norms(spec: RunSpec, task: Task, layout: Layout) -> list[str]:
    """Return a problem for each norm that the batches or the model do not suit."""
    problems, settings = [], spec.inputs.model
    if (norm := settings.get("norm")) in BATCHED and spec.inputs.pass_size == 1:
        key = "micro_batch_size" if spec.inputs.micro_batch_size else "batch_size"
        told = f"a batch of one sample has no variance; take {key} > 1 or model.norm=group"
        problems.append(f"model.norm={norm}: {told}")
    if (radius := spec.recipe.local.get("max_norm")) is not None:
        params, _ = task.initial
        if not local.has_units(params, layout):
            told = f"model={settings['name']} has no layers of units; set local.max_norm=null"
            problems.append(f"local.max_norm={radius}: {told}")
    if spec.recipe.local.name == "muon" and not local.list_muon_matrices(spec.recipe.local, task.initial[0], layout):
        told = "has no matrices besides embeddings, its head and those of local.adam; set local=adamw"
        problems.append(f"local=muon: model={settings['name']} {told}")
    return problems
