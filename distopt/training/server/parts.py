"""The parameters in contiguous parts, one for each of several servers.

Laid out flat, leaf after leaf, the d numbers of a tree are cut into parts of equal size. A part is a tuple of the
pieces of leaves that lie in it, each with one axis.
"""

from collections.abc import Sequence
from itertools import pairwise
from typing import Any, NamedTuple

import jax
import numpy as np

from distopt.optimizers.parts.carried import Sent
from distopt.rules import Evaluated
from distopt.training.plan.shapes import Shapes


class Part(NamedTuple):
    """The numbers `start` to `stop` of a tree."""

    start: int
    stop: int


def divide(like: Any, count: int) -> list[Part]:
    """Return the parts of a tree for `count` servers; their sizes differ by one at most."""
    size = sum(leaf.size for leaf in jax.tree.leaves(like))
    ends = [size * i // count for i in range(count + 1)]
    return [Part(*pair) for pair in pairwise(ends)]


def cut(tree: Any, part: Part) -> tuple[Any, ...]:
    """Return a part of a tree: views where its leaves are NumPy arrays. Every shard gets a commit's statistics."""
    if isinstance(tree, Sent):
        return tree._replace(rule=cut(tree.rule, part))
    pieces = []
    first = 0
    for leaf in jax.tree.leaves(tree):
        start = max(part.start - first, 0)
        stop = min(part.stop - first, leaf.size)
        if start < stop:
            pieces.append(leaf.reshape(-1)[start:stop])
        first += leaf.size
    return tuple(pieces)


def join(pieces: Sequence[tuple[Any, ...]], like: Any) -> Any:
    """Return the tree, on the host, of which `cut` made all its parts, in order; also of what is evaluated."""
    if isinstance(first := pieces[0], Evaluated):
        params, _, averages = zip(*pieces, strict=True)
        return Evaluated(join(params, like), first.statistics, first.average and join(averages, like))
    rest = [np.asarray(piece) for part in pieces for piece in part]
    leaves = []
    shapes, structure = jax.tree.flatten(like)
    for leaf in shapes:
        found = []
        size = 0
        while size < leaf.size:
            found.append(rest.pop(0))
            size += found[-1].size
        flat = found[0] if len(found) == 1 else np.concatenate([*found, np.empty(0, leaf.dtype)])
        leaves.append(flat.reshape(leaf.shape))
    return jax.tree.unflatten(structure, leaves)


def part_of(layout: Shapes, part: Part) -> Shapes:
    """Return the shapes of what one server of several gets and sends."""
    return Shapes(*(jax.eval_shape(lambda tree: cut(tree, part), tree) for tree in layout))
