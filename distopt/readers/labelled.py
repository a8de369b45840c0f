"""Features with labels, from any source of the user's, and the keys by which their shards may differ."""

from collections.abc import Sequence
from typing import Any

import numpy as np

from distopt.datasets.dataset import Dataset, length
from distopt.datasets.held_out import Holdout, Split
from distopt.datasets.notes import Notes
from distopt.datasets.raw import RawSamples
from distopt.datasets.spec import DataSpec
from distopt.errors import DataError
from distopt.readers.labels import TARGETS, RawLabels, has_fractions, require_clear_task


def label_samples(
    features: Sequence[Any],
    labels: RawLabels,
    spec: DataSpec[Any],
    notes: Notes,
    *,
    keys: Sequence[np.ndarray | None] = (None,),
    shape: tuple[int, ...] | None = None,
    validation_origin: str = "of dataset.validation_file",
) -> RawSamples:
    """Return raw samples (x, y); raises DataError.

    Args:
        features: of the training part, and of the validation part if the source has one.
        labels: of the same parts.
        spec: its `kind` says what the labels are.
        notes: gets their description, once the samples are split.
        keys: `dataset.key` of each part that has it.
        shape: of one sample, if the features are no single array.
        validation_origin: see `Split.describe`.
    """
    origin = labels.origin
    for x, y in zip(features, labels.parts, strict=True):
        if not len(y):
            raise DataError(f"{origin}: holds no samples")
        if length((x,)) != len(y):
            raise DataError(f"{origin}: {length((x,))} samples, but {len(y)} labels")
        if shape is None and x.shape[1:] != features[0].shape[1:]:
            raise DataError(f"{origin}: training samples of shape {features[0].shape[1:]}, validation of {x.shape[1:]}")
    clients = number_keys(keys[0], len(labels.parts[0]), spec, origin)
    if not spec.is_kind_given:
        require_clear_task(labels)
    targets = TARGETS[spec.kind](labels)
    strata = clients if clients is not None and spec.partition == "key" else targets.strata

    def assemble(split: Split) -> Dataset:
        data = Dataset(spec.name, split.train, split.validation, shape or split.train[0].shape[1:], classes=1)
        data, description = targets.encode(data, notes)
        notes.describe(f"{labels.setting}: {description}; {split.describe(validation_origin)}")
        return attach_keys(data, keys, split, spec, notes)

    return RawSamples(list(zip(features, targets.parts, strict=True)), assemble, Holdout(origin, strata))


def number_keys(keys: np.ndarray | None, size: int, spec: DataSpec[Any], origin: str) -> np.ndarray | None:
    """Return 0, 1, … for the keys of `size` samples, in sorted order; raises DataError."""
    if keys is None:
        return None
    setting = f"dataset.key={spec.key}"
    if keys.shape != (size,):
        raise DataError(f"{setting}: has the shape {keys.shape}, for {size} samples in {origin}")
    if has_fractions(keys):
        raise DataError(f"{setting}: a value is missing or no whole number in {origin}; fill or round it")
    if keys.dtype.kind not in "fiubU":
        raise DataError(f"{setting}: is {keys.dtype} in {origin}; choose whole numbers or text")
    return np.unique(keys, return_inverse=True)[1]


def attach_keys(data: Dataset, keys: Sequence[Any], split: Split, spec: DataSpec[Any], notes: Notes) -> Dataset:
    """Return data with the numbers of their keys; a validation sample whose key training lacks has -1."""
    if keys[0] is None:
        return data
    names = np.unique(keys[0])
    notes.describe(f"dataset.key={spec.key}: {len(names)} different values, by which shards may differ")
    train, validation = split.divide(keys)
    numbers = np.searchsorted(names, train).astype(np.int32)
    if validation is not None:
        known = dict(zip(train.tolist(), numbers.tolist(), strict=True))
        validation = np.array([known.get(key, -1) for key in validation.tolist()], np.int32)
    return data._replace(keys=numbers, key_names=names, validation_keys=validation)
