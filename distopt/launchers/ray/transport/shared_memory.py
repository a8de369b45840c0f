"""What processes exchange: flat buffers with a static layout, in shared memory where both ends are on one node."""

import mmap
import os
import tempfile
import weakref
from collections.abc import Sequence
from pathlib import Path
from typing import Any, NamedTuple

import jax
import jax.numpy as jnp
import numpy as np

from distopt.rules.message_sizes import list_due
from distopt.rules.periodic import drop_undue, measure_periodic, restore_undue
from distopt.system.files import scratch
from distopt.system.files.folders import SHARED, count_free_bytes
from distopt.training.worker import transfers
from distopt.trees import is_key, kind_of

OPEN_FILES = f"/proc/{os.getpid()}/fd/"  # where others find the open files of this process by number
ALIGN = 64  # bytes; aligned views become device arrays on CPU without a copy
UP, DOWN, CENTER, KEPT = range(4)  # kinds of slots: for commits, replies, centers fetched before, and local states
SPILLED = 2**27  # bytes of slots for local states from which they leave memory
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
        self._periodic = measure_periodic(like)
        self._like = like if self._periodic else None  # else it may be arrays, which are not to be kept alive
        self._rounds: dict[tuple[bool, ...], Wire] = {}

    def in_round(self, sequence: int) -> "Wire":
        """Return the layout for a commit of that number or its reply, which has no room for parts that are not due."""
        if not self._periodic:
            return self
        if (due := list_due(self._periodic, sequence)) not in self._rounds:
            self._rounds[due] = _RoundWire(self._like, sequence)
        return self._rounds[due]

    def write(self, tree: Any, buffer: np.ndarray) -> None:
        """Copy the leaves of a pytree (host or device arrays) into a buffer of uint8.

        Raises:
            ValueError: the pytree does not match the layout.
        """
        leaves, tree = jax.tree.flatten(tree)
        if tree != self._tree:
            raise ValueError(f"it is {tree} instead of {self._tree}")
        for i in self._keys:
            leaves[i] = jax.random.key_data(leaves[i])
        views = self._views(buffer)
        for view, leaf in zip(views, leaves, strict=True):
            if (view.shape, view.dtype) != (leaf.shape, leaf.dtype):
                raise ValueError(f"an array is {leaf.dtype}{leaf.shape} instead of {view.dtype}{view.shape}")
        for view, leaf in zip(views, nearby(leaves), strict=True):
            scratch.copy(view, np.asarray(leaf))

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


class _RoundWire(Wire):
    """The layout of the parts that are due in a round. The others are not written, and are read as zeros."""

    def __init__(self, like: Any, sequence: int) -> None:
        super().__init__(drop_undue(like, sequence))
        self._whole, self._sequence = like, sequence

    def write(self, tree: Any, buffer: np.ndarray) -> None:
        super().write(drop_undue(tree, self._sequence), buffer)

    def read(self, buffer: np.ndarray) -> Any:
        return restore_undue(super().read(buffer), self._whole)


def make_zeros(shapes: Any) -> Any:
    """Return a pytree of zeros with some shapes, for which programs are compiled."""
    return jax.tree.map(lambda leaf: jnp.zeros(leaf.shape, leaf.dtype), shapes)


def nearby(tree: Any, platform: str = "cpu") -> Any:
    """Return arrays of which NumPy can take views: a GPU's large ones are on their way into pinned memory.

    Args:
        tree: arrays of the host or of devices.
        platform: whose arrays are within reach of NumPy as they are.
    """
    if jax.default_backend() == platform:
        return tree
    leaves, structure = jax.tree.flatten(transfers.download_small(tree))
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


class Files(NamedTuple):
    """The paths by which the processes of a node open slots."""

    messages: str
    kept: str


class Slots:
    """Shared memory of one run on one node: for each worker a slot up, and two of each other kind.

    The two are used in turn. The parameters a worker trains from are a view of the last reply, which must not change
    until the worker has adopted the next one. And a commit may never be applied, so the local state that came with the
    one before it must stay. `busy` has a byte for each worker: 1 while its commit waits for an answer.

    Local states are read only for a checkpoint or after a loss, so large ones lie in a scratch file.
    """

    def __init__(self, path: Files, workers: int, up: int, down: int, center: int = 0, kept: int = 0) -> None:
        self._sizes, self._starts = (up, down, center, kept), (0, up, up + 2 * down, 0)
        self._strides = *[room(up, down, center) - 1] * KEPT, 2 * kept
        with open(path.messages, "r+b") as file, open(path.kept, "r+b") as states:
            messages = _shared(file.fileno(), workers * (self._strides[UP] + 1))
            view = scratch.mapped if spills(workers, kept) else _shared
            self._memory = *[messages] * KEPT, view(states.fileno(), max(1, workers * self._strides[KEPT]))
        self.busy = messages[workers * self._strides[UP] :]

    @staticmethod
    def create(
        workers: int,
        up: int,
        down: int,
        center: int = 0,
        kept: int = 0,
        *,
        members: Sequence[int] | None = None,
        broadcast: bool = False,
    ) -> Files:
        """Reserve the memory and return its paths; the creator ends with `forget` or `drop_names`.

        With `members`, neighbouring numbers, only they may use their slots; those of others take no memory. With
        `broadcast` all workers read their reply in the first one's slot, and others take memory only once written.

        Where processes see each other's open files (Linux), the files have no name: they vanish with the last process
        that has them open.

        Raises:
            OSError: neither shared memory nor the folder for temporary files has the room.
        """
        each = room(up, down, center) - 1
        first, count = (members[0], len(members)) if members else (0, workers)
        spilled = spills(workers, kept)
        where = _folder(count * (each + (0 if spilled else 2 * kept)))
        used = [(first * each, count * each)]
        if broadcast and where == SHARED:
            used = [(first * each, each), *((worker * each, up) for worker in range(first + 1, first + count))]
        messages = _file(where, workers * (each + 1), [*used, (workers * each, workers)])
        try:
            where, used = scratch.folder() if spilled else where, [(2 * first * kept, 2 * count * kept)]
            return Files(messages, _file(where, max(1, 2 * workers * kept), used))
        except OSError:
            _forget(messages)
            raise

    @staticmethod
    def forget(path: Files) -> None:
        """Close the memory to further processes; it lasts as long as a process has it open."""
        for each in path:
            _forget(each)

    def drop_names(self, files: Files) -> None:
        """For the creator: remove files that a kill would leave behind. Nameless ones stay open for replacements."""
        if files.messages.startswith(OPEN_FILES):
            weakref.finalize(self, Slots.forget, files)
        else:
            Slots.forget(files)

    def get(self, kind: int, worker: int, sequence: int) -> np.ndarray:
        """Return a worker's slot of a kind for its commit number `sequence`."""
        size, second = self._sizes[kind], kind != UP and sequence % 2
        start = worker * self._strides[kind] + self._starts[kind] + second * size
        return self._memory[kind][start : start + size]


def spills(workers: int, kept: int) -> bool:
    """Return whether the slots for local states of so many bytes lie in a scratch file."""
    return 2 * workers * kept > SPILLED


def _shared(handle: int, size: int) -> np.ndarray:
    return np.frombuffer(mmap.mmap(handle, size), np.uint8)


def _folder(size: int) -> Path:
    """Return shared memory if it has room for so many bytes, else the folder for scratch files."""
    return SHARED if (count_free_bytes(SHARED) or 0) > 1.1 * size else scratch.folder()


def _file(where: Path, size: int, used: Sequence[tuple[int, int]]) -> str:
    """Make a file with some parts reserved, each given by start and length; return its path."""
    handle, path = tempfile.mkstemp(prefix="distopt-", dir=where)
    try:
        os.truncate(handle, size)
        for start, length in used:
            scratch.reserve(handle, start, length, where)
    except OSError:
        os.unlink(path)
        os.close(handle)
        raise
    opened = f"{OPEN_FILES}{handle}"
    if os.path.exists(opened):
        os.unlink(path)
        return opened
    os.close(handle)
    return path


def _forget(path: str) -> None:
    if path.startswith(OPEN_FILES):
        os.close(int(path.removeprefix(OPEN_FILES)))
    else:
        os.unlink(path)
