"""The peak memory of a run on CPUs: its arrays, plus activations, data and the runtimes of its processes."""

import math
from typing import Any

import jax
import jax.numpy as jnp

from distopt.datasets import Size
from distopt.launchers.ray.memory import Memory, memory
from distopt.runs.checkpoints import wanted
from distopt.runs.provenance import cores
from distopt.training.convolutions import canonical
from distopt.training.experiment import Experiment
from distopt.training.shapes import shapes
from distopt.trees import tree_bytes

# Proportional set sizes with a tiny model, on Linux; `python -m scripts.bench --only memory` checks the sums.
ACTOR, DRIVER, RAY, SIMULATOR = 225_000_000, 250_000_000, 180_000_000, 400_000_000
STORED = 2  # copies of the parameters in Ray's object store: the initial or final center, and a snapshot


def inputs(data: Size, rows: int) -> jax.ShapeDtypeStruct | None:
    """Return the shape of the inputs of a batch; None where only the samples would tell."""
    if data.sparse or data.kind == "ratings":
        return None
    if data.kind == "tokens":
        return jax.ShapeDtypeStruct((rows, data.shape[0] + 1), jnp.int32)
    return jax.ShapeDtypeStruct((rows, *data.shape), jnp.float32)


def activation_bytes(experiment: Experiment, data: Size | None) -> int:
    """Return what the gradient of one batch takes besides its result, by XLA's analysis; 0 if the batch is unknown."""
    task, rows = experiment.model, experiment.config["micro_batch_size"] or experiment.batch_size
    if data is None or (x := inputs(data, rows)) is None:
        return 0

    def loss(params: Any, frozen: Any, state: Any, x: Any, key: jax.Array) -> jax.Array:
        outputs, _ = task.holding(frozen).forward(params, state, (x,), key)
        return sum((jax.nn.logsumexp(each, axis=-1).sum() for each in jax.tree.leaves(outputs)), jnp.zeros(()))

    (params, state), frozen = task.initial, task.converted.frozen if task.converted else {}
    key = jax.eval_shape(lambda: jax.random.key(0))
    program = jax.jit(canonical(jax.grad(loss))).lower(params, frozen, state, x, key).compile()
    analysis: Any = program.memory_analysis()
    return int(analysis.temp_size_in_bytes)


def on_ray(experiment: Experiment, data: Size | None, activations: int, servers: int = 1, nodes: int = 1) -> Memory:
    """Return `memory` with what comes on top; the fullest node is the driver's.

    On one node workers share as many actors as this machine has cores; on several each has its own.
    """
    arrays, params = memory(experiment, servers, nodes), tree_bytes(shapes(experiment).params)
    workers = math.ceil(experiment.workers / nodes)
    each = experiment.config["launcher"].get("workers_per_actor") or (experiment.mode == "allreduce")
    actors = math.ceil(workers / each) if each else min(workers, cores()) if nodes == 1 else workers
    evaluates = wanted(experiment.config) or bool(experiment.goals)
    worker, server = {"activations": activations, "runtime": ACTOR}, {"runtime": ACTOR}
    node = {"driver": DRIVER + RAY, "evaluator": ACTOR * evaluates, "store": (STORED + evaluates) * params}
    node["data"] = 2 * _data_bytes(data)  # the driver's, and that in the store
    parts = {"server": arrays.parts.get("server", {}) | server, "worker": arrays.parts["worker"] | worker, "node": node}
    hosts = math.ceil(servers / nodes)
    idle = (workers - actors) * arrays.parts["worker"]["gradients"]  # an actor computes one window at a time
    return Memory(parts, arrays.node - idle + actors * sum(worker.values()) + hosts * ACTOR + sum(node.values()))


def simulated(experiment: Experiment, data: Size | None, activations: int) -> int:
    """Return the bytes of a simulation, in which each core computes one window at a time."""
    parts, workers = memory(experiment).parts, experiment.workers
    worker, server = parts["worker"], parts.get("server", {})
    params, computing = tree_bytes(shapes(experiment).params), min(workers, cores())
    held = workers * (worker["local"] + worker["rule"]) + sum(server.get(part, 0) for part in ("rule", "pulled"))
    own = workers * params if experiment.peering or server.get("replies") else 0
    windows = max(experiment.quorum, computing) * params + computing * (worker["gradients"] + activations)
    frozen = tree_bytes(converted.frozen) if (converted := experiment.model.converted) else 0
    return SIMULATOR + 2 * _data_bytes(data) + frozen + params + held + own + windows


def _data_bytes(data: Size | None) -> int:
    if data is None or data.sparse:
        return 0
    return data.samples * math.prod(data.shape) * (1 if data.kind == "tokens" else 4)
