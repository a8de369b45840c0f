"""A program that prints how far attention on the GPU in bfloat16 is from the plain kernel in float32, as JSON."""

import json
from collections.abc import Callable
from functools import partial
from typing import Any, NamedTuple

import jax
import jax.numpy as jnp
import numpy as np

from distopt.system import gpus
from distopt.tasks.attention import attend

WORKERS, BATCH, LENGTH, HEADS, SIZE = 3, 2, 192, 4, 64


class Case(NamedTuple):
    """A call of `attend` by each of some workers."""

    operands: tuple[np.ndarray, ...]  # queries, keys, values and perhaps an additive mask; all are differentiated
    mask: np.ndarray | None = None  # of truth values
    is_causal: bool = False


def make_cases() -> dict[str, Case]:
    """Return the cases by name; some queries of their masks see no key."""
    generator = np.random.default_rng(0)

    def draw(*shape: int) -> np.ndarray:
        return generator.standard_normal((WORKERS, *shape)).astype(jnp.bfloat16).astype(np.float32)

    q, k, v = (draw(BATCH, LENGTH, HEADS, SIZE) for _ in range(3))
    padding = generator.integers(1, LENGTH, size=(WORKERS, BATCH, 1, 1, 1))
    padded = np.tri(LENGTH, dtype=bool) & (np.arange(LENGTH) >= padding)
    bias = draw(1, HEADS, LENGTH, LENGTH)
    return {
        "causal": Case((q, k, v), is_causal=True),
        "grouped queries": Case((q, k[..., :2, :], v[..., :2, :]), is_causal=True),
        "padding": Case((q, k, v), padded),
        "bias": Case((q, k, v, np.where(padded[:, :1], bias, -np.inf))),
    }


def measure_distance(case: Case) -> float:
    """Return the largest relative L2 distance among the outputs and the gradients, of one worker and under `vmap`."""
    direction = np.random.default_rng(1).standard_normal(case.operands[0].shape).astype(np.float32)

    def differentiate(dtype: Any, operands: tuple[jax.Array, ...], mask: Any, direction: jax.Array) -> list[jax.Array]:
        def call(q: jax.Array, k: jax.Array, v: jax.Array, mask: Any = mask) -> jax.Array:
            found = attend(q.astype(dtype), k.astype(dtype), v.astype(dtype), mask, is_causal=case.is_causal)
            return found.astype(jnp.float32)

        outputs, pull_back = jax.vjp(call, *operands)
        return [outputs, *pull_back(direction)]

    narrow: Callable[..., list[jax.Array]] = partial(differentiate, jnp.bfloat16)
    arguments = case.operands, case.mask, direction
    with jax.default_device(gpus.find_host()):
        expected = jax.device_get(jax.jit(jax.vmap(partial(differentiate, jnp.float32)))(*arguments))
    together = jax.jit(jax.vmap(narrow))(*arguments)
    alone = jax.jit(narrow)(*jax.tree.map(lambda array: array[0], arguments))
    pairs = [*zip(together, expected, strict=True), *zip(alone, [array[0] for array in expected], strict=True)]
    return float(np.max([np.linalg.norm(found - wanted) / np.linalg.norm(wanted) for found, wanted in pairs]))


if __name__ == "__main__":
    gpus.allocate_on_demand()
    print(json.dumps({name: measure_distance(case) for name, case in make_cases().items()}))
