"""Debugging: rules that run eagerly, so that `print` and `breakpoint()` see numbers, and stop at the first NaN.

`debug=true` asks for both, `JAX_DISABLE_JIT` for the first and `JAX_DEBUG_NANS` for the second.
"""

import io
import sys
from bdb import BdbQuit
from collections.abc import Callable, Iterator
from contextlib import contextmanager, redirect_stdout
from functools import partial
from typing import Any

import jax
import jax.numpy as jnp
import numpy as np

from distopt import plugins
from distopt.errors import DistoptError
from distopt.training.spec.recipe import MethodRecipe


class NotFinite(DistoptError):
    """An operation of a window or an update has returned NaN, or with `JAX_DEBUG_INFS` infinity."""


def is_eager(recipe: MethodRecipe) -> bool:
    """Return whether windows and updates run operation by operation, without compilation."""
    return bool(recipe.is_debugged or jax.config.jax_disable_jit)


def is_on(recipe: MethodRecipe) -> bool:
    """Return whether a run is being debugged in any way."""
    return is_eager(recipe) or jax.debug_nans.value or jax.debug_infs.value


class DebuggedProgram(partial):
    """A jitted function with its first arguments, whose first NaN raises `NotFinite` with the user's line."""

    recipe: MethodRecipe

    def __call__(self, /, *arguments: Any, **named: Any) -> Any:
        """Call the function as `recipe` and JAX's switches ask."""
        eager = is_eager(self.recipe)
        call = partial(super().__call__, *jax.tree.map(jnp.asarray, arguments), **named)  # as jit would convert them
        try:
            with jax.disable_jit(eager):
                results = call()
                if self.recipe.is_debugged and _has_nan(results):  # only then: `jnp.where` may discard a NaN
                    with muted(self.recipe), jax.debug_nans(True):
                        call()
            return results
        except FloatingPointError as error:
            operation = str(error).splitlines()[0].partition(". ")[0]
            line = plugins.line_of(error)
            remedy = "" if eager or line else "; debug=true finds the operation"
            raise NotFinite(f"{operation}{line}{remedy}") from error
        except BdbQuit:
            raise KeyboardInterrupt from None


def _has_nan(tree: Any) -> bool:
    floats = [leaf for leaf in jax.tree.leaves(tree) if jnp.issubdtype(getattr(leaf, "dtype", float), jnp.floating)]
    return any(np.isnan(np.asarray(leaf)).any() for leaf in floats)


def bind(recipe: MethodRecipe, program: Callable[..., Any], *arguments: Any) -> Callable[..., Any]:
    """Return a jitted function with its first arguments, which is debugged if the run is."""
    if not is_on(recipe):
        return partial(program, *arguments)
    debugged = DebuggedProgram(program, *arguments)
    debugged.recipe = recipe
    return debugged


@contextmanager
def muted(recipe: MethodRecipe) -> Iterator[None]:
    """Ignore prints, breakpoints and NaNs of a debugged run within a block that calls the rules on trial."""
    if not is_on(recipe):
        yield
        return
    hook = sys.breakpointhook
    sys.breakpointhook = lambda *arguments, **named: None
    try:
        with redirect_stdout(io.StringIO()), jax.debug_nans(False), jax.debug_infs(False):
            yield
    finally:
        sys.breakpointhook = hook


def find_shapes(recipe: MethodRecipe, function: Callable[..., Any], *arguments: Any) -> Any:
    """Return `jax.eval_shape` of a function that calls rules. Eager ones get zeros, since they may branch on values."""
    with muted(recipe):
        if not is_eager(recipe):
            return jax.eval_shape(function, *arguments)
        with jax.disable_jit():
            results = function(*jax.tree.map(lambda leaf: jnp.zeros(leaf.shape, leaf.dtype), arguments))
        return jax.eval_shape(lambda tree: tree, results)
