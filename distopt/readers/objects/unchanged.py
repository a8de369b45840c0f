"""A data set whose fields keep their types, axes and values."""

from collections.abc import Sequence
from typing import Any

import numpy as np

from distopt.datasets.dataset import Dataset, as_float32, finite
from distopt.datasets.held_out import Holdout, Split
from distopt.datasets.notes import Notes
from distopt.datasets.raw import RawSamples
from distopt.errors import DataError, listed
from distopt.readers.objects.roles import Roles
from distopt.readers.objects.scan import Part
from distopt.readers.objects.source import ObjectSpec, Source
from distopt.tasks.fields import Field, Structure

CLASSES = 1000  # that labels may reach in any case; larger ones are classes only if there are as many samples
EXACT = 2**24  # up to which float32 holds whole numbers


def collect_fields(
    spec: ObjectSpec, sources: Sequence[Source], parts: Sequence[Part], use: Roles, notes: Notes
) -> RawSamples:
    """Return samples of the kind `arrays`, or of the kind `classes` if each is one array and the index of a class."""
    name = sources[0].factory.name
    classes, labels = _classes(spec, parts, use.label)
    classifies = bool(labels) and spec.kind != "arrays" and _is_pair(parts, use)
    chosen = use.pair if classifies else use.fields
    omitted = [field for field in use.every if field not in chosen]
    samples = []
    for i, part in enumerate(parts):
        arrays = {field: _narrow(values, field, name) for field, values in part.names.items() if field in chosen}
        if use.label and labels:
            arrays[use.label] = labels[i]
        arrays |= part.arrays
        samples.append(tuple(arrays[field] for field in chosen))
    fields = tuple(map(_described, chosen, samples[0], strict=True))
    if classifies:
        samples = [(check_features(as_float32(x), name, chosen[0]), y) for x, y in samples]
    key_names, keys = _keys(spec, parts, use.key) if use.key else (None, labels)

    def assemble(split: Split) -> Dataset:
        notes.describe(_describe_samples(sources, fields, split))
        if use.label and labels:
            named = f": {listed(classes.tolist(), 8)}" if use.label.dtype == "str" else ""
            notes.describe(f"{name}: {use.label.name} is the index of one of {len(classes):,} classes{named}")
        if unused := [field.name for field in omitted if field != use.key]:
            notes.describe(f"{name}: the model does not get {listed(unused)}")
        if key_names is not None:
            notes.describe(f"dataset.key={spec.key}: {len(key_names)} different values, by which shards may differ")
        _report_padding(name, parts, fields, notes)
        _warn_of_non_finite(sources, parts, notes)

        train_keys, validation_keys = split.divide(keys) if keys else (None, None)
        shape = fields[0].shape or (1,)
        data = Dataset(spec.name, split.train, split.validation, shape, max(1, len(classes)))._replace(
            kind="classes" if classifies else "arrays",
            keys=train_keys,
            validation_keys=validation_keys,
            key_names=key_names,
            structure=Structure(fields, tuple(field.path for field in omitted), unchanged=True),
        )
        return data.encoded(classes=classes) if classifies and chosen[1].dtype == "str" else data

    strata = keys if spec.partition == "key" else labels
    return RawSamples(samples, assemble, Holdout(name, strata[0] if strata else None))


def _describe_samples(sources: Sequence[Source], fields: Sequence[Field], split: Split) -> str:
    is_collated = any(source.collate_fn for source in sources)
    content = "batches come from its collate_fn" if is_collated else listed(map(str, fields))
    last = sources[-1]
    origin = f"{last.factory.name} ({last.split})" if len(last.factory.splits) > 1 else "dataset.validation_factory"
    return f"{sources[0].factory.name}: {content}; {split.describe(f'of {origin}')}"


def _classes(spec: ObjectSpec, parts: Sequence[Part], label: Field | None) -> tuple[np.ndarray, list[Any]]:
    """Return the classes and each part's indices of them; nothing if labels are no classes. Texts count in order."""
    given, asked = [part.names[label] for part in parts] if label else [], spec.options.classes
    every = np.concatenate(given) if given else np.zeros(1)
    if every.dtype.kind == "U" and not asked:
        names = np.unique(every)
        return names, [np.searchsorted(names, each).astype(np.int32) for each in given]
    count = int(every.max()) + 1 if every.dtype.kind in "iub" and every.min() >= 0 else 0
    if asked and not 0 < count <= asked:
        found = f"the labels reach {count - 1}; raise it" if count else "no field is the index of a class; leave it out"
        raise DataError(f"dataset.classes={asked}: {found}")
    if not (asked or 1 < count <= max(CLASSES, len(every))):
        return np.arange(0), []
    return np.arange(asked or count), [each.astype(np.int32) for each in given]


def _keys(spec: ObjectSpec, parts: Sequence[Part], key: Field) -> tuple[np.ndarray, list[Any]]:
    """Return the keys of the training samples, and each part's indices of them; −1 for a key that these lack."""
    given = [part.names[key] for part in parts]
    if given[0].dtype.kind == "f" and (odd := np.flatnonzero(given[0] % 1 != 0)).size:
        raise DataError(f"dataset.key={spec.key}: is {given[0][odd[0]]:g} in sample {odd[0]}; round or fill it")
    names = np.unique(given[0])
    return names, [np.where(np.isin(each, names), np.searchsorted(names, each), -1).astype(np.int32) for each in given]


def _narrow(values: np.ndarray, field: Field, name: str) -> np.ndarray:
    """Return labels or keys in 32 bits."""
    found = values.astype({"f": np.float32, "i": np.int32}.get(values.dtype.kind, values.dtype))
    if values.dtype.kind == "i" and (odd := np.flatnonzero(found != values)).size:
        raise DataError(f"{name}: {field.name} of sample {odd[0]} is beyond 32 bits; renumber it, or return it as text")
    return found.reshape(-1, *field.shape)


def _is_pair(parts: Sequence[Part], use: Roles) -> bool:
    """Return whether the samples can be held as those of any classification: float32, and a fixed class."""
    if not use.pair or use.label in parts[0].arrays:
        return False
    whole = [x for part in parts if isinstance(x := part.arrays[use.pair[0]], np.ndarray) and x.dtype.kind in "iu"]
    return all(int(x.min()) >= -EXACT and int(x.max()) <= EXACT for x in whole)


def check_features(x: Any, name: str, field: Field) -> Any:
    """Return features; raises DataError if they are in memory and not finite."""
    return finite(x, name, f"{field.name}: a value") if isinstance(x, np.ndarray) else x


def _described(field: Field, array: Any) -> Field:
    """Return a field with the shape and type that all samples need; the first may be short, empty or whole."""
    dtype = "float32" if array.dtype.kind == "f" else "int64" if field.dtype in ("str", "float32") else field.dtype
    return field._replace(dtype=dtype, shape=array.shape[1:])


def _report_padding(name: str, parts: Sequence[Part], fields: Sequence[Field], notes: Notes) -> None:
    """Say how sequences were padded: in a warning, if the model has no mask that tells it."""
    padded = {field.name: value for part in parts for field, value in part.padded.items()}
    words = [f"{it.name} to {it.shape[0]} with {padded[it.name]}" for it in fields if it.name in padded]
    line = f"{name}: sequences are padded at their ends: {listed(words)}"
    has_mask = all(padded.values()) or any("mask" in it.name or "len" in it.name for it in fields)
    if words and has_mask:
        notes.describe(line)
    elif words:
        notes.warn(f"{line}. No field is a mask; unless the model ignores these values, pad the samples yourself")


def _warn_of_non_finite(sources: Sequence[Source], parts: Sequence[Part], notes: Notes) -> None:
    for source, part in zip(sources, parts, strict=True):
        for field, array in (part.names | part.arrays).items():
            try:
                if isinstance(array, np.ndarray) and array.dtype.kind == "f":
                    finite(array, source.where, f"{field.name}: a value")
            except DataError as error:
                notes.warn(f"{error}, unless the loss masks them")
