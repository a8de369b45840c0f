"""Convolutions in the layout for which XLA has fast kernels on a CPU: NHWC images and HWIO kernels.

XLA transposes other layouts into this one only outside of loops. Local steps are in a loop, and the gradient of any
convolution has other layouts, so it would run on a naive kernel that is many times slower.
"""

import math
from collections.abc import Callable
from functools import partial
from typing import Any

import jax
import jax.numpy as jnp
import numpy as np
from jax.custom_batching import sequential_vmap
from jax.extend.core import ClosedJaxpr, Jaxpr, Literal, jaxprs_in_params, primitives

CONVOLUTION = primitives.conv_general_dilated_p
GROUPS = ("feature_group_count", "batch_group_count")
FEATURES = 32  # that fill the vector registers of XLA's fastest kernel; with 16 a convolution takes as long


def canonical(function: Callable[..., Any]) -> Callable[..., Any]:
    """Return a function of arrays whose convolutions all have that layout, on a CPU; differentiate before."""
    if jax.default_backend() != "cpu":
        return function

    def rewritten(*arguments: Any) -> Any:
        inlined = jax.jit(function, inline=True)
        traced = inlined.trace(*arguments)
        if not _convolves(traced.jaxpr.jaxpr):
            return inlined(*arguments)  # not traced again
        closed, like = jax.make_jaxpr(inlined, return_shape=True)(*arguments)
        results = _evaluate(closed.jaxpr, closed.consts, *jax.tree.leaves(arguments))
        return jax.tree.unflatten(jax.tree.structure(like), results)

    return rewritten


def _convolves(jaxpr: Jaxpr) -> bool:
    inner = (nested for each in jaxpr.eqns for nested in jaxprs_in_params(each.params))
    return any(each.primitive is CONVOLUTION for each in jaxpr.eqns) or any(map(_convolves, inner))


def _evaluate(jaxpr: Jaxpr, constants: Any, *arguments: Any) -> list[Any]:
    values = dict(zip((*jaxpr.constvars, *jaxpr.invars), (*constants, *arguments), strict=True))

    def read(variable: Any) -> Any:
        return variable.val if isinstance(variable, Literal) else values[variable]

    for equation in jaxpr.eqns:
        operands, primitive = [*map(read, equation.invars)], equation.primitive
        with equation.ctx.manager:
            if primitive is CONVOLUTION:
                # In turn under `vmap`, which would make a grouped convolution in yet another layout.
                found = sequential_vmap(partial(_convolution, **equation.params))(*operands)
            else:
                params = {name: _nested(value) for name, value in equation.params.items()}
                found = primitive.bind(*operands, **primitive.get_bind_params(params))
        values.update(zip(equation.outvars, found if primitive.multiple_results else [found], strict=True))
    return [*map(read, jaxpr.outvars)]


def _nested(value: Any) -> Any:
    """Return a parameter of an equation, rewritten if it is the body of a call, a loop or a branch."""
    if type(value) is tuple:
        return tuple(map(_nested, value))
    if isinstance(value, ClosedJaxpr) and _convolves(value.jaxpr):
        return jax.make_jaxpr(partial(_evaluate, value.jaxpr, value.consts))(*value.in_avals)
    if isinstance(value, Jaxpr) and _convolves(value):
        return _nested(ClosedJaxpr(value, ())).jaxpr
    return value


def _convolution(x: jax.Array, kernel: jax.Array, *, dimension_numbers: Any, **params: Any) -> jax.Array:
    (batch, channels, *pixels), (outputs, inputs, *taps), (rows, features, *places) = dimension_numbers
    images = (0, len(pixels) + 1, *range(1, len(pixels) + 1))
    layout = jax.lax.ConvDimensionNumbers(images, (len(taps) + 1, len(taps), *range(len(taps))), images)
    x, kernel = x.transpose(batch, *pixels, channels), kernel.transpose(*taps, inputs, outputs)
    spacing = ("window_strides", "lhs_dilation", "rhs_dilation")
    counts = (*(each for name in spacing for each in params[name]), *(params[name] for name in GROUPS))
    dense = len(pixels) == 2 and set(counts) == {1}
    convolve = _widened if dense and kernel.shape[-1] < FEATURES and 4 * kernel.shape[1] <= x.shape[2] else _plain
    return convolve(x, kernel, dimension_numbers=layout, **params).transpose(np.argsort((rows, *places, features)))


def _plain(x: jax.Array, kernel: jax.Array, *, padding: Any, lhs_dilation: Any, **params: Any) -> jax.Array:
    """Convolve in the fast layout; an image that is smaller than its kernel is padded, or XLA would swap the two."""
    if math.prod(kernel.shape[:-2]) > math.prod(x.shape[1:-1]):
        edges = [(*pads, spacing - 1) for pads, spacing in zip(padding, lhs_dilation, strict=True)]
        x = jax.lax.optimization_barrier(jax.lax.pad(x, np.zeros((), x.dtype), [(0, 0, 0), *edges, (0, 0, 0)]))
        padding, lhs_dilation = ((0, 0),) * len(edges), (1,) * len(edges)
    y: jax.Array = CONVOLUTION.bind(x, kernel, padding=padding, lhs_dilation=lhs_dilation, **params)
    return y


def _widened(x: jax.Array, kernel: jax.Array, *, padding: Any, **params: Any) -> jax.Array:
    """Convolve with few features: neighbouring pixels are computed at once, as the features of shifted kernels."""
    features, (left, right) = kernel.shape[-1], padding[1]
    at_once, width = min(-(-FEATURES // features), 4), x.shape[2] + left + right - kernel.shape[1] + 1
    shifted = [jnp.pad(kernel, ((0, 0), (i, at_once - 1 - i), (0, 0), (0, 0))) for i in range(at_once)]
    params |= {"window_strides": (1, at_once), "padding": (padding[0], (left, right + -width % at_once))}
    y = _plain(x, jnp.concatenate(shifted, axis=-1), **params)
    return y.reshape(*y.shape[:2], -1, features)[:, :, :width]
