"""A pytree that crosses a link of unknown speed, in pieces that each take a few seconds at most.

Ray requests an object again if it has not arrived after ten seconds, and the copies then share the link.
"""

import time
from collections.abc import Awaitable, Callable

import jax
import numpy as np

from distopt.rules import Params
from distopt.system.files import scratch
from distopt.trees import tree_bytes

FIRST_BYTES = 2**16
GROWTH = 4  # of the next piece, after one that took less than `QUICK_S`
QUICK_S = 1.0


def read_bytes(tree: Params, offset: int, size: int) -> np.ndarray:
    """Return up to `size` of the bytes of all leaves, from an offset on."""
    parts = []
    for leaf in jax.tree.leaves(tree):
        if -size < offset < leaf.nbytes:
            parts.append(scratch.as_bytes(np.asarray(leaf))[max(offset, 0) : offset + size])
        offset -= leaf.nbytes
    return np.concatenate(parts)


async def download_tree(
    shapes: Params,
    fetch_bytes: Callable[[int, int], Awaitable[np.ndarray]],
    clock: Callable[[], float] = time.monotonic,
) -> Params:
    """Return the pytree with these shapes whose `read_bytes` is called by `fetch_bytes`."""
    buffer = np.empty(tree_bytes(shapes), np.uint8)
    offset = 0
    size = FIRST_BYTES
    while offset < len(buffer):
        began = clock()
        buffer[offset : offset + size] = await fetch_bytes(offset, size)
        offset += size
        if clock() - began < QUICK_S:
            size = min(GROWTH * size, scratch.PIECE)
    leaves, structure = jax.tree.flatten(shapes)
    parts = np.split(buffer, np.cumsum([tree_bytes(leaf) for leaf in leaves])[:-1])
    arrays = [part.view(leaf.dtype).reshape(leaf.shape) for part, leaf in zip(parts, leaves, strict=True)]
    return jax.tree.unflatten(structure, arrays)
