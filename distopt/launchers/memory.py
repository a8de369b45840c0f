"""The arrays of a run's workers and servers, from shapes alone. `docs/reference/simulation.md` explains the parts."""

from math import ceil
from typing import Any

import jax

from distopt.rules.synchrony import Synchrony
from distopt.training.checks.capacity import client_bytes
from distopt.training.plan.experiment import Experiment
from distopt.training.plan.program_cache import family, shared
from distopt.training.plan.shapes import Shapes, replies, shapes
from distopt.training.worker.devices import partition
from distopt.trees import tree_bytes


def count_device_bytes(experiment: Experiment, hosted: int, replicas: int | None = None) -> int:
    """Return what each GPU of a process holds at least, without activations. It computes one window at a time.

    Args:
        experiment: the run.
        hosted: workers of the process.
        replicas: those of them that hold parameters of their own at a time; None: all.
    """
    worker = count_worker_parts(experiment)
    held = hosted * (worker["local"] + worker["rule"]) + (replicas or hosted) * worker["parameters"]
    if experiment.mode == "allreduce":  # a process has the server's state once
        held -= (hosted - 1) * count_rule_bytes(experiment)
    frozen = dict(experiment.problem.model.backend.frozen)
    shards = partition(frozen, experiment.sizes.devices, experiment.sizes.sharding, experiment.problem.layout)
    data = (
        tree_bytes(experiment.problem.dataset.train) if experiment.problem.dataset and experiment.sizes.resident else 0
    )
    return (held + worker["gradients"]) // experiment.sizes.devices + sum(shard.bytes for shard in shards) + data


def count_snapshot_bytes(experiment: Experiment) -> int:
    """Return the size of what one evaluation reads."""
    return tree_bytes(shapes(experiment).params) * (experiment.workers if experiment.method.peering else 1)


def count_server_parts(experiment: Experiment) -> dict[str, int]:
    """Return what all servers hold together."""
    if experiment.mode == "allreduce":
        return {}
    rules, workers, layout = experiment.method.optimizer, experiment.workers, shapes(experiment)
    if peering := experiment.method.peering:
        return {"rule": workers * tree_bytes(layout.params)} if peering.meetings else {}
    quorum, center = rules.synchrony.quorums(workers)[-1], tree_bytes(layout.params)
    checkpointed = experiment.spec.limits.checkpoints.is_asked or experiment.start is not None
    return {
        "center": 2 * center,
        "rule": count_rule_bytes(experiment),
        **({"clients": 2 * client_bytes(experiment)} if rules.visits and checkpointed else {}),  # beside `rule`
        "pulled": _older(rules.synchrony, workers) * center,
        "replies": workers * tree_bytes(layout.reply) if replies(experiment) else 0,
        "commits": quorum * tree_bytes(layout.message) if quorum > 1 and not rules.server.mean_only else 0,
    }


def count_rule_bytes(experiment: Experiment) -> int:
    """Return the bytes of the state of the server rule."""
    return tree_bytes(_states(experiment, shapes(experiment))[0])


def _states(experiment: Experiment, layout: Shapes) -> Any:
    """Return the shapes of the states of server rule, inner optimizer and worker rule; a sweep traces them once."""
    rules = experiment.method.optimizer

    def initial(params: Any) -> tuple[Any, Any, Any]:
        server = () if experiment.method.peering else rules.server.init(params, experiment.workers)
        return server, experiment.method.local.init(params), rules.worker.init(params)

    return shared(experiment, "states", lambda: jax.eval_shape(initial, layout.params), on=family(experiment))


def _older(synchrony: Synchrony, workers: int) -> int:
    """Return the most centers besides the present one that some worker may have pulled last."""
    groups = min(synchrony.groups or 1, workers)
    if synchrony.quorum >= ceil(workers / groups):
        return groups - 1  # those of a group pull together
    return workers - synchrony.quorum


def count_worker_parts(experiment: Experiment) -> dict[str, int]:
    """Return what a worker holds while it computes, on all its devices together."""
    layout = shapes(experiment)
    rule, params = experiment.method.optimizer.worker, layout.params

    def held(tree: Any) -> int:
        parts = partition(tree, experiment.sizes.devices, experiment.sizes.sharding, experiment.problem.layout)
        return experiment.sizes.devices * sum(part.bytes for part in parts)

    _, model = experiment.problem.model.initial
    _, local, own = _states(experiment, layout)
    each = held(params)
    # Who continues from the center reads it in its slot, and makes its commit where the window's parameters were.
    in_place = experiment.mode != "allreduce" and not (replies(experiment) or rule.pull or experiment.method.peering)
    return {
        "parameters": each if in_place else 2 * each,
        "gradients": each * {"local": 1, "gradients": experiment.budget.window > 1}.get(rule.steps.takes, 2),
        "local": held(local) + held(model),
        "rule": held(own) + (count_rule_bytes(experiment) if experiment.mode == "allreduce" else 0),
        "commit": 0 if in_place and held(layout.message) == each else held(layout.message),
    }
