"""ATen's random operators. Each takes a key first; without one it gives its expected value, or a typical one."""

from collections.abc import Callable, Sequence
from typing import Any

import jax
import jax.numpy as jnp

from distopt.tasks import Key


def dropout(key: Key, x: Any, p: float, train: bool | None) -> tuple[Any, Any]:
    """Return the scaled values that are kept, and which these are."""
    if key is None or train is False or p == 0:
        return x, jnp.ones(x.shape, bool)
    kept = jax.random.bernoulli(key, 1 - p, x.shape)
    return jnp.where(kept, x * (1 / (1 - p) if p < 1 else 0), 0), kept


def _bernoulli(key: Key, x: Any, p: Any = None) -> Any:
    chance = jnp.broadcast_to(x if p is None else p, x.shape)
    return (chance if key is None else jax.random.bernoulli(key, chance)).astype(x.dtype)


def _rand(key: Key, size: Sequence[int], dtype: Any = "float32") -> Any:
    return jnp.full(size, 0.5, dtype) if key is None else jax.random.uniform(key, size, dtype)


def _randn(key: Key, size: Sequence[int], dtype: Any = "float32") -> Any:
    return jnp.zeros(size, dtype) if key is None else jax.random.normal(key, size, dtype)


def _normal(key: Key, mean: Any, std: Any = 1.0, size: Sequence[int] | None = None, dtype: Any = "float32") -> Any:
    """Unlike `mean + std * randn`, `torch.normal` passes no gradient."""
    shape = jnp.broadcast_shapes(jnp.shape(mean), jnp.shape(std)) if size is None else size
    return jax.lax.stop_gradient(mean + std * _randn(key, shape, dtype))


def _randint(key: Key, size: Sequence[int], bounds: Sequence[int], dtype: Any) -> Any:
    low, high = (0, *bounds)[-2:]
    return (jnp.full(size, (low + high) // 2) if key is None else jax.random.randint(key, size, low, high)).astype(
        dtype
    )


def _randperm(key: Key, n: int, dtype: Any = "int32") -> Any:
    return (jnp.arange(n) if key is None else jax.random.permutation(key, n)).astype(dtype)


def _exponential(key: Key, x: Any, lambd: float = 1.0) -> Any:
    """Never 0, whose logarithm Gumbel noise would take."""
    draws = jnp.ones(x.shape) if key is None else jnp.exp(-jax.random.gumbel(key, x.shape))
    return (draws / lambd).astype(x.dtype)


def _multinomial(key: Key, p: Any, count: int, replacement: bool = False) -> Any:
    shape = (*p.shape[:-1], count)
    if key is None:
        return jnp.broadcast_to(jax.lax.top_k(p, 1 if replacement else count)[1], shape)
    logits = jnp.log(jnp.asarray(p, jnp.float32))
    if replacement:
        return jax.random.categorical(key, logits[..., None, :], shape=shape)
    return jax.lax.top_k(logits + jax.random.gumbel(key, p.shape), count)[1]


def _dirichlet(key: Key, alpha: Any) -> Any:
    return alpha / alpha.sum(-1, keepdims=True) if key is None else jax.random.dirichlet(key, alpha)


OPERATORS: dict[str, Callable[..., Any]] = {
    "native_dropout": dropout,
    "bernoulli": _bernoulli,
    "rand": _rand,
    "randn": _randn,
    "rand_like": lambda key, x, dtype=None: _rand(key, x.shape, dtype or x.dtype),
    "randn_like": lambda key, x, dtype=None: _randn(key, x.shape, dtype or x.dtype),
    "randint": lambda key, *given, dtype="int32": _randint(key, given[-1], given[:-1], dtype),
    "randint_like": lambda key, x, *bounds, dtype=None: _randint(key, x.shape, bounds, dtype or x.dtype),
    "randperm": _randperm,
    "normal": _normal,
    "exponential": _exponential,
    "multinomial": _multinomial,
    "_sample_dirichlet": _dirichlet,
    "uniform": lambda key, x, low=0.0, high=1.0: low + (high - low) * _rand(key, x.shape, x.dtype),
    "normal_functional": lambda key, x, mean=0.0, std=1.0: mean + std * _randn(key, x.shape, x.dtype),
}
