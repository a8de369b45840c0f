"""The peak memory of a run on Ray: its arrays, plus activations, data and the runtimes of its processes."""

import math

from distopt.datasets import Dataset
from distopt.launchers.footprint import count_data_bytes
from distopt.launchers.memory import (
    count_rule_bytes,
    count_snapshot_bytes,
)
from distopt.launchers.ray.hosts.layout import count_team
from distopt.launchers.ray.memory import Memory, memory
from distopt.launchers.ray.object_store import count_store_bytes
from distopt.runs.provenance import cores
from distopt.training.plan.experiment import Experiment
from distopt.training.plan.shapes import shapes
from distopt.trees import tree_bytes

# Proportional set sizes with a tiny model, on Linux; `python -m scripts.bench --only estimates` checks the sums.
ACTOR, DRIVER, RAY = 225_000_000, 250_000_000, 180_000_000
# What a process's peak resident set has beyond that: libraries that all share, and the compiler while it runs.
LIBRARIES = 400_000_000
INITIALIZING = 4  # copies of the parameters in a process that draws the initial ones beside a center
INDEX_BYTES = 4  # of a sample in a shard, or in a shuffle


def on_ray(experiment: Experiment, data: Dataset | None, activations: int, servers: int = 1, nodes: int = 1) -> Memory:
    """Return `memory` with what comes on top; the fullest node is the driver's.

    On one node workers share as many actors as this machine has cores; on several each has its own, or its
    team of `launcher.actors_per_worker`, whose actors divide its activations. With `data`, the parts of each
    process bound its peak resident set; the node's sum leaves out what is `shared`.
    """
    arrays, params = memory(experiment, servers, nodes), tree_bytes(shapes(experiment).params)
    workers = math.ceil(experiment.workers / nodes)
    each = experiment.spec.execution.actors.workers_per_actor or experiment.mode == "allreduce"
    each = each or experiment.sizes.devices > 1
    actors = math.ceil(workers / each) if each else min(workers, cores()) if nodes == 1 else workers
    evaluates = experiment.spec.limits.checkpoints.is_asked or bool(experiment.evaluation.goals)
    team_size = count_team(experiment.spec.execution)
    indices = INDEX_BYTES * data.size if data else 0
    worker = {"activations": activations, "runtime": team_size * ACTOR}
    if data:  # all shards; a shuffle of its own, and the next one or that of an evaluation
        worker["indices"] = 2 * indices + indices // experiment.workers
    server = _count_server_copies(experiment, arrays, servers) | {"runtime": ACTOR}
    copies = max(INITIALIZING * params, 2 * count_snapshot_bytes(experiment))
    helpers = {"driver": {"parameters": INITIALIZING * params, "indices": indices, "runtime": DRIVER}}
    if evaluates:
        helpers["evaluator"] = {"parameters": copies, "indices": 2 * indices, "runtime": ACTOR}
    node = {
        "driver": DRIVER + RAY + indices + params,  # it initializes only after training
        "evaluator": sum(helpers.get("evaluator", {}).values()),
        "store": count_store_bytes(experiment),
        "data": count_data_bytes(data),  # the driver's
    }
    parts = {"server": arrays.parts.get("server", {}) | server, "worker": arrays.parts["worker"] | worker}
    if data:
        frozen = tree_bytes(experiment.problem.model.backend.frozen)
        shared = {who: LIBRARIES + (count_data_bytes(data) + frozen) * (who != "server") for who in parts | helpers}
        shared["worker"] += _count_mapped_bytes(experiment, arrays)
        parts = {who: held | {"shared": shared[who]} for who, held in (parts | helpers).items()}
    hosts = math.ceil(servers / nodes)
    idle = (workers - actors) * arrays.parts["worker"]["gradients"]  # an actor computes one window at a time
    if team_size > 1:
        actors = math.ceil(experiment.workers * team_size / nodes)
    computing = actors * sum(worker.values()) // team_size
    return Memory(
        parts | {"node": node}, arrays.node - idle + computing + hosts * sum(server.values()) + sum(node.values())
    )


def _count_mapped_bytes(experiment: Experiment, arrays: Memory) -> int:
    """Return what a worker maps of its server's memory: its slots, and the state that it resumes with."""
    if experiment.mode == "allreduce":
        return 0
    layout, worker = shapes(experiment), arrays.parts["worker"]
    slots = 0 if worker["slots"] else tree_bytes((layout.message, layout.reply, layout.reply, layout.center))
    return slots + (worker["local"] + worker["rule"]) * experiment.spec.limits.uses_checkpoints


def _count_server_copies(experiment: Experiment, arrays: Memory, servers: int) -> dict[str, int]:
    """Return what a server holds only at the start and at checkpoints. Workers' states stay in scratch files."""
    center = tree_bytes(shapes(experiment).params)
    copies = {"center": 2 * center, "rule": count_rule_bytes(experiment)} if experiment.mode == "allreduce" else {}
    held = arrays.parts.get("server", copies)
    if experiment.spec.limits.uses_checkpoints and "clients" not in held:  # the restored state beside the initial one
        copies["checkpoint"] = center // servers + held.get("rule", 0)
    return copies
