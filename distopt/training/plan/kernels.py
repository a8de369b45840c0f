"""Rewrites a traced gradient so that its convolutions and matrix products run on XLA's fast CPU kernels.

It works on JAX's primitives, and therefore on every model, whatever its framework.
"""

from collections.abc import Callable
from functools import partial
from typing import Any

import jax
from jax.custom_batching import sequential_vmap
from jax.extend.core import ClosedJaxpr, Jaxpr, JaxprEqn, Literal, jaxprs_in_params, primitives

from distopt.training.plan.convolutions import CONVOLUTION, convolution

PRODUCT = primitives.dot_general_p
TRANSPOSED = (((1,), (1,)), ((), ()))  # the dimension numbers of x Wᵀ
WHILE_TRACING = jax.Inline.JAX_EARLY if hasattr(jax, "Inline") else True  # since JAX has the choice, True inlines later
LARGE = 2**18  # numbers of a matrix that no longer fits in a core's cache
ROWS = 64  # of x, up to which reading W takes longer than transposing the result


def rewritten(function: Callable[..., Any], legacy: bool = False) -> Callable[..., Any]:
    """Return a function of arrays that computes the same up to rounding, and faster on a CPU; differentiate before.

    With `legacy` it adds in the order of earlier releases, which only changed the layout of convolutions.
    """
    if jax.default_backend() != "cpu":
        return function

    def faster(*arguments: Any) -> Any:
        inlined = jax.jit(function, inline=WHILE_TRACING)
        traced = inlined.trace(*arguments)
        if not _changes(traced.jaxpr.jaxpr, legacy):
            return inlined(*arguments)  # not traced again
        closed, like = jax.make_jaxpr(inlined, return_shape=True)(*arguments)
        results = _evaluate(closed, legacy, *jax.tree.leaves(arguments))
        return jax.tree.unflatten(jax.tree.structure(like), results)

    return faster


def _replacement(equation: JaxprEqn, legacy: bool) -> Callable[..., Any] | None:
    """Return a faster function for an equation, if there is one."""
    if equation.primitive is CONVOLUTION:
        # In turn under `vmap`, which would make a grouped convolution in yet another layout.
        return sequential_vmap(partial(convolution, legacy=legacy, **equation.params))
    if equation.primitive is PRODUCT and equation.params["dimension_numbers"] == TRANSPOSED and not legacy:
        operands: list[Any] = [each.aval for each in equation.invars]
        x, weights = operands
        if x.ndim == weights.ndim == 2 and x.shape[0] <= ROWS < weights.shape[0] and weights.size >= LARGE:
            return partial(_swapped, **equation.params)
    return None


def _swapped(x: jax.Array, weights: jax.Array, **params: Any) -> Any:
    """Return x Wᵀ as (W xᵀ)ᵀ, since XLA repacks the right operand. The barrier keeps it from swapping them back."""
    return jax.lax.optimization_barrier(PRODUCT.bind(weights, x, **params)).T


def _changes(jaxpr: Jaxpr, legacy: bool) -> bool:
    inner = (nested for each in jaxpr.eqns for nested in jaxprs_in_params(each.params))
    return any(_replacement(each, legacy) for each in jaxpr.eqns) or any(_changes(each, legacy) for each in inner)


def _evaluate(closed: ClosedJaxpr, legacy: bool, *arguments: Any) -> list[Any]:
    jaxpr = closed.jaxpr
    values = dict(zip((*jaxpr.constvars, *jaxpr.invars), (*closed.consts, *arguments), strict=True))

    def read(variable: Any) -> Any:
        return variable.val if isinstance(variable, Literal) else values[variable]

    for equation in jaxpr.eqns:
        operands, primitive = [*map(read, equation.invars)], equation.primitive
        with equation.ctx.manager:
            if faster := _replacement(equation, legacy):
                found = faster(*operands)
            else:
                params = {name: _nested(value, legacy) for name, value in equation.params.items()}
                found = primitive.bind(*operands, **primitive.get_bind_params(params))
        values.update(zip(equation.outvars, found if primitive.multiple_results else [found], strict=True))
    return [*map(read, jaxpr.outvars)]


def _nested(value: Any, legacy: bool) -> Any:
    """Return a parameter of an equation, rewritten if it is the body of a call, a loop or a branch."""
    if type(value) is tuple:
        return tuple(_nested(each, legacy) for each in value)
    if isinstance(value, ClosedJaxpr) and _changes(value.jaxpr, legacy):
        return jax.make_jaxpr(partial(_evaluate, value, legacy))(*value.in_avals)
    if isinstance(value, Jaxpr) and _changes(value, legacy):
        return _nested(ClosedJaxpr(value, ()), legacy).jaxpr
    return value
