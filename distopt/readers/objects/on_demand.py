"""Fields that are read from the user's data set whenever they are needed, and the probe that finds augmentation."""

import threading
from collections.abc import Sequence
from typing import Any, NamedTuple

import numpy as np

from distopt.datasets.mapped import DRAW, Lazy
from distopt.errors import DataError
from distopt.readers.objects.collation import Collator
from distopt.readers.objects.source import Source
from distopt.system import randomness
from distopt.system.files import digest
from distopt.tasks.fields import Field, Path

PROBED = 32  # samples; a random flip leaves half of them as they were
_last = threading.local()  # the fields of a thread's last read that it has not asked for yet


def probed(source: Source) -> list[int]:
    """Return the numbers of some samples from all over a data set."""
    return sorted({*np.linspace(0, source.size - 1, PROBED, dtype=int).tolist()})


class Probe(NamedTuple):
    """What repeated reads of a few samples show."""

    samples: list[Any]  # those of `probed`, in their fixed draw
    varying: set[Path]  # fields that differ between two draws
    random: bool  # whether there are such fields, or reading draws random numbers, as a rare augmentation does
    repeatable: bool  # whether the same seed gives the same samples


def probe(source: Source, fields: Sequence[Field]) -> Probe:
    """Read some samples with two seeds, and again with the first; raises DataError."""
    numbers = probed(source)

    def hashes(samples: list[Any]) -> dict[Path, str]:
        collators = [Collator(source.where, it, pads=bool(it.shape), is_name=not it.shape) for it in fields]
        return {it.field.path: digest.of_arrays(map(np.ravel, it.values(numbers, samples))) for it in collators}

    first = hashes(samples := source.drawn(numbers))
    varying = {path for path, mark in hashes(source.drawn(numbers, 1)).items() if mark != first[path]}
    repeatable = not varying or hashes(source.drawn(numbers)) == first
    return Probe(samples, varying, bool(varying) or _draws(source), repeatable)


def _draws(source: Source) -> bool:
    """Return whether reading a sample advances a generator; one that it seeds itself always ends in the same state."""
    states = []
    with randomness.borrowed(source.generators) as seed:
        for draw in range(2):
            seed(draw)
            states.append([each.state() for each in source.generators])
            source.read([0])
            states.append([each.state() for each in source.generators])
    return any(len({*each}) == len(states) for each in zip(*states, strict=True))


class Reader:
    """Reads the samples of some rows once for all their fields.

    Under `DRAW` each row of indices is the batch of a step, and is drawn by the seed, the worker and that step.
    Otherwise each sample has one fixed draw, so that all evaluations see the same.
    """

    def __init__(self, source: Source, collators: Sequence[Collator], dtypes: Sequence[np.dtype], found: Probe) -> None:
        self._source, self._collators, self._dtypes, self._random = source, collators, dtypes, found.random
        self.example = self._arrays(probed(source), found.samples) if found.repeatable else []
        self._verified = True

    def __setstate__(self, state: dict[str, Any]) -> None:
        vars(self).update(state, _verified=False)

    def columns(self) -> list["Column"]:
        """Return what stands for the array of each field."""
        shapes = [(self._source.size, *each.field.shape) for each in self._collators]
        return [Column(self, i, *like) for i, like in enumerate(zip(shapes, self._dtypes, strict=True))]

    def field(self, index: int, rows: np.ndarray) -> np.ndarray:
        """Return one field of some rows; the others are kept for the calls that follow."""
        asked = self, rows.shape, rows.tobytes(), DRAW.get()
        if getattr(_last, "asked", None) != asked or index not in _last.fields:
            with randomness.LOCK:
                self._verify()
                _last.fields, _last.asked = dict(enumerate(self._read(rows))), asked
        found: np.ndarray = _last.fields.pop(index)
        _last.asked = asked if _last.fields else None
        return found.reshape(*rows.shape, *self._collators[index].field.shape)

    def _read(self, rows: np.ndarray) -> list[np.ndarray]:
        source, draw = self._source, DRAW.get() if self._random else None
        batches = rows.reshape(-1, rows.shape[-1]) if rows.ndim > 1 else rows.reshape(1, rows.size)
        found = [np.empty((*batches.shape, *each.shape[1:]), each.dtype) for each in self.columns()]
        with randomness.borrowed(source.generators if draw else []) as seed:
            for i, numbers in enumerate(batches.tolist() if rows.size else ()):
                if draw:
                    seed(draw.seed, draw.worker, draw.step + i)
                samples = source.drawn(numbers) if self._random and not draw else source.read(numbers)
                for whole, array in zip(found, self._arrays(numbers, samples), strict=True):
                    whole[i] = array
        return found

    def _arrays(self, numbers: list[int], samples: list[Any]) -> list[np.ndarray]:
        found = []
        for each, dtype in zip(self._collators, self._dtypes, strict=True):
            array, shape = each.stacked(numbers, samples), each.field.shape
            if array.shape[1:] > shape or not np.can_cast(array.dtype, dtype, "same_kind"):
                values = zip(numbers, each.values(numbers, samples), strict=True)
                i, odd = max(values, key=lambda it: (it[1].shape > shape, it[1].dtype.kind == "f"))
                told = f"is {odd.dtype} of shape {odd.shape}, and those read before training {dtype} up to {shape}"
                raise each.refusal(i, f"{told}; give all samples one type and length")
            found.append(array if array.shape[1:] == shape else each.joined([array], shape))
        return found

    def _verify(self) -> None:
        """Raise DataError unless the factory gives this process the samples that it gave the driver."""
        if self._verified:
            return
        source, numbers = self._source, probed(self._source)
        try:
            same = source.length() == source.size
            here = self._arrays(numbers, source.drawn(numbers)) if same else []
        except DataError as error:
            raise DataError(f"{error}. Workers read these samples themselves, so every node needs the files") from error
        pairs = zip(here, self.example, strict=False)  # another processor may round a transform differently
        if not (same and all(np.isclose(a, b, 1e-3, 1e-3, equal_nan=True).mean() > 0.99 for a, b in pairs)):
            raise DataError(
                f"{source.where}: gives a worker other samples than the driver; make and split the data inside the "
                "function, with a fixed seed, and give every node the same files"
            )
        self._verified = True


class Column(Lazy):
    """One field of all samples, read like an array."""

    def __init__(self, reader: Reader, index: int, shape: tuple[int, ...], dtype: np.dtype) -> None:
        self._reader, self._index, self.shape, self.dtype = reader, index, shape, dtype

    def __getitem__(self, rows: Any) -> np.ndarray:
        rows = np.arange(*rows.indices(len(self))) if isinstance(rows, slice) else np.asarray(rows)
        return self._reader.field(self._index, rows)
