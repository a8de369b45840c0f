"""Moves the small arrays of a pytree between the host and a GPU in one transfer.

Each transfer has a latency of its own, and a commit or a reply has many arrays. So these travel as one buffer of
32-bit words, which a program on the device joins or splits. A large array travels alone: another copy would cost more.
"""

import math
from collections.abc import Callable, Sequence
from functools import partial
from itertools import accumulate
from typing import Any

import jax
import jax.numpy as jnp
import numpy as np

from distopt.trees import is_key, tree_bytes

SMALL_BYTES = 2**20  # of an array whose copy takes about as long as the latency of a few transfers
WORD = np.dtype(np.uint32)
Forms = tuple[tuple[tuple[int, ...], np.dtype], ...]  # the shape and type of each array in a buffer


def is_needed() -> bool:
    """Return whether this process computes on a device with memory of its own."""
    return jax.default_backend() != "cpu"


def download_small(tree: Any) -> Any:
    """Return a pytree with NumPy arrays for the small ones that lie on one device; the others stay where they are."""
    return _replace_small(tree, _is_on_one_device, _download)


def upload_small(tree: Any) -> Any:
    """Return a pytree whose small NumPy arrays are on the device; the others stay where they are."""
    return _replace_small(tree, lambda leaf: isinstance(leaf, np.ndarray), _upload)


def warm_up(shapes: Any) -> None:
    """Compile the programs that move a pytree of some shapes, so that no commit has to."""
    if is_needed():
        small = [leaf for leaf in jax.tree.leaves(shapes) if not is_key(leaf) and _is_small(leaf)]
        download_small(upload_small([np.zeros(leaf.shape, leaf.dtype) for leaf in small]))


def _replace_small(tree: Any, is_wanted: Callable[[Any], bool], move: Callable[[list[Any]], list[Any]]) -> Any:
    if not is_needed():
        return tree
    leaves, structure = jax.tree.flatten(tree)
    places = [i for i, leaf in enumerate(leaves) if is_wanted(leaf) and _is_small(leaf)]
    if not places:
        return tree
    for i, moved in zip(places, move([leaves[i] for i in places]), strict=True):
        leaves[i] = moved
    return jax.tree.unflatten(structure, leaves)


def _is_on_one_device(leaf: Any) -> bool:
    return isinstance(leaf, jax.Array) and not is_key(leaf) and len(leaf.sharding.device_set) == 1


def _is_small(leaf: Any) -> bool:
    return bool(tree_bytes(leaf) <= SMALL_BYTES and leaf.dtype.itemsize <= WORD.itemsize)


def _download(arrays: list[jax.Array]) -> list[np.ndarray]:
    return _view_arrays(np.asarray(_join(arrays)), _read_forms(arrays))


def _upload(arrays: list[np.ndarray]) -> list[jax.Array]:
    forms = _read_forms(arrays)
    words = np.zeros(_find_offsets(forms)[-1], WORD)
    for view, array in zip(_view_arrays(words, forms), arrays, strict=True):
        view[...] = array
    return list(_split(words, forms))


def _read_forms(arrays: Sequence[Any]) -> Forms:
    return tuple((array.shape, array.dtype) for array in arrays)


def _find_offsets(forms: Forms) -> list[int]:
    """Return the word at which each array begins, and the length of the buffer."""
    lengths = (-(-math.prod(shape) * dtype.itemsize // WORD.itemsize) for shape, dtype in forms)
    return list(accumulate(lengths, initial=0))


def _view_arrays(words: np.ndarray, forms: Forms) -> list[np.ndarray]:
    starts = _find_offsets(forms)
    return [
        words[start:].view(dtype)[: math.prod(shape)].reshape(shape)
        for start, (shape, dtype) in zip(starts, forms, strict=False)
    ]


@jax.jit
def _join(arrays: list[jax.Array]) -> jax.Array:
    parts = []
    for array in arrays:
        per_word = WORD.itemsize // array.dtype.itemsize
        parts.append(jnp.pad(array.ravel(), (0, -array.size % per_word)).view(WORD))
    return jnp.concatenate(parts)


@partial(jax.jit, static_argnums=1)
def _split(words: jax.Array, forms: Forms) -> list[jax.Array]:
    parts = jnp.split(words, _find_offsets(forms)[1:-1])
    return [
        part.view(dtype)[: math.prod(shape)].reshape(shape) for part, (shape, dtype) in zip(parts, forms, strict=True)
    ]
