"""Infinities that a model starts with, as in an attention mask. They are no sign that training has diverged.

Numbers such as −1e30 count as infinite here. No difference or norm of such parameters is finite. So an optimizer
sees zeros in their places, and the model state holds the infinities, which the model gets back in every call. The
other entries of such a parameter train as usual.
"""

from collections.abc import Callable, Mapping
from typing import Any

import jax
import jax.numpy as jnp
import numpy as np
from jax.extend.core import Literal
from jax.interpreters.partial_eval import dce_jaxpr

from distopt.adapters.jaxprs import walk_equations
from distopt.rules import Params
from distopt.system import randomness
from distopt.system.compiler import choose_hasty_options
from distopt.tasks import ModelState, Task
from distopt.trees import mark_infinite, name_of, paths

HELD = "infinities"  # the entry of the model state that has them, by the names of their parameters


def hold_infinities(task: Task) -> Task:
    """Return a task whose parameters start finite, and which names its state that does not."""
    of_params, of_state = _list_infinite(task)
    if not of_params or not isinstance(task.initial[1], dict):
        return task._replace(infinite=tuple(of_state))

    def init(key: jax.Array) -> tuple[Params, ModelState]:
        params, state = task.init(key)
        leaves, held = dict(zip(paths(params), jax.tree.leaves(params), strict=True)), {}
        for name in of_params:
            leaves[name], held[name] = split_infinities(leaves[name], jnp)
        return jax.tree.unflatten(jax.tree.structure(params), leaves.values()), {**state, HELD: held}

    def forward(params: Params, state: ModelState, *rest: Any) -> tuple[Any, ModelState]:
        outputs, after = task.forward(*_put_back(params, state), *rest)
        return outputs, {**after, HELD: state[HELD]}

    def wrap_refresh(refresh: Callable[..., ModelState]) -> Callable[..., ModelState]:
        return lambda params, state, batch: {**refresh(*_put_back(params, state), batch), HELD: state[HELD]}

    def wrap_show(show: Callable[..., str | None]) -> Callable[..., str | None]:
        return lambda params, state, key: show(*_put_back(params, state), key)

    return task._replace(
        init=init,
        forward=forward,
        refresh=wrap_refresh(task.refresh) if task.refresh else None,
        show=wrap_show(task.show) if task.show else None,
        infinite=(*of_state, *(f"{HELD}/{name}" for name in of_params)),
    )


def split_infinities(array: Any, xp: Any) -> tuple[Any, Any]:
    """Return the finite and the infinite entries of an array, each with zeros in place of the others."""
    is_infinite, zero = mark_infinite(array), xp.zeros((), array.dtype)
    return xp.where(is_infinite, zero, array), xp.where(is_infinite, array, zero)


def join_infinities(finite: Any, infinite: Any, xp: Any) -> Any:
    """Undo `split_infinities`."""
    return xp.where(mark_infinite(infinite), infinite.astype(finite.dtype), finite)


def _put_back(params: Params, state: Mapping[str, Any]) -> tuple[Params, ModelState]:
    """Return parameters and state as the model has made them."""

    def join(path: Any, leaf: jax.Array) -> Any:
        held = state[HELD].get(name_of(path))
        return leaf if held is None else join_infinities(leaf, held, jnp)

    return jax.tree.map_with_path(join, params), {name: part for name, part in state.items() if name != HELD}


def _list_infinite(task: Task) -> tuple[list[str], list[str]]:
    """Return the names of the parameters and of the state that start with an infinity."""

    def mark_arrays() -> Any:
        return jax.tree.map(_has_infinity, task.init(jax.random.key(0)))

    with randomness.seed_globals(0):  # as whenever it is traced
        try:
            traced = jax.make_jaxpr(lambda: task.init(jax.random.key(0)))()
        except Exception:  # the shape check explains it
            return [], []
    if not _may_make_infinity(traced):  # which spares most models the computation
        return [], []
    with randomness.seed_globals(0):
        params, state = jax.jit(mark_arrays, compiler_options=choose_hasty_options())()
    return _list_marked(params), _list_marked(state)


def _list_marked(marks: Any) -> list[str]:
    return [name_of(path) for path, is_marked in jax.tree.leaves_with_path(marks) if is_marked]


def _has_infinity(value: Any, xp: Any = jnp) -> Any:
    dtype = value.dtype if hasattr(value, "dtype") else type(value)
    return jnp.issubdtype(dtype, jnp.floating) and mark_infinite(xp.asarray(value)).any()


def _may_make_infinity(traced: Any) -> bool:
    """Return whether the results of a program depend on an infinite constant, or on a logarithm."""
    jaxpr, _ = dce_jaxpr(traced.jaxpr, [True] * len(traced.jaxpr.outvars))
    used = list(jaxpr.outvars)
    for equation in walk_equations(jaxpr):
        if equation.primitive.name in ("log", "log1p"):
            return True
        if equation.primitive.name != "nextafter":  # with which truncated initializers round their bounds
            used += equation.invars
    constants = [*traced.consts, *(each.val for each in used if isinstance(each, Literal))]
    return any(_has_infinity(constant, np) for constant in constants)
