"""ATen's arithmetic, comparisons and reductions, and Python's arithmetic on sizes."""

import math
import operator
from collections.abc import Callable
from typing import Any

import jax
import jax.numpy as jnp

from distopt.pytorch.aten import singular
from distopt.tasks import fusion

Function = Callable[..., Any]
UNARY = "acos acosh asin asinh atan atanh ceil cos cosh exp2 floor isinf isnan log log10 log1p log2"
UNARY += " reciprocal sign sin sinh tan tanh trunc logical_not bitwise_not signbit"
BINARY = "fmod remainder maximum minimum logical_and logical_or logical_xor bitwise_and bitwise_or bitwise_xor"
BINARY += " copysign fmax fmin hypot"
RENAMED = {"mul": "multiply", "eq": "equal", "ne": "not_equal", "lt": "less", "le": "less_equal", "gt": "greater"}
RENAMED |= {
    "ge": "greater_equal",
    "floor_divide": "floor_divide",
    "__lshift__": "left_shift",
    "__rshift__": "right_shift",
}
OF_SIZES = "getitem add sub mul floordiv truediv mod neg pow eq ne lt le gt ge"


def axes(dim: Any) -> tuple[int, ...] | None:
    """Return the axes of a reduction; ATen's empty list means all."""
    return (dim,) if isinstance(dim, int) else tuple(dim) if dim else None


def _unary(function: Function) -> Function:
    return lambda x: function(x)  # with a signature that refuses further arguments


def _binary(function: Function) -> Function:
    return lambda x, y: function(x, y)


def _div(x: Any, y: Any, rounding_mode: str | None = None) -> Any:
    if rounding_mode == "floor":
        return jnp.floor_divide(x, y)
    return jnp.trunc(x / y).astype(jnp.result_type(x, y)) if rounding_mode else jnp.true_divide(x, y)


def _pow(x: Any, y: Any) -> Any:
    """Whole exponents are products, which are faster; a float exponent makes a float all the same."""
    if isinstance(y, float) and y.is_integer():
        return jnp.power(jnp.asarray(x, jnp.result_type(x, y)), int(y))
    return singular.power(x, y)


def _clamp(x: Any, min: Any = None, max: Any = None) -> Any:
    """At a bound the gradient goes to `x` whole, as in PyTorch; `jnp.clip` would halve it."""
    x = x if min is None else jnp.where(x < min, min, x)
    return x if max is None else jnp.where(x > max, max, x)


def _hardtanh(x: Any, min_val: float = -1.0, max_val: float = 1.0) -> Any:
    return jnp.where(x <= min_val, min_val, jnp.where(x >= max_val, max_val, x))


def _elu(x: Any, alpha: float = 1, scale: float = 1, input_scale: float = 1) -> Any:
    return scale * jnp.where(x > 0, x, alpha * jnp.expm1(jnp.where(x > 0, 0, x) * input_scale))


def _reduction(function: Function) -> Function:
    return lambda x, dim=None, keepdim=False, *, dtype=None: function(x, axes(dim), dtype=dtype, keepdims=keepdim)


def _extreme(function: Function) -> Function:
    return lambda x, dim=None, keepdim=False: function(x, axes(dim), keepdims=keepdim)


def _place(function: Function) -> Function:
    return lambda x, dim=None, keepdim=False: function(x, dim, keepdims=keepdim)


def _with_place(function: Function) -> Function:
    def both(x: Any, dim: int, keepdim: bool = False) -> tuple[Any, Any]:
        places = function(x, dim, keepdims=True)
        found = jnp.take_along_axis(x, places, dim), places
        return found if keepdim else (found[0].squeeze(dim), places.squeeze(dim))

    return both


def _var(x: Any, dim: Any = None, *, correction: float | None = None, keepdim: bool = False) -> Any:
    return jnp.var(x, axes(dim), ddof=1 if correction is None else correction, keepdims=keepdim)  # type: ignore[arg-type]


def _var_mean(x: Any, dim: Any = None, *, correction: float | None = None, keepdim: bool = False) -> tuple[Any, Any]:
    return _var(x, dim, correction=correction, keepdim=keepdim), jnp.mean(x, axes(dim), keepdims=keepdim)


def _norm(x: Any, ord: float = 2, dim: Any = None, keepdim: bool = False, *, dtype: Any = None) -> Any:
    return singular.norm(x if dtype is None else x.astype(dtype), ord, axes(dim), keepdim)


def _cdist(x: Any, y: Any, p: float, compute_mode: int | None) -> Any:
    return singular.norm(x[..., :, None, :] - y[..., None, :, :], p, (-1,), keepdims=False)


def _sort(x: Any, dim: int = -1, descending: bool = False, *, stable: bool | None = None) -> tuple[Any, Any]:
    order = jnp.argsort(x, dim, descending=descending)
    return jnp.take_along_axis(x, order, dim), order


def _topk(x: Any, k: int, dim: int = -1, largest: bool = True, sorted: bool = True) -> tuple[Any, ...]:
    return tuple(jax.lax.slice_in_dim(each, 0, k, axis=dim % x.ndim) for each in _sort(x, dim, largest))


def _histc(x: Any, bins: int = 100, min: float = 0, max: float = 0) -> Any:
    x = jax.lax.stop_gradient(x).ravel()
    low, high = (x.min(), x.max()) if min == max else (min, max)
    low, high = jnp.where(low == high, low - 1, low), jnp.where(low == high, high + 1, high)
    places = jnp.minimum(((x - low) * bins / (high - low)).astype(jnp.int32), bins - 1)
    return jnp.zeros(bins, x.dtype).at[places].add(((low <= x) & (x <= high)).astype(x.dtype))


def _kthvalue(x: Any, k: int, dim: int = -1, keepdim: bool = False) -> tuple[Any, ...]:
    return tuple(jax.lax.index_in_dim(each, k - 1, dim % x.ndim, keepdim) for each in _sort(x, dim))


def _running(extreme: Function) -> Function:
    """Of equal values the last one counts."""

    def both(x: Any, dim: int) -> tuple[Any, Any]:
        axis, fixed = dim % x.ndim, jax.lax.stop_gradient(x)
        places = jax.lax.cummax((fixed == extreme(fixed, axis)) * jnp.indices(x.shape, sparse=True)[axis], axis)
        return jnp.take_along_axis(x, places, axis), places

    return both


OPERATORS: dict[str, Function] = {
    **{name: _unary(getattr(jnp, name)) for name in UNARY.split()},
    **{name: _binary(getattr(jnp, RENAMED.get(name, name))) for name in (*BINARY.split(), *RENAMED)},
    **{f"python.{name}": getattr(operator, name) for name in OF_SIZES.split()},
    "python.sym_float": lambda x: x * 1.0,
    "python.sym_max": lambda x, y: jnp.maximum(x, y) if isinstance(x + y, jax.Array) else max(x, y),
    "python.sym_min": lambda x, y: jnp.minimum(x, y) if isinstance(x + y, jax.Array) else min(x, y),
    **{f"python.{name}": _unary(getattr(math, name)) for name in ("ceil", "floor", "trunc")},
    "add": lambda x, y, alpha=1: jnp.add(x, y if alpha == 1 else alpha * y),
    "sub": lambda x, y, alpha=1: jnp.subtract(x, y if alpha == 1 else alpha * y),
    "div": _div,
    "pow": _pow,
    "abs": singular.absolute,
    "sqrt": singular.sqrt,
    "atan2": singular.atan2,
    "binary_cross_entropy": singular.binary_cross_entropy,
    "exp": lambda x: jnp.exp(singular.exponent(x)),
    "expm1": lambda x: jnp.expm1(singular.exponent(x)),
    "xlogy": lambda x, y: singular.times_log(x, jnp.log(y)),
    "special_xlog1py": lambda x, y: singular.times_log(x, jnp.log1p(y)),
    "sinc": _unary(jnp.sinc),
    "neg": _unary(jnp.negative),
    "round": lambda x, decimals=0: jnp.round(x, decimals),
    "rsqrt": lambda x: jax.lax.rsqrt(jnp.asarray(x, jnp.result_type(x, 1.0))),
    **{name: _unary(getattr(jax.scipy.special, name)) for name in ("erf", "erfc", "erfinv", "digamma")},
    "lgamma": _unary(jax.scipy.special.gammaln),
    "clamp": _clamp,
    "where.self": lambda condition, x, y: jnp.where(condition, x, y),
    "relu": _unary(jax.nn.relu),
    "sigmoid": _unary(jax.nn.sigmoid),
    "gelu": lambda x, approximate="none": fusion.activate(lambda x: jax.nn.gelu(x, approximate == "tanh"), x),
    "leaky_relu": lambda x, negative_slope=0.01: jnp.where(x > 0, x, negative_slope * x),
    "hardtanh": _hardtanh,
    "elu": _elu,
    "sum": _reduction(jnp.sum),
    "mean": _reduction(jnp.mean),
    "prod": _reduction(jnp.prod),
    **{name: _extreme(getattr(jnp, name)) for name in ("amax", "amin", "any", "all")},
    "max": _unary(jnp.max),
    "min": _unary(jnp.min),
    "max.dim": _with_place(jnp.argmax),
    "min.dim": _with_place(jnp.argmin),
    "argmax": _place(jnp.argmax),
    "argmin": _place(jnp.argmin),
    "var.correction": _var,
    "var_mean.correction": _var_mean,
    "linalg_vector_norm": _norm,
    "cumsum": lambda x, dim, dtype=None: jnp.cumsum(x, dim, dtype),
    "cumprod": lambda x, dim, dtype=None: jnp.cumprod(x, dim, dtype),
    "cummax": _running(jax.lax.cummax),
    "cummin": _running(jax.lax.cummin),
    "logcumsumexp": lambda x, dim: jax.lax.cumlogsumexp(x, dim % x.ndim),
    "_cdist_forward": _cdist,
    "kthvalue": _kthvalue,
    "histc": _histc,
    "median": lambda x: _kthvalue(jnp.ravel(x), (x.size + 1) // 2)[0],
    "median.dim": lambda x, dim, keepdim=False: _kthvalue(x, (x.shape[dim] + 1) // 2, dim, keepdim),
    "sort": _sort,
    "topk": _topk,
}
