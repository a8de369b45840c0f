"""Replaces primitives in a traced function. That works on every model, whatever its framework."""

from collections.abc import Callable
from functools import partial
from typing import Any

import jax
from jax.extend.core import Jaxpr, JaxprEqn, Literal, jaxprs_in_params

Rule = Callable[[JaxprEqn], Callable[..., Any] | None]
"""From an equation to the function of its operands that takes its place; None leaves it alone."""


def replace_equations(function: Callable[..., Any], rule: Rule) -> Callable[..., Any]:
    """Return a function of arrays with a rule's replacements, also inside its calls, loops and branches."""

    def call(*arguments: Any) -> Any:
        inlined = jax.jit(function, inline=jax.Inline.JAX_EARLY)
        traced = inlined.trace(*arguments)
        if not contains(traced.jaxpr, rule):
            return inlined(*arguments)  # not traced again
        closed, like = jax.make_jaxpr(inlined, return_shape=True)(*arguments)
        results = interpret_jaxpr(closed, partial(apply_rule, rule), *jax.tree.leaves(arguments))
        return jax.tree.unflatten(jax.tree.structure(like), results)

    return call


def contains(jaxpr: Jaxpr, is_wanted: Callable[[JaxprEqn], object]) -> bool:
    """Return whether an equation passes a test, also one inside a call, a loop or a branch."""
    inner = (nested for each in jaxpr.eqns for nested in jaxprs_in_params(each.params))
    return any(map(is_wanted, jaxpr.eqns)) or any(contains(each, is_wanted) for each in inner)


def interpret_jaxpr(jaxpr: Jaxpr, compute: Callable[..., Any], *arguments: Any) -> list[Any]:
    """Return the results of a traced function, each of whose equations is `compute(equation, *operands)`."""
    values = dict(zip((*jaxpr.constvars, *jaxpr.invars), (*jaxpr.consts, *arguments), strict=True))

    def read(variable: Any) -> Any:
        return variable.val if isinstance(variable, Literal) else values[variable]

    for equation in jaxpr.eqns:
        with equation.ctx.manager:
            found = compute(equation, *map(read, equation.invars))
        values.update(zip(equation.outvars, found if equation.primitive.multiple_results else [found], strict=True))
    return [*map(read, jaxpr.outvars)]


def apply_rule(rule: Rule, equation: JaxprEqn, *operands: Any) -> Any:
    """Compute an equation with a rule's replacements."""
    if replacement := rule(equation):
        return replacement(*operands)
    params = {name: _nested(value, rule) for name, value in equation.params.items()}
    return equation.primitive.bind(*operands, **equation.primitive.get_bind_params(params))


def _nested(value: Any, rule: Rule) -> Any:
    """Return a parameter of an equation, rewritten if it is the body of a call, a loop or a branch."""
    if type(value) is tuple:
        return tuple(_nested(each, rule) for each in value)
    if isinstance(value, Jaxpr) and contains(value, rule):
        return jax.make_jaxpr(partial(interpret_jaxpr, value, partial(apply_rule, rule)))(*value.in_avals)
    return value
