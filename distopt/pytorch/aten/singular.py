"""Functions with a kink, a pole or an overflow, where they get the gradient that PyTorch gives them, mostly 0.

Zeros are common in training: blank pixels, padding, dead ReLUs. Roots get the gradient 0 too, where PyTorch's is
infinite, because an export decomposes standard deviations and distances into them.
"""

import math
from typing import Any

import jax
import jax.numpy as jnp


def _constant_where(condition: Any, x: Any) -> Any:
    """Return `x`; where a condition holds it gets the gradient 0, even in place of one that is not finite."""
    return jnp.where(condition, jax.lax.stop_gradient(x), x)


def absolute(x: Any) -> Any:
    """Return the absolute value."""
    return jnp.abs(_constant_where(x == 0, x))


def sqrt(x: Any) -> Any:
    """Return the square root."""
    return jnp.sqrt(_constant_where(x == 0, x))


def power(x: Any, y: Any) -> Any:
    """Return `x` to the power of `y`."""
    return jnp.power(x if isinstance(y, int) else _constant_where((x == 0) & (y < 1), x), y)


def atan2(y: Any, x: Any) -> Any:
    """Return the angle of a point."""
    origin = x * x + y * y == 0
    return jnp.atan2(_constant_where(origin, y), _constant_where(origin, x))


def norm(x: Any, order: float, axes: tuple[int, ...] | None, keepdims: bool) -> Any:
    """Return the vector norm over some axes."""
    if order == 2:
        return sqrt(jnp.sum(x * x, axes, keepdims=keepdims))
    if order in (0, 1) or math.isinf(order):
        return jnp.linalg.vector_norm(absolute(x), axis=axes, keepdims=keepdims, ord=order)
    return power(jnp.sum(absolute(x) ** order, axes, keepdims=keepdims), 1 / order)


def exponent(x: Any) -> Any:
    """Return the argument of an exponential. Softplus discards one that overflows, so that must give no NaN."""
    return _constant_where(x > math.log(jnp.finfo(jnp.float32).max), x)


def times_log(x: Any, log: Any) -> Any:
    """Return the product with a logarithm; for `x = 0` it is 0 even if that is not finite."""
    return x * jnp.where((x == 0) & ~jnp.isfinite(log), 0, log)


def softmax(x: Any, axis: int) -> Any:
    """Return the softmax. Attention replaces a fully masked row by zeros, so its NaNs must not reach the gradient."""
    return jax.nn.softmax(_constant_where(x == -jnp.inf, x), axis)


def binary_cross_entropy(p: Any, target: Any, weight: Any = None, reduction: int = 1) -> Any:
    """Return the losses, their mean or their sum. PyTorch bounds the logarithms and the derivative separately."""
    fixed = jax.lax.stop_gradient(p)
    loss = (target - 1) * jnp.maximum(jnp.log1p(-fixed), -100) - target * jnp.maximum(jnp.log(fixed), -100)
    loss += (p - fixed) * (p - target) / jnp.maximum(p * (1 - p), 1e-12)  # zero, with the derivative by p
    loss = loss if weight is None else loss * weight
    return (loss, loss.mean(), loss.sum())[reduction]
