"""Which samples are held out. That depends on the data alone, so runs with any seed validate on the same samples."""

from collections.abc import Sequence
from typing import Any, NamedTuple

import numpy as np

from distopt.datasets.dataset import Dataset, Samples, length, take
from distopt.errors import DataError
from distopt.schema.run import HELD_OUT


class Holdout(NamedTuple):
    """How to choose validation samples if a source has none of its own."""

    origin: str = ""  # of the samples, for messages
    strata: np.ndarray | None = None  # the class or user of each sample; each has the same share held out
    from_end: bool = False  # the last samples, as blocks from within a text would flatter every model
    error: str = ""  # the message if a part would be empty, in place of the usual one

    def choose_rows(self, size: int, fraction: float) -> tuple[Any, Any]:
        """Return the rows to train on and those to validate on, as indices or slices."""
        if self.strata is None:
            end = size - int(size * fraction)
            return (slice(0, end), slice(end, size)) if self.from_end else scattered(size, fraction)
        kept, held_out = stratified(self.strata, fraction)
        if not self.from_end:
            return kept, held_out
        order = np.argsort(self.strata, kind="stable")
        strata = self.strata[order]
        position_in_stratum = np.arange(size) - np.searchsorted(strata, strata)
        is_kept = position_in_stratum < np.bincount(self.strata[kept])[strata]
        return np.sort(order[is_kept]), np.sort(order[~is_kept])


class Split(NamedTuple):
    """Training and validation samples."""

    train: Samples
    validation: Samples
    rows: tuple[Any, Any] | None = None  # of both in the source's only part; None if it has two
    fraction: float = 0

    def divide(self, parts: Sequence[Any]) -> Sequence[Any]:
        """Split other arrays as the samples were split, given one for each part of the source."""
        return parts if self.rows is None else [take(parts[0], rows) for rows in self.rows]

    def describe(self, origin: str = "of dataset.validation_file") -> str:
        """Return both sizes in words; `origin`: of the validation samples, unless they were held out."""
        if self.rows is not None:
            origin = f"held out by dataset.validation_fraction={self.fraction:g}, the same for every seed"
        return f"{length(self.train):,} samples to train on, {length(self.validation):,} to validate on, {origin}"


def hold_out(parts: Sequence[Samples], holdout: Holdout, fraction: float) -> Split:
    """Return the two parts of a source, or split its only one; raises DataError if that leaves a part empty."""
    if len(parts) > 1:
        return Split(parts[0], parts[1])
    size = length(parts[0])
    rows = holdout.choose_rows(size, fraction)
    train, validation = take(parts[0], rows[0]), take(parts[0], rows[1])
    if not length(train) or not length(validation):
        cause = f"leaves no sample in one of the parts, {holdout.origin} holds {size}"
        raise DataError(holdout.error or f"dataset.validation_fraction={fraction:g}: {cause}")
    return Split(train, validation, rows, fraction)


def stratified(labels: np.ndarray, fraction: float) -> tuple[np.ndarray, np.ndarray]:
    """Return the indices of a training part and of a validation part of at most floor(fraction * N) samples.

    The samples are shuffled and sorted by label, and evenly spaced positions are held out, so that the share of every
    class is `fraction` to within one sample; no class is held out whole.
    """
    order = np.random.default_rng(0).permutation(len(labels))
    order = order[np.argsort(labels[order], kind="stable")]
    held_out = np.diff(np.floor(np.arange(len(labels) + 1) * fraction)) > 0
    kept = np.bincount(labels[order[~held_out]], minlength=int(labels.max(initial=0)) + 1)
    classes, first = np.unique(labels[order], return_index=True)
    is_lost = kept[classes] == 0
    held_out[first[is_lost]] = False
    return np.sort(order[~held_out]), np.sort(order[held_out])


def scattered(size: int, fraction: float) -> tuple[np.ndarray, np.ndarray]:
    """Return the indices of a training part and of a validation part of floor(fraction * size) samples, at random."""
    order = np.random.default_rng(0).permutation(size)
    held_out = int(size * fraction)
    return np.sort(order[held_out:]), np.sort(order[:held_out])


def divided(data: Dataset, part: str | None) -> Dataset:
    """Return the data set with one part of its held-out samples; with all of them if `part` is None.

    Settings are chosen on one part, and reported on the other. Each has about half of every class, or of every user's
    text; one long text is cut in the middle, and other data are divided at random. An empty part stays as it is.
    So does a source's own validation or test split, if it has both.

    Raises:
        DataError: one sample cannot be divided.
    """
    size = length(data.validation)
    if part is None or not size or data.own_split:
        return data
    if data.kind == "classes":
        first, second = stratified(data.validation[1][:], 0.5)
    elif data.kind == "tokens" and data.validation_keys is not None and len({*data.validation_keys}) <= size / 2:
        first, second = stratified(data.validation_keys + 1, 0.5)
    elif data.kind == "tokens" and data.encoding.chat_template is None:
        first, second = np.split(np.arange(size), [size - size // 2])
    else:
        first, second = scattered(size, 0.5)
    if not len(second):
        raise DataError(f"held_out={part}: {data.name} holds out {size} sample, too few for two parts")
    rows, keys = (first, second)[HELD_OUT.index(part)], data.validation_keys
    return data._replace(validation=take(data.validation, rows), validation_keys=None if keys is None else keys[rows])
