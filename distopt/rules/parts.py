"""A tree in contiguous parts, one for each of several servers.

Laid out flat, leaf after leaf, the d numbers of a tree are cut into parts of equal size. A part is a tuple of the
pieces of leaves that lie in it, each with one axis.
"""

from collections import deque
from collections.abc import Callable, Sequence
from typing import Any, NamedTuple

import jax
import numpy as np


class Part(NamedTuple):
    """The numbers `start` to `stop` of a tree."""

    rank: int  # of its server
    start: int
    stop: int


def divide(like: Any, count: int) -> list[Part]:
    """Return the parts of a tree for `count` servers; their sizes differ by one at most."""
    size = sum(leaf.size for leaf in jax.tree.leaves(like))
    return [Part(rank, size * rank // count, size * (rank + 1) // count) for rank in range(count)]


def cut_leaves(tree: Any, part: Part) -> tuple[Any, ...]:
    """Return a part of a tree: views where its leaves are NumPy arrays."""
    pieces = []
    first = 0
    for leaf in jax.tree.leaves(tree):
        start = max(part.start - first, 0)
        stop = min(part.stop - first, leaf.size)
        if start < stop:
            pieces.append(leaf.reshape(-1)[start:stop])
        first += leaf.size
    return tuple(pieces)


def join_leaves(parts: Sequence[tuple[Any, ...]], like: Any, concatenate: Callable[[list[Any]], Any]) -> Any:
    """Return the tree of which `cut_leaves` made all its parts, in order; `concatenate` is that of NumPy or JAX."""
    rest = deque(piece for part in parts for piece in part)
    leaves = []
    shapes, structure = jax.tree.flatten(like)
    for leaf in shapes:
        found = []
        size = 0
        while size < leaf.size:
            found.append(rest.popleft())
            size += found[-1].size
        flat = found[0] if len(found) == 1 else concatenate([*found, np.empty(0, leaf.dtype)])
        leaves.append(flat.reshape(leaf.shape))
    return jax.tree.unflatten(structure, leaves)
