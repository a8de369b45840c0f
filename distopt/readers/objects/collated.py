"""A DataLoader with a `collate_fn` of its own. Its batches may hold anything, so distopt's hold only sample numbers.

A module that runs eagerly reads and collates the samples in each step, under that step's seed.
"""

import json
from collections.abc import Iterator, Sequence
from typing import Any

import numpy as np

from distopt.datasets.dataset import Dataset
from distopt.datasets.examples import UNKNOWN, draw_rows
from distopt.datasets.held_out import Split
from distopt.datasets.notes import Notes
from distopt.datasets.raw import RawSamples
from distopt.errors import DataError
from distopt.readers.objects import unchanged
from distopt.readers.objects.collation import Collator, fields_of, find_leaves
from distopt.readers.objects.on_demand import probed
from distopt.readers.objects.roles import UNCHANGED, Roles, find_key
from distopt.readers.objects.scan import Part
from distopt.readers.objects.source import ObjectSpec, Source
from distopt.system.files import digest
from distopt.tasks.fields import Field

SCANNED = 256  # samples whose target is read, if it is no whole number
NUMBER = Field("sample", (0,), "int64", ())  # among the samples of all sources, in their order


class Collate:
    """Makes the user's batch of some samples."""

    def __init__(self, sources: Sequence[Source], classes: np.ndarray | None, *, fresh: bool) -> None:
        self.classes = classes  # of the first source's samples, for `choose_example`
        self._sources, self._fresh = sources, fresh
        self._signature = _hash_probed(sources)
        self._verified = True

    def __setstate__(self, state: dict[str, Any]) -> None:
        vars(self).update(state, _verified=False)

    @property
    def code(self) -> list[Any]:
        """The user's objects that a call runs."""
        return [part for source in self._sources for part in (source.samples, source.collate_fn)]

    def __call__(self, numbers: Sequence[int]) -> Any:
        """Return a batch. Training samples are drawn anew, and each validation sample has one fixed draw."""
        self._verify()
        train, validation = self._sources[0], self._sources[-1]
        if max(numbers) >= train.size:
            samples = validation.drawn([number - train.size for number in numbers])
            return (validation.collate_fn or train.collate_fn)(samples)
        samples = train.read(numbers) if self._fresh else train.drawn(numbers)
        return (train.collate_fn or validation.collate_fn)(samples)

    def _verify(self) -> None:
        """Raise DataError unless the factory gives this process the samples that it gave the driver."""
        if self._verified:
            return
        same_sizes = all(source.length() == source.size for source in self._sources)
        if not same_sizes or _hash_probed(self._sources) != self._signature:
            raise DataError(
                f"{self._sources[0].where}: gives a worker other samples than the driver; make and split the data "
                "inside the function, with a fixed seed, and give every node the same files"
            )
        self._verified = True


def read(spec: ObjectSpec, sources: Sequence[Source], notes: Notes) -> RawSamples:
    """Return data of the kind `arrays` whose only field is the number of a sample; raises DataError."""
    where = sources[0].where
    if (kind := spec.kind) not in UNCHANGED:
        raise DataError(
            f"{where}: has a collate_fn, and dataset.kind={kind} changes its samples; set dataset.kind=auto"
        )
    fields = fields_of(sources[0].drawn([0])[0])
    label, key = _find_label(fields), find_key(spec.key, fields, where)
    parts, hashes, first = [], [], 0
    for source in sources:
        names, own_hashes = _scan(source, [field for field in dict.fromkeys((label, key)) if field])
        hashes += own_hashes
        parts.append(Part({NUMBER: np.arange(first, first + source.size, dtype=np.int32)}, names, {}, []))
        first += source.size
    raw = unchanged.collect_fields(spec, sources, parts, Roles([NUMBER], [], label, key, [NUMBER]), notes)
    columns = [array for part in parts for array in part.names.values()]
    content = digest.of_arrays([np.array(hashes), *columns])
    classes = _number_classes(sources[0], fields, parts[0].names.get(label) if label else None)
    collate = Collate(sources, classes, fresh=spec.options.augmentation == "fresh")

    def assemble(split: Split) -> Dataset:
        data = raw.assemble(split)._replace(content=content, collate=collate)
        return data.encoded(fields=json.dumps(data.structure))

    return raw._replace(assemble=assemble)


def _find_label(fields: Sequence[Field]) -> Field | None:
    """Return a single whole number that is named as a label, or else ends a tuple."""
    return next((field for field in _list_targets(fields) if "int" in field.dtype), None)


def _list_targets(fields: Sequence[Field]) -> list[Field]:
    last = [fields[-1]] if len(fields) > 1 and isinstance(fields[-1].path[0], int) else []
    candidates = [field for field in fields if field.is_target] or last
    return [field for field in candidates if not field.shape and field.dtype != "object"]


def _number_classes(source: Source, fields: Sequence[Field], labels: np.ndarray | None) -> np.ndarray | None:
    """Return a number for each sample's class. Without `labels`, a target of another type is read from some samples."""
    if labels is not None:
        return np.unique(labels, return_inverse=True)[1]
    if not (targets := _list_targets(fields)):
        return None
    rows = draw_rows(source.size, SCANNED)
    try:
        values = Collator(source.where, targets[0], is_name=True).stacked(rows, source.drawn(rows))
    except DataError:  # the collate_fn may take what no array holds
        return None
    classes = np.full(source.size, UNKNOWN)
    classes[rows] = np.unique(values, return_inverse=True)[1]
    return classes


def _scan(source: Source, fields: Sequence[Field]) -> tuple[dict[Field, np.ndarray], list[str]]:
    """Return the label and the key of all samples, and hashes of all that they hold."""
    collators = [Collator(source.where, field._replace(shape=()), is_name=True) for field in fields]
    columns: dict[Field, list[np.ndarray]] = {field: [] for field in fields}
    hashes = []
    for numbers in source.stretches():
        samples = source.drawn(numbers)
        hashes.append(digest.of_arrays(_list_arrays(samples, floats=True)))
        for field, collator in zip(fields, collators, strict=True):
            columns[field].append(collator.stacked(numbers, samples))
    return {field: np.concatenate(parts) for field, parts in columns.items()}, hashes


def _hash_probed(sources: Sequence[Source]) -> str:
    """Return a hash of some samples of each source, without the floats, which another processor may round otherwise."""
    arrays = [np.array([source.size for source in sources])]
    for source in sources:
        arrays += _list_arrays(source.drawn(probed(source)), floats=False)
    return digest.of_arrays(arrays)


def _list_arrays(samples: Sequence[Any], *, floats: bool) -> Iterator[np.ndarray]:
    """Yield the shape and the values of each array in some samples."""
    for sample in samples:
        for array in find_leaves(sample):
            yield np.array(array.shape)
            if floats or array.dtype.kind != "f":
                yield array.ravel()
