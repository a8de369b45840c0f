"""A loaded data set."""

from collections.abc import Callable, Mapping
from typing import Any, NamedTuple

import numpy as np

from distopt.datasets.encoding import Encoding
from distopt.datasets.mapped import Rows, chunks, select
from distopt.errors import DataError
from distopt.records import Kind
from distopt.tasks.fields import Structure

SEPARATOR = 0  # the token between two documents
Samples = tuple[Any, ...]
"""Arrays with one row per sample, in tuples that may hold tuples; a batch has some of the rows of each. They are NumPy
arrays, or what is indexed like them and stays on disk, see `mapped` and `blocks`."""


class Dataset(NamedTuple):
    """Training part and validation part, of the same structure.

    - `classes`, `numbers` and `labels`: `(x, y)` with features x, float32 of shape (N, *shape), and per sample a class,
      int32 in 0 .. classes - 1, a number, float32, or which labels hold, int8 of shape (N, classes).
      Sparse features are `((index, value), y)` instead: index int32 of shape (N, K), padded with d, and value float32,
      padded with 0, where `shape` is (d,). `(x, y, taught)` where a teacher has said something of each sample.
    - `tokens`: `(blocks,)`, integers below `classes` of shape (N, T + 1), where `shape` is (T,); of documents `(blocks,
      weights)`, with what each prediction counts, of shape (N, T).
    - `ratings`: `(user, item, rating)`, int32 and float32 of shape (N,), where `shape` is (users, items).
    - `ranking`: `(user, items, seen)`, a user per sample, int32 of shape (N,), with items to rank high and items to
      leave out, int32 of shape (N, K) and (N, S), padded with the number of items. K and S differ between the parts.
    - `arrays`: an array for each field of `structure`, of at most 32 bits, where `shape` is that of the first.
    """

    name: str
    train: Samples
    validation: Samples
    shape: tuple[int, ...]  # of one sample, as a model takes it
    classes: int
    kind: Kind = "classes"
    keys: np.ndarray | None = None  # whole numbers, one per training sample, by which shards may differ
    told: tuple[str, ...] = ()  # what was taken of a user's own file, in lines
    warnings: tuple[str, ...] = ()  # what looks wrong in it
    faults: tuple[str, ...] = ()  # why the model is known to train wrongly on it
    content: str | None = None  # a hash of the samples, if no setting names a file that has them
    relative: bool = False  # whether scales or codes of classes depend on these samples, as in a user's own file
    teacher: Any = None  # who will say something of each sample, see `distopt.training.plan.teacher`
    encoding: Encoding = Encoding()  # how the source became these samples
    validation_keys: np.ndarray | None = None  # `keys` of the held-out samples, where dataset.key or users give them
    detected: Mapping[str, Any] = {}  # by the setting that names a file, how it was found to be written
    key_names: np.ndarray | None = None  # by key, what a user's own file calls it
    structure: Structure | None = None  # of the samples of a user's data set
    on_demand: bool = False  # whether samples are decoded or computed whenever they are read
    augmented: bool = False  # whether training samples are random, see `distopt.datasets.mapped.DRAW`
    collate: Any = None  # makes the user's batches, where samples are only their numbers; see `objects.collated`
    origin: Any = None  # how samples that stay in files were read; see `copies`
    own_split: str | None = None  # which is held out, if the source has both a `validation` and a `test` split

    def encoded(self, **parts: Any) -> "Dataset":
        """Return the data set with more parts of its encoding."""
        return self._replace(encoding=self.encoding._replace(**{k: np.asarray(v) for k, v in parts.items()}))

    def map_parts(self, change: Callable[..., Samples]) -> "Dataset":
        """Return the data set with a function applied to the arrays of each part."""
        return self._replace(train=change(*self.train), validation=change(*self.validation))

    @property
    def size(self) -> int:
        """Number of training samples."""
        return length(self.train)

    @property
    def sparse(self) -> bool:
        """Whether features are pairs (index, value)."""
        return isinstance(self.train[0], tuple)


def leaves(samples: Samples) -> list[Any]:
    """Return the arrays."""
    return [leaf for each in samples for leaf in (leaves(each) if isinstance(each, tuple) else [each])]


def whole(samples: Samples) -> Samples:
    """Return the arrays in memory."""
    return tuple(whole(each) if isinstance(each, tuple) else each[:] for each in samples)


def in_memory(samples: Samples) -> int:
    """Return the bytes of the arrays that are in memory."""
    return sum(leaf.nbytes for leaf in leaves(samples) if isinstance(leaf, np.ndarray))


def length(samples: Samples) -> int:
    """Return the number of samples."""
    return len(leaves(samples)[0])


def take(samples: Any, rows: np.ndarray | slice) -> Any:
    """Return some of the samples, without reading those that stay on disk."""
    return tuple(take(part, rows) for part in samples) if isinstance(samples, tuple) else select(samples, rows)


def classified(name: str, train: Samples, validation: Samples, classes: int) -> Dataset:
    """Return a data set of features and classes; shards may differ by class."""
    return Dataset(name, train, validation, train[0].shape[1:], classes, keys=train[1])


def as_float32(array: Any) -> Any:
    """Return an array as float32, without reading one that stays on disk."""
    return array.astype(np.float32, copy=False) if isinstance(array, np.ndarray) else Rows(array, dtype=np.float32)


def finite(values: Any, file: str, what: str) -> Any:
    """Return values, of which none is missing or beyond float32.

    Raises:
        DataError: a value is missing (NaN), infinite or too large for float32; the message names the first sample.
    """
    count, where = 0, 0
    for first, some in chunks(values):
        with np.errstate(over="ignore"):
            single = np.asarray(some, dtype=np.float32)
        bad = ~np.isfinite(single).all(axis=tuple(range(1, single.ndim)))
        where = where if count or not bad.any() else first + int(bad.argmax())
        count += int(bad.sum())
    if count:
        raise DataError(
            f"{file}: {what} is missing or not finite in {count} samples, first in sample {where} (counted from 0); "
            "remove or fill them"
        )
    return values
