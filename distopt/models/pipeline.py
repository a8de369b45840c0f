"""Pipeline parallelism: each device is a stage with consecutive layers, and micro-batches pass from stage to stage.

The schedule is GPipe's: all forward passes, then all backward passes, which differentiation derives from them. A stage
keeps only the inputs of its layers, and computes their activations again.

Source: Y. Huang et al., "GPipe", 2019 (arXiv:1811.06965).
"""

import math
from collections.abc import Callable, Mapping
from typing import Any

import jax
import jax.numpy as jnp
from jax.sharding import PartitionSpec

from distopt.rules import Params
from distopt.tasks import tracing

STACK = "layers"  # the name of the parameters whose first axis counts layers
Block = Callable[[Params, jax.Array, jax.Array], jax.Array]
"""Maps a layer's parameters, a micro-batch and random keys to a micro-batch; the identity if all parameters are 0."""


def micro_batches(config: Mapping[str, Any]) -> int:
    """Return the number of micro-batches of a step."""
    return int(config["batch_size"] // (config["micro_batch_size"] or config["batch_size"]))


def bubble(config: Mapping[str, Any]) -> float:
    """Return the share of a step in which a worker's devices are idle; 0 without a pipeline.

    M micro-batches pass S stages in M + S − 1 ticks, and a tick lasts as long as the stage with the most layers.
    """
    if config["model"].get("sharding") != "pipeline":
        return 0.0
    stages, count = config["launcher"].get("devices_per_worker", 1), micro_batches(config)
    each = config["model"].get("layers", stages) / stages
    return float(1 - count * each / ((count + stages - 1) * math.ceil(each)))


def through_stages(block: Block, layers: Params, x: jax.Array, keys: jax.Array) -> jax.Array:
    """Pass M micro-batches through L layers. The stages are the devices of JAX's current mesh, which has one axis.

    Args:
        block: computes one layer.
        layers: parameters with a leading axis L.
        x: the micro-batches, with a leading axis M.
        keys: for `block`, with the leading axes (L, M).
    """
    ((axis, stages),) = jax.sharding.get_abstract_mesh().shape.items()
    if missing := -len(keys) % stages:
        layers = jax.tree.map(lambda leaf: jnp.concatenate([leaf, jnp.zeros_like(leaf[:missing])]), layers)
        keys = jnp.concatenate([keys, keys[:missing]])
    layer = jax.checkpoint(block, prevent_cse=False) if tracing.recomputes() else block

    def stage(layers: Params, keys: jax.Array, x: jax.Array) -> jax.Array:
        place = jax.lax.axis_index(axis)

        def tick(received: jax.Array, now: jax.Array) -> tuple[jax.Array, jax.Array]:
            i = jnp.clip(now - place, 0, len(x) - 1)  # in the bubble, a stage computes what nobody reads
            h = jnp.where(place == 0, x[i], received)
            h, _ = jax.lax.scan(lambda h, own: (layer(own[0], h, own[1][i]), None), h, (layers, keys))
            return jax.lax.ppermute(h, axis, [(s, s + 1) for s in range(stages - 1)]), h

        x = jax.lax.pcast(x, axis, to="varying")  # so that its gradient is summed over devices once, not in every tick
        _, results = jax.lax.scan(tick, x[0], jnp.arange(len(x) + stages - 1))
        last = jnp.where(place == stages - 1, results[stages - 1 :], 0)
        return jnp.asarray(jax.lax.psum(last, axis))

    divided, whole = PartitionSpec(axis), PartitionSpec()
    y: jax.Array = jax.shard_map(stage, in_specs=(divided, divided, whole), out_specs=whole)(layers, keys, x)
    return y
