"""The pass over a user's data set before training: it checks all samples, and keeps those that are fixed and fit."""

from collections.abc import Mapping, Sequence
from itertools import batched
from typing import Any, NamedTuple

import numpy as np

from distopt.datasets.mapped import STEP
from distopt.errors import DataError
from distopt.readers.objects.collation import Collator
from distopt.readers.objects.on_demand import Probe, Reader, probed
from distopt.readers.objects.roles import UNCHANGED, Roles
from distopt.readers.objects.source import ObjectSpec, Source
from distopt.system.files import digest, memory
from distopt.system.files.untrusted import need
from distopt.tasks.fields import Field

LARGE = 256 << 20  # bytes of samples beyond which they are read on demand
HASHED = 256, 16_384  # the least and the most samples that stand for a large data set
SEQUENCE = 2  # axes of a field that may be padded, at most; images must have one size


class Part(NamedTuple):
    """The samples of one data set."""

    arrays: dict[Field, Any]  # by field, in memory or read on demand
    names: dict[Field, np.ndarray]  # the label and the key as they were given, always in memory
    padded: dict[Field, int]  # the fields whose lengths differ, and what fills them up
    hashed: list[np.ndarray]  # what stands for its content


def parts(
    spec: ObjectSpec, sources: Sequence[Source], probes: Sequence[Probe], roles: Roles, fresh: bool
) -> list[Part]:
    """Return the data sets with the same shapes and types; `fresh`: random ones are read on demand."""
    scans = [_Scan(spec, source, probe, roles, fresh) for source, probe in zip(sources, probes, strict=True)]
    likes = {
        it.field: it.joined([like for scan in scans for like in scan.likes[it.field]]) for it in scans[0].collators
    }
    return [scan.part(likes) for scan in scans]


class _Scan:
    """Reads a data set. A large one read on demand is only probed, unless labels, keys or lengths are needed."""

    def __init__(self, spec: ObjectSpec, source: Source, probe: Probe, roles: Roles, fresh: bool) -> None:
        self._source, self._probe = source, probe
        changed = bool(roles.pair) and spec.kind not in UNCHANGED
        named = [it for it in dict.fromkeys((roles.label, roles.key)) if it]
        self._named = {it: Collator(source.where, it._replace(shape=()), is_name=True) for it in named}
        self.collators = [
            Collator(source.where, it, not changed and 0 < len(it.shape) <= SEQUENCE, "float32" if changed else None)
            for it in roles.fields
            if it not in named or (it.path in probe.varying and not changed and it.dtype != "str")
        ]
        self.likes: dict[Field, list[np.ndarray]] = {it.field: [] for it in self.collators}  # a row of each form
        self._lengths: dict[Field, set[int]] = {it.field: set() for it in self.collators}
        some = self._stacked(probed(source), probe.samples)
        each = max(1, sum(array[0].nbytes for array in some.values()))
        self._large = each * source.size > (memory.free() // 2 if changed and not probe.random else LARGE)
        streams = self._large and spec.options.resident is not True
        self._on_demand = fresh if probe.random else streams
        self._kept: dict[Field, list[np.ndarray]] = {it.field: [] for it in self.collators}
        self._names = {it: self._listed(it) if self._on_demand and self._large else [] for it in named}
        self._is_hashed = self._on_demand and probe.repeatable and not self._large
        self._hashes: list[str] = []  # of the samples that are read, and not kept
        even = all(len(lengths) < 2 for lengths in self._lengths.values())
        if not (self._on_demand and self._large and even and all(self._names.values())):
            self._read(each, seeded=probe.random and (fresh or not changed))
        if self._large and probe.repeatable:  # the same whether it is kept or not
            self._hash_spread(each)

    def _hash_spread(self, each: int) -> None:
        """Hash evenly spaced samples of `LARGE` bytes in all; `each` is the size of one."""
        source = self._source
        spread = np.unique(np.linspace(0, source.size - 1, np.clip(LARGE // each, *HASHED), dtype=int)).tolist()
        for numbers in batched(spread, max(1, STEP // each), strict=False):
            samples = source.drawn(numbers) if self._probe.random else source.read(numbers)
            self._hashes += [digest.of_arrays(map(np.ravel, it.values(numbers, samples))) for it in self.collators]

    def _read(self, each: int, seeded: bool) -> None:
        source, self._names = self._source, {it: [] for it in self._named}
        try:
            need(0 if self._on_demand else each * source.size, f"an array of {source.size:,} samples")
        except MemoryError as error:
            raise DataError(
                f"{source.where}: {error}, or leave out dataset.resident and dataset.augmentation"
            ) from None
        for numbers in source.stretches(STEP // each):
            samples = source.drawn(numbers) if seeded else source.read(numbers)
            for field, array in self._stacked(numbers, samples).items():
                self._kept[field] += [] if self._on_demand else [array]
                if self._is_hashed:
                    self._hashes.append(digest.of_arrays([array]))
            for field, collator in self._named.items():
                self._names[field].append(collator.stacked(numbers, samples))

    def _stacked(self, numbers: Sequence[int], samples: list[Any]) -> dict[Field, np.ndarray]:
        """Return the fields of some samples, and note their lengths and types."""
        found = {}
        for it in self.collators:
            values = it.values(numbers, samples)
            found[it.field] = array = it.stack(numbers, values)
            self._lengths[it.field] |= {*map(len, values)} if it.pads else set()
            self.likes[it.field] = [it.joined([*self.likes[it.field], array[:1]])[:1]]
        return found

    def _listed(self, field: Field) -> list[np.ndarray]:
        """Return a label or key of all samples without reading them, if the data set lists it."""
        numbers = probed(self._source)
        try:
            found = _column(self._source.samples, field)
        except Exception:  # it has no such list
            return []
        seen = self._named[field].stacked(numbers, self._probe.samples)
        return [found] if found.shape == (self._source.size,) and found[numbers].tolist() == seen.tolist() else []

    def part(self, likes: Mapping[Field, np.ndarray]) -> Part:
        """Return the fields with the shapes and types of some rows."""
        fields, shapes = [*likes], {field: like.shape[1:] for field, like in likes.items()}
        final = [it._replace(field=it.field._replace(shape=shapes[it.field])) for it in self.collators]
        reader = Reader(self._source, final, [like.dtype for like in likes.values()], self._probe)
        arrays: list[Any] = reader.columns()
        if not self._on_demand:
            arrays = [it.joined(self._kept[it.field], shapes[it.field]) for it in self.collators]
            arrays = [array.astype(like.dtype, copy=False) for array, like in zip(arrays, likes.values(), strict=True)]
        names = {field: np.array(np.concatenate(some).tolist()) for field, some in self._names.items()}
        padded = {it.field: it.padding for it in self.collators if self._lengths[it.field] - {*shapes[it.field][:1]}}
        fixed = [array for field, array in names.items() if field.path not in self._probe.varying]
        hashed = [
            np.array([self._source.size]),
            *(reader.example if self._on_demand or self._large else arrays),
            *fixed,
        ]
        if self._hashes:
            hashed.append(np.array(self._hashes))
        return Part(dict(zip(fields, arrays, strict=True)), names, padded, hashed)


def _column(samples: Any, field: Field) -> np.ndarray:
    """Return the `targets` of a torchvision data set, a column of a Hugging Face one, or these of a Subset."""
    if hasattr(samples, "indices") and hasattr(samples, "dataset"):
        return np.take(_column(samples.dataset, field), samples.indices)
    return np.asarray(samples.with_format(None)[field.name][:] if hasattr(samples, "with_format") else samples.targets)
