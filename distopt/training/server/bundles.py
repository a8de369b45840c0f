"""Lists with a pytree for each commit, as arguments and results of programs.

Compiling takes time for each argument. A long list therefore travels as a few stacks, which one small program makes.
"""

from typing import Any, NamedTuple

import jax
import jax.numpy as jnp

from distopt.trees import ROW

LONG = 128  # entries up to which a list stays one
STACKED = 64  # entries of a stack


class Bundle(NamedTuple):
    """A long list; the leaves of each stack have a leading axis."""

    stacks: list[Any]


Listed = list[Any] | Bundle


def bundle(trees: list[Any]) -> Listed:
    """Return a list as a program takes it. Large arrays stay apart, since their copies would double the memory."""
    if len(trees) <= LONG or any(leaf.size >= ROW for leaf in jax.tree.leaves(trees[0])):
        return trees
    return Bundle([_stack_program(trees[first : first + STACKED]) for first in range(0, len(trees), STACKED)])


def unbundle(trees: Listed) -> list[Any]:
    """Return the list of which `bundle` would make this."""
    if not isinstance(trees, Bundle):
        return trees
    return [tree for stacked in trees.stacks for tree in _unstack_program(stacked)]


def stack(trees: Listed) -> Any:
    """Return one pytree whose leaves have a leading axis for all entries; pure."""
    if isinstance(trees, Bundle):
        return jax.tree.map(lambda *leaves: jnp.concatenate(leaves), *trees.stacks)
    return jax.tree.map(lambda *leaves: jnp.stack(leaves), *trees)


def unstack(stacked: Any, like: Listed) -> Listed:
    """Return the entries of such a pytree in the form of another list; pure."""
    if isinstance(like, Bundle) and jax.tree.leaves(stacked):
        return Bundle([_take(stacked, slice(i * STACKED, (i + 1) * STACKED)) for i in range(len(like.stacks))])
    count = sum(map(_count_entries, like.stacks)) if isinstance(like, Bundle) else len(like)
    return [_take(stacked, i) for i in range(count)]


def _count_entries(stacked: Any) -> int:
    return len(jax.tree.leaves(stacked)[0])


def _take(stacked: Any, index: int | slice) -> Any:
    return jax.tree.map(lambda leaf: leaf[index], stacked)


_stack_program = jax.jit(stack)
_unstack_program = jax.jit(lambda stacked: [_take(stacked, i) for i in range(_count_entries(stacked))])
