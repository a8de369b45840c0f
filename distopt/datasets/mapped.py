"""Arrays that stay in their files: what is asked for is read, by rows, and nothing else.

They have the shape and type of an array, and are indexed by a slice or by an array of rows, which gives a NumPy array.
Between processes they travel as the name of their file; `copies` serves nodes that do not see that file.
"""

import os
from collections import defaultdict
from collections.abc import Iterator, Sequence
from contextvars import ContextVar
from functools import cached_property
from pathlib import Path
from typing import Any, NamedTuple, Protocol

import numpy as np

from distopt.errors import DataError
from distopt.tasks.alignment import aligned

STEP = 1 << 24  # bytes that are looked at together


class Draw(NamedTuple):
    """For whom rows of shape (steps, batch size) are read; an augmented array takes its random numbers from this."""

    seed: int
    worker: int
    step: int  # of the first batch


DRAW: ContextVar[Draw | None] = ContextVar("draw", default=None)  # None outside training


class Rowed(Protocol):
    """What a leaf of a data set is: a NumPy array, or something that is indexed like one along its first axis."""

    @property
    def shape(self) -> tuple[int, ...]:
        """Its first entry is the number of rows."""

    @property
    def dtype(self) -> np.dtype:
        """Of the rows."""

    def __len__(self) -> int:
        """Return the number of rows."""

    def __getitem__(self, rows: Any) -> np.ndarray:
        """Return some rows, by a slice or by an array of indices of any shape."""


class Lazy:
    """Common parts of arrays that are not in memory."""

    shape: tuple[int, ...]
    dtype: np.dtype

    def __len__(self) -> int:
        return self.shape[0]

    @property
    def size(self) -> int:
        """Number of elements."""
        return int(np.prod(self.shape, dtype=np.int64))

    @property
    def nbytes(self) -> int:
        """Bytes, if it were in memory."""
        return self.size * self.dtype.itemsize

    @property
    def ndim(self) -> int:
        """Number of axes."""
        return len(self.shape)

    def select(self: Any, rows: Any) -> "Lazy":
        """Return the rows of some indices, without reading them."""
        return Rows(self, rows)


class Mapped(Lazy):
    """An array in a file, from `offset` on."""

    def __init__(self, path: str | Path, dtype: Any, offset: int, shape: tuple[int, ...]) -> None:
        """Note where it is.

        Raises:
            OSError: there is no such file.
        """
        self.path, self.dtype, self.offset, self.shape = Path(path).absolute(), np.dtype(dtype), offset, shape
        self._found = _state(self.path)

    @cached_property
    def _map(self) -> np.ndarray:
        return np.memmap(self.path, self.dtype, "r", self.offset, self.shape)

    @property
    def is_unchanged(self) -> bool:
        """Whether this process sees the file as it was when the array was made."""
        try:
            return _state(self.path) == self._found
        except OSError:
            return False

    def __getitem__(self, rows: Any) -> np.ndarray:
        try:
            self._require_unchanged(self.path)
            return np.array(self._map[rows])
        except OSError as error:
            raise self._explain(error) from error

    def read_into(self, targets: Sequence[tuple[int, np.ndarray]]) -> None:
        """Fill arrays of one axis, each with the elements from its index on, and leave no file open."""
        try:
            descriptor = os.open(self.path, os.O_RDONLY)
            try:
                self._require_unchanged(descriptor)
                width = self.dtype.itemsize
                for first, target in targets:
                    content = os.pread(descriptor, len(target) * width, self.offset + first * width)
                    target[:] = np.frombuffer(content, self.dtype, len(target))
            finally:
                os.close(descriptor)
        except OSError as error:
            raise self._explain(error) from error

    def _require_unchanged(self, file: Path | int) -> None:
        if _state(file) != self._found:
            raise DataError(f"{self.path}: has changed since the run began; restart the run")

    def _explain(self, error: OSError) -> DataError:
        return DataError(f"{self.path}: cannot be read here ({error.strerror}); every machine needs it")

    def __getstate__(self) -> dict[str, Any]:
        return {key: value for key, value in self.__dict__.items() if key != "_map"}


class Chained(Lazy):
    """The concatenation of shards of one axis. They are not mapped, since each map would keep its file open."""

    def __init__(self, arrays: Sequence[Mapped]) -> None:
        """Take the shards, of which the widest has the type of all."""
        self._shards, self._starts = arrays, np.cumsum([0, *map(len, arrays)])
        self.shape = (int(self._starts[-1]),)
        self.dtype = max((shard.dtype for shard in arrays), key=lambda dtype: dtype.itemsize)

    def __getitem__(self, rows: Any) -> np.ndarray:
        if isinstance(rows, slice):
            first, stop, step = rows.indices(len(self))
            if step == 1:
                return self.read_slices(np.array(first), max(0, stop - first))
            rows = np.arange(first, stop, step)
        return self.read_slices(np.asarray(rows), 1)[..., 0]

    def read_slices(self, starts: np.ndarray, length: int) -> np.ndarray:
        """Return `length` elements from each start on, in shape (*starts.shape, length); raises IndexError."""
        if starts.size and not 0 <= starts.min() <= starts.max() <= len(self) - length:
            raise IndexError(f"{length} elements from {starts.min()} to {starts.max()} on, of {len(self)}")
        slices = np.empty((starts.size, length), self.dtype)
        owners = np.searchsorted(self._starts, starts.ravel(), side="right") - 1
        firsts = starts.ravel() - self._starts[owners]
        targets = defaultdict(list)
        for owner, first, unfilled in zip(owners.tolist(), firsts.tolist(), slices, strict=True):
            while len(unfilled):
                available = self._shards[owner].shape[0] - first
                count = min(available, STEP)  # one system call reads at most 2 GB
                targets[owner].append((first, unfilled[:count]))
                unfilled = unfilled[count:]
                owner, first = (owner + 1, 0) if count == available else (owner, first + count)
        for owner, parts in targets.items():
            self._shards[owner].read_into(parts)
        return slices.reshape(*starts.shape, length)


class Rows(Lazy):
    """Some rows of another array, as another type."""

    def __init__(self, array: Rowed, rows: np.ndarray | None = None, dtype: Any = None) -> None:
        """Choose `rows`, by default all, as `dtype`, by default as it is."""
        self.dtype, count = np.dtype(dtype or array.dtype), len(array) if rows is None else len(rows)
        self.shape = (count, *array.shape[1:])
        self._array, self._rows = array, rows

    def __getitem__(self, rows: Any) -> np.ndarray:
        return self._array[rows if self._rows is None else self._rows[rows]].astype(self.dtype, copy=False)


class Picked(Lazy):
    """Some columns of another array of shape (N, d)."""

    def __init__(self, array: Rowed, columns: Sequence[int]) -> None:
        """Choose `columns` by their positions."""
        self.dtype, self.shape = array.dtype, (len(array), len(columns))
        self._array, self._columns = array, np.array(columns)

    def __getitem__(self, rows: Any) -> np.ndarray:
        return np.take(self._array[rows], self._columns, axis=-1)


class Scaled(Lazy):
    """The rows (x - mean) / spread of an array of shape (N, d), in double precision and then as float32."""

    def __init__(self, array: Rowed, mean: np.ndarray, spread: np.ndarray) -> None:
        """Scale by `mean` and `spread`, both of shape (d,)."""
        self.dtype, self.shape = np.dtype(np.float32), array.shape
        self._array, self._mean, self._spread = array, mean, spread

    def __getitem__(self, rows: Any) -> np.ndarray:
        indices = np.arange(*rows.indices(len(self))) if isinstance(rows, slice) else np.asarray(rows)
        step = _count_fitting_rows(self._array)
        if indices.size <= step:
            return self._scale(rows)
        result = aligned(np.broadcast_to(np.float32(0), (indices.size, *self.shape[1:])))
        for first in range(0, indices.size, step):  # the rows in double precision are never all in memory
            result[first : first + step] = self._scale(indices.flat[first : first + step])
        return result.reshape(*indices.shape, *self.shape[1:])

    def _scale(self, rows: Any) -> np.ndarray:
        return ((self._array[rows] - self._mean) / self._spread).astype(self.dtype, copy=False)


def list_mapped(arrays: Any) -> list[Mapped]:
    """Return the files behind an array, or behind nested sequences of arrays."""
    if isinstance(arrays, Mapped):
        return [arrays]
    if isinstance(arrays, Lazy):
        return list_mapped(list(vars(arrays).values()))
    if isinstance(arrays, list | tuple):
        return [mapped for part in arrays for mapped in list_mapped(part)]
    return []


def extent(array: Rowed) -> tuple[np.ndarray, np.ndarray]:
    """Return the least and the largest value of each column of an array of shape (N, d)."""
    ends = [(rows.min(axis=0), rows.max(axis=0)) for _, rows in chunks(array)]
    return np.min([least for least, _ in ends], axis=0), np.max([most for _, most in ends], axis=0)


def moments(array: Rowed) -> tuple[np.ndarray, np.ndarray]:
    """Return mean and standard deviation of each column of an array of shape (N, d), of which N are divided by.

    Rows of what is not in memory are added one by one, as NumPy does where d > 1: all bits are the same.
    """
    if isinstance(array, np.ndarray):
        return array.mean(axis=0), array.std(axis=0)
    mean = _sum(rows for _, rows in chunks(array)) / len(array)
    return mean, np.sqrt(_sum((rows - mean) ** 2 for _, rows in chunks(array)) / len(array))


def _sum(stretches: Iterator[np.ndarray]) -> np.ndarray:
    total = next(stretches).sum(axis=0)
    for rows in stretches:
        total = np.concatenate([total[None], rows]).sum(axis=0)
    return total


def scaled(array: Any, mean: np.ndarray, spread: np.ndarray) -> Any:
    """Return (x - mean) / spread as float32, of an array that is not in memory without reading it."""
    found = Scaled(array, mean, spread)
    return found[:] if isinstance(array, np.ndarray) else found


def select(array: Any, rows: np.ndarray | slice) -> Any:
    """Return some rows of an array; of one that is not in memory, without reading them."""
    return array[rows] if isinstance(array, np.ndarray) else array.select(rows)


def select_columns(array: Any, columns: Sequence[int]) -> Any:
    """Return some columns of an array of shape (N, d); of one that is not in memory, without reading them."""
    picked = Picked(array, columns)
    return picked[:] if isinstance(array, np.ndarray) else picked


def read_slices(array: Rowed, starts: np.ndarray, length: int) -> np.ndarray:
    """Return `length` elements of an array of one axis from each start on, in shape (*starts.shape, length)."""
    if isinstance(array, Chained):
        return array.read_slices(starts, length)
    return array[starts[..., None] + np.arange(length)]


def chunks(array: Any) -> Iterator[tuple[int, np.ndarray]]:
    """Yield stretches of rows that fit into memory, each with the number of its first row."""
    step = _count_fitting_rows(array)
    for first in range(0, len(array), step):
        yield first, array[first : first + step]


def _count_fitting_rows(array: Rowed) -> int:
    return max(1, STEP // max(1, array.dtype.itemsize * int(np.prod(array.shape[1:], dtype=np.int64))))


def _state(file: Path | int) -> tuple[int, int]:
    found = os.stat(file)
    return found.st_size, found.st_mtime_ns
