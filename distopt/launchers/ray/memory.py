"""The arrays of a run on real workers, from shapes alone: a lower bound on its memory.

`docs/reference/simulation.md` explains the parts.
"""

from math import ceil
from typing import Any, NamedTuple

import jax

from distopt.launchers.ray.control import local_state
from distopt.launchers.ray.hosts.layout import count_team
from distopt.launchers.ray.modes.gossip.peers import MessageBuffers
from distopt.launchers.ray.transport.shared_memory import Wire, room, spills
from distopt.rules.synchrony import Synchrony
from distopt.training.checks.capacity import client_bytes
from distopt.training.checks.properties import gathers
from distopt.training.plan.experiment import Experiment
from distopt.training.plan.program_cache import family, shared
from distopt.training.plan.shapes import Shapes, replies, shapes
from distopt.training.worker.devices import partition
from distopt.trees import tree_bytes


class Memory(NamedTuple):
    """Bytes of the parts of one `server` and of one `worker`, and of the fullest node in all."""

    parts: dict[str, dict[str, int]]
    node: int

    @property
    def totals(self) -> dict[str, int]:
        """Return the bytes of one `server`, one `worker` and the fullest `node`."""
        return {who: sum(parts.values()) for who, parts in self.parts.items()} | {"node": self.node}


def memory(experiment: Experiment, servers: int = 1, nodes: int = 1) -> Memory:
    """Return the memory of a run whose workers and servers are dealt evenly to nodes."""
    layout, workers = shapes(experiment), experiment.workers
    frozen = (
        tree_bytes(converted.frozen) if (converted := experiment.problem.model.converted) else 0
    )  # shared on a node
    if experiment.mode == "allreduce":
        worker = _worker(experiment, layout, 0)
        worker["rule"] += count_rule_bytes(experiment)
        combined = tree_bytes(layout.message) * (workers if gathers(experiment) else 1)
        worker["sum"] = max(0, combined - worker["gradients"])  # which are freed by then
        return Memory({"worker": worker}, ceil(workers / nodes) * sum(worker.values()) + frozen)
    slots = _slots(experiment, layout)
    server = {part: ceil(size / servers) for part, size in _server(experiment, layout, slots).items()}
    worker = _worker(experiment, layout, slots if nodes > 1 else 0)
    here = ceil(servers / nodes)
    common = worker["slots"] * here // servers  # lies in the slots of the servers on this node
    team_size = count_team(experiment.spec.execution)
    on_devices = sum(worker.values()) - worker["slots"]
    actors = ceil(workers * team_size / nodes)
    leaders = ceil(actors / team_size)
    if team_size > 1:  # the leader joins the shards of what it sends
        worker["gathered"] = tree_bytes(layout.message) + tree_bytes(local_state.layout(experiment))
    hosted = actors * on_devices // team_size + leaders * (sum(worker.values()) - on_devices - common)
    return Memory({"server": server, "worker": worker}, here * sum(server.values()) + hosted + frozen)


def count_device_bytes(experiment: Experiment, hosted: int, replicas: int | None = None) -> int:
    """Return what each GPU of a process holds at least, without activations. It computes one window at a time.

    Args:
        experiment: the run.
        hosted: workers of the process.
        replicas: those of them that hold parameters of their own at a time; None: all.
    """
    worker = _worker(experiment, shapes(experiment), 0)
    held = hosted * (worker["local"] + worker["rule"]) + (replicas or hosted) * worker["parameters"]
    held += count_rule_bytes(experiment) if experiment.mode == "allreduce" else 0
    frozen = dict(converted.frozen) if (converted := experiment.problem.model.converted) else {}
    shards = partition(frozen, experiment.sizes.devices, experiment.sizes.sharding, experiment.problem.layout)
    data = (
        tree_bytes(experiment.problem.dataset.train) if experiment.problem.dataset and experiment.sizes.resident else 0
    )
    return (held + worker["gradients"]) // experiment.sizes.devices + sum(shard.bytes for shard in shards) + data


def count_snapshot_bytes(experiment: Experiment) -> int:
    """Return the size of what one evaluation reads."""
    return tree_bytes(shapes(experiment).params) * (experiment.workers if experiment.method.peering else 1)


def _server(experiment: Experiment, layout: Shapes, slots: int) -> dict[str, int]:
    """Return what all servers hold together."""
    rules, workers = experiment.method.optimizer, experiment.workers
    if peering := experiment.method.peering:
        return {"slots": workers * slots} | ({"rule": workers * tree_bytes(layout.params)} if peering.meetings else {})
    quorum, center = rules.synchrony.quorums(workers)[-1], tree_bytes(layout.params)
    checkpointed = experiment.spec.limits.checkpoints.is_asked or experiment.start is not None
    broadcast = rules.synchrony.barrier(workers) and not replies(experiment) and not rules.worker.pull
    return {
        "center": 2 * center,
        "rule": count_rule_bytes(experiment),
        **({"clients": 2 * client_bytes(experiment)} if rules.visits and checkpointed else {}),  # beside `rule`
        "pulled": _older(rules.synchrony, workers) * center,
        "replies": workers * tree_bytes(layout.reply) if replies(experiment) else 0,
        "commits": quorum * tree_bytes(layout.message) if quorum > 1 and not rules.server.mean_only else 0,
        "slots": workers * slots - (workers - 1) * 2 * Wire(layout.reply).buffer_bytes * broadcast,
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


def _worker(experiment: Experiment, layout: Shapes, slots: int) -> dict[str, int]:
    """Return what a worker holds while it computes, on all its devices together."""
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
        "rule": held(own),
        "commit": 0 if in_place and held(layout.message) == each else held(layout.message),
        "slots": slots,
    }


def _slots(experiment: Experiment, layout: Shapes) -> int:
    """Return the bytes of shared memory for what one worker exchanges."""
    kept = local_state.layout(experiment) if experiment.spec.execution.launcher != "replay" else ()
    kept = () if spills(experiment.workers, tree_bytes(kept)) else kept
    if experiment.method.peering and not experiment.method.peering.meetings:
        return room(*MessageBuffers(experiment.method.peering, layout).list_slot_sizes(Wire(kept)))
    return room(*[Wire(tree).buffer_bytes for tree in (layout.message, layout.reply, layout.center, kept)])
