"""What processes exchange: flat buffers with a static layout, in shared memory where both ends are on one node."""

import mmap
import os
import shutil
import tempfile
from collections.abc import Callable, Iterator, Sequence
from pathlib import Path
from typing import Any

import jax
import jax.numpy as jnp
import numpy as np

from distopt.trees import is_key, kind_of

OPEN_FILES = f"/proc/{os.getpid()}/fd/"  # where others find the open files of this process by number
ALIGN = 64  # bytes; aligned views become device arrays on CPU without a copy
UP, DOWN, CENTER, KEPT = range(4)  # kinds of slots: for commits, replies, centers fetched before, and local states
PINNED = "pinned_host"  # JAX's name of host memory that a GPU writes by itself, at the full rate of its bus


class Wire:
    """The layout of one kind of message: where in a flat buffer each leaf of the pytree lies."""

    def __init__(self, like: Any) -> None:
        leaves, self._tree = jax.tree.flatten(like)
        self._keys = {i: kind_of(leaf) for i, leaf in enumerate(leaves) if is_key(leaf)}
        plain = [jax.eval_shape(jax.random.key_data, leaf) if is_key(leaf) else leaf for leaf in leaves]
        self._leaves = [(leaf.shape, np.dtype(leaf.dtype)) for leaf in plain]
        sizes = [int(np.prod(shape)) * dtype.itemsize for shape, dtype in self._leaves]
        padded = [-(-size // ALIGN) * ALIGN for size in sizes]
        self._spans = [(start, start + size) for start, size in zip(np.cumsum([0, *padded]), sizes, strict=False)]
        self.payload_bytes = sum(sizes)
        self.buffer_bytes = max(sum(padded), ALIGN)

    def write(self, tree: Any, buffer: np.ndarray) -> None:
        """Copy the leaves of a pytree (host or device arrays) into a buffer of uint8.

        Raises:
            ValueError: the pytree does not match the layout.
        """
        for _ in self.writing(tree, buffer):
            pass

    def writing(self, tree: Any, buffer: np.ndarray) -> Iterator[int]:
        """Check as `write` does; copy leaf by leaf while the result is iterated, which tells the bytes done so far."""
        leaves, tree = jax.tree.flatten(tree)
        if tree != self._tree:
            raise ValueError(f"it is {tree} instead of {self._tree}")
        for i in self._keys:
            leaves[i] = jax.random.key_data(leaves[i])
        views = self._views(buffer)
        for view, leaf in zip(views, leaves, strict=True):
            if (view.shape, view.dtype) != (leaf.shape, leaf.dtype):
                raise ValueError(f"an array is {leaf.dtype}{leaf.shape} instead of {view.dtype}{view.shape}")

        def copy() -> Iterator[int]:
            for view, leaf, (_, end) in zip(views, nearby(leaves), self._spans, strict=False):
                np.copyto(view, np.asarray(leaf))
                yield end

        return copy()

    def pack(self, tree: Any) -> np.ndarray:
        """Return a new buffer with the leaves of a pytree."""
        buffer = np.empty(self.buffer_bytes, np.uint8)
        self.write(tree, buffer)
        return buffer

    def read(self, buffer: np.ndarray) -> Any:
        """Return the pytree in a buffer as views, without a copy; keys for random numbers are copied."""
        leaves: list[Any] = self._views(buffer)
        for i, kind in self._keys.items():
            leaves[i] = jax.random.wrap_key_data(jnp.array(leaves[i]), impl=kind)
        return jax.tree.unflatten(self._tree, leaves)

    def _views(self, buffer: np.ndarray) -> list[np.ndarray]:
        return [
            buffer[start:end].view(dtype).reshape(shape)
            for (start, end), (shape, dtype) in zip(self._spans, self._leaves, strict=True)
        ]


def nearby(tree: Any, platform: str = "cpu") -> Any:
    """Return arrays of which NumPy can take views: those of a GPU are on their way into pinned memory, all at once.

    Args:
        tree: arrays of the host or of devices.
        platform: whose arrays are within reach of NumPy as they are.
    """
    leaves, structure = jax.tree.flatten(tree)
    far = {i: leaf for i, leaf in enumerate(leaves) if isinstance(leaf, jax.Array) and _is_far(leaf, platform)}
    places = [leaf.sharding.with_memory_kind(PINNED) for leaf in far.values()]
    for i, leaf in zip(far, jax.device_put(list(far.values()), places), strict=True):
        leaves[i] = leaf
    return jax.tree.unflatten(structure, leaves)


def _is_far(array: jax.Array, platform: str) -> bool:
    """Return whether an array lies on one device of another platform that has pinned memory."""
    device, *others = array.devices()
    return not others and device.platform != platform and PINNED in {m.kind for m in device.addressable_memories()}


def room(up: int, down: int = 0, center: int = 0, kept: int = 0) -> int:
    """Return the bytes that the slots of one worker take, given the size of each kind."""
    return up + 2 * (down + center + kept) + 1


class Slots:
    """Shared memory of one run on one node: for each worker a slot up, and two of each other kind.

    The two are used in turn. The parameters a worker trains from are a view of the last reply, which must not change
    until the worker has adopted the next one. And a commit may never be applied, so the local state that came with the
    one before it must stay. `busy` has a byte for each worker: 1 while its commit waits for an answer.
    """

    def __init__(self, path: str, workers: int, up: int, down: int, center: int = 0, kept: int = 0) -> None:
        self._sizes = up, down, center, kept
        self._starts = 0, up, up + 2 * down, up + 2 * (down + center)
        self._stride = room(*self._sizes) - 1
        with open(path, "r+b") as file:
            self._memory = np.frombuffer(mmap.mmap(file.fileno(), workers * (self._stride + 1)), np.uint8)
        self.busy = self._memory[workers * self._stride :]

    @staticmethod
    def create(
        workers: int, up: int, down: int, center: int = 0, kept: int = 0, *, members: Sequence[int] | None = None
    ) -> str:
        """Reserve the memory and return its path; the creator calls `forget` once all processes have opened it.

        With `members`, neighbouring numbers, only they may use their slots; those of others take no memory.

        Where processes see each other's open files (Linux), the file has no name: it vanishes with the last process
        that has it open.

        Raises:
            OSError: neither shared memory nor the folder for temporary files has the room.
        """
        each = room(up, down, center, kept) - 1  # all have a byte of `busy`
        first, count = (members[0], len(members)) if members else (0, workers)
        size = count * each + workers
        shared = Path("/dev/shm")
        roomy = shared.is_dir() and shutil.disk_usage(shared).free > 1.1 * size
        handle, path = tempfile.mkstemp(prefix="distopt-", dir=shared if roomy else None)
        try:
            reserve: Callable[[int, int, int], None] | None = getattr(os, "posix_fallocate", None)
            os.truncate(handle, workers * (each + 1))
            if reserve:  # else a write beyond the available room would kill the process
                reserve(handle, first * each, max(1, count * each))
                reserve(handle, workers * each, workers)
        except OSError as error:
            os.unlink(path)
            os.close(handle)
            where = Path(path).parent
            raise OSError(f"no room for {size:,} bytes of exchanges in {where} ({error.strerror})") from None
        opened = f"{OPEN_FILES}{handle}"
        if os.path.exists(opened):
            os.unlink(path)
            return opened
        os.close(handle)
        return path

    @staticmethod
    def forget(path: str) -> None:
        """Close the memory to further processes; it lasts as long as a process has it open."""
        if path.startswith(OPEN_FILES):
            os.close(int(path.removeprefix(OPEN_FILES)))
        else:
            os.unlink(path)

    def get(self, kind: int, worker: int, sequence: int) -> np.ndarray:
        """Return a worker's slot of a kind for its commit number `sequence`."""
        size, second = self._sizes[kind], kind != UP and sequence % 2
        start = worker * self._stride + self._starts[kind] + second * size
        return self._memory[start : start + size]
