"""What labels become under each `dataset.kind`. All of these raise DataError for labels that do not suit it."""

import re
from collections import Counter
from collections.abc import Callable, Iterator, Sequence
from typing import Any, NamedTuple, Protocol

import numpy as np

from distopt.datasets.cells import no_number
from distopt.datasets.dataset import Dataset
from distopt.datasets.notes import Notes
from distopt.datasets.transforms.targets import scale_targets
from distopt.errors import DataError, listed

NAMED = 8  # classes that are told by name
FEW, SMALL = 20, 10  # more classes than the first, with fewer samples each than the second, are a doubtful label
CLASS_NAME = re.compile(r"(?i:label|class|categ|type|code|cluster|digit|(\b|_)id$)|[a-z]I[dD]$")
WORDS_OF_NUMBERS = ("0", "1", "0.0", "1.0", "False", "True")  # that columns of 0 and 1 become beside one of words


class RawLabels(NamedTuple):
    """Labels as their source has them."""

    parts: Sequence[np.ndarray]  # of the training samples, and perhaps of the validation samples
    origin: str  # their file or function, for messages
    setting: str  # that names them, with its value
    columns: Sequence[str] = ()  # their names, if they have any
    are_declared: bool = False  # a schema or a setting says that exactly these values are the classes


class Targets(Protocol):
    """Checked labels. They are numbered over all parts, before the split."""

    parts: list[np.ndarray]
    strata: np.ndarray | None  # of the first part; see `Holdout`

    def encode(self, data: Dataset, notes: Notes) -> tuple[Dataset, str]:
        """Return the split data with their targets and their encoding, and a description of the targets."""


class _Classes(Targets):
    """One class per sample. Integers, strings and truth values become 0 .. classes - 1 in sorted order."""

    def __init__(self, labels: RawLabels) -> None:
        parts, origin, setting = labels[:3]
        if len({y.dtype.kind == "U" for y in parts}) > 1:  # one part has only the classes that look like numbers
            parts = [y.astype(str) for y in parts]
        values = np.concatenate(parts)
        if has_fractions(values):
            raise DataError(
                f"{origin}: a label is missing or no whole number; classes are integers or strings, other numbers need "
                f"dataset.kind=numbers ({setting})"
            )
        names, codes = np.unique(values, return_inverse=True)
        if len(names) < 2:
            raise DataError(f"{origin}: all labels are {names[0]}; at least two classes are needed")
        if len(names) > SMALL and 2 * len(names) > len(values):
            raise DataError(
                f"{setting}: {len(names)} different values in {len(values)} samples of {origin}; "
                "choose another label, as a class needs several samples, or dataset.kind=numbers"
            )
        self._labels, self._names = labels, names
        self.parts = np.split(codes.astype(np.int32), np.cumsum([len(y) for y in parts])[:-1])
        self.strata = self.parts[0]
        if len(unseen := names[np.setdiff1d(self.parts[-1], self.parts[0])]):
            raise DataError(
                f"{setting}: {_word(unseen[0])} is a class of the validation part alone, which training never sees; "
                "move some of its samples, or leave it out"
            )

    def encode(self, data: Dataset, notes: Notes) -> tuple[Dataset, str]:
        names = self._names
        validation_counts = np.bincount(data.validation[1], minlength=len(names))
        counts = np.bincount(data.train[1], minlength=len(names)) + validation_counts
        notes.warn(*self._find_doubts(counts, validation_counts), about=self._labels.setting)
        data = data._replace(classes=len(names), keys=data.train[1], relative=names.tolist() != [*range(len(names))])
        are_integers = names.dtype.kind == "f" and np.abs(names).max() < 2**63
        data = data.encoded(classes=names.astype(np.int64) if are_integers else names)
        return data, f"{len(names)} classes: {_counted(names, counts)}"

    def _find_doubts(self, counts: np.ndarray, validation_counts: np.ndarray) -> Iterator[str]:
        names = self._names
        if len(names) > FEW and counts.sum() < SMALL * len(names) and not self._labels.are_declared:
            yield (
                f"{len(names)} classes in {counts.sum():,} samples; is it a number to predict, or an identifier? "
                "For regression set dataset.kind=numbers"
            )
        if not validation_counts.all():
            yield f"no sample to validate on for {listed(map(_word, names[validation_counts == 0]), NAMED)}"
        if names.dtype.kind == "U" and not self._labels.are_declared:
            spellings = Counter(" ".join(name.split()).casefold() for name in names.tolist())
            if alike := [name for name in names.tolist() if spellings[" ".join(name.split()).casefold()] > 1]:
                yield f"{listed(map(repr, alike), NAMED)} differ only in case or spaces, and are classes of their own"


class _Numbers(Targets):
    """One number per sample, standardized over the training part."""

    def __init__(self, labels: RawLabels) -> None:
        for y in labels.parts:
            if y.dtype.kind not in "fiu":
                raise DataError(
                    f"{labels.setting}: is text such as {no_number(y)!r}, and dataset.kind=numbers needs numbers; "
                    "choose another label, or say with dataset.decimal how they are written"
                )
            if not np.isfinite(y.astype(np.float64)).all():
                raise DataError(f"{labels.setting}: is missing or infinite in some samples; remove or fill them")
        self._setting = labels.setting
        self.parts = [y.astype(np.float64) for y in labels.parts]
        self.strata = None

    def encode(self, data: Dataset, notes: Notes) -> tuple[Dataset, str]:
        y = data.train[1]
        mean, std = y.mean(), y.std()
        if y.min() == y.max():
            raise DataError(f"{self._setting}: all values are {mean:g}; there is nothing to predict")
        data = scale_targets(data._replace(kind="numbers", relative=True), mean, std)
        return data, f"numbers of mean {mean:.6g} and standard deviation {std:.6g}, standardized"


class _MultiLabels(Targets):
    """Columns of 0 and 1. The combination of a sample's labels serves as its class for the split and for shards."""

    def __init__(self, labels: RawLabels) -> None:
        parts, self._setting, columns = labels.parts, labels.setting, labels.columns
        self.parts = []
        for y in parts:
            y = y[:, None] if y.ndim == 1 else y
            is_text = y.dtype.kind not in "fiub"  # one column of words makes words of all
            is_invalid = ~np.isin(y, WORDS_OF_NUMBERS if is_text else (0, 1))
            is_invalid |= is_text and not is_invalid.any()
            if is_invalid.any():
                column = f"column {columns[int(is_invalid.any(axis=0).argmax())]} " if len(columns) > 1 else ""
                cause = f"{column}has {_word(y[is_invalid][0])}"
                remedy = "; for one column of names set dataset.kind=classes" if y.shape[1] == 1 else ""
                raise DataError(f"{self._setting}: {cause}, and dataset.kind=labels needs columns of 0 and 1{remedy}")
            self.parts.append(y.astype(np.int8))
        widths = {y.shape[1] for y in self.parts}
        if len(widths) > 1 or not all(widths):
            raise DataError(f"{self._setting}: {' and '.join(map(str, sorted(widths)))} labels per sample")
        self._names = np.array(columns or range(widths.pop()), object)
        self.strata = _number_combinations(self.parts[0]) if len(parts) == 1 else None

    def encode(self, data: Dataset, notes: Notes) -> tuple[Dataset, str]:
        names, train, validation = self._names, data.train[1], data.validation[1]
        if not np.ptp(train, axis=0).any():
            raise DataError(f"{self._setting}: the same in all samples to train on; there is nothing to predict")
        for y, use in ((train, "train on"), (validation, "validate on")):
            if len(constant := names[np.ptp(y, axis=0) == 0]):
                notes.warn(f"{self._setting}: the same in all samples to {use}: {listed(map(_word, constant), NAMED)}")
        counts = train.sum(axis=0, dtype=int) + validation.sum(axis=0, dtype=int)
        description = f"{len(names)} label{'s' * (len(names) > 1)}: {_counted(names, counts)}"
        data = data._replace(kind="labels", classes=len(names), keys=_number_combinations(train))
        return data.encoded(classes=names.tolist()), description


TARGETS: dict[str, Callable[[RawLabels], Targets]] = {"classes": _Classes, "numbers": _Numbers, "labels": _MultiLabels}


def require_clear_task(labels: RawLabels) -> None:
    """Raise DataError if labels that are classes by default are whole numbers that look like a quantity."""
    if labels.are_declared or any(y.dtype.kind not in "fiu" or has_fractions(y) for y in labels.parts):
        return
    names, counts = np.unique(np.concatenate(labels.parts), return_counts=True)
    if 2 * len(names) <= counts.sum() and _look_like_quantity(names, counts, next(iter(labels.columns), None)):
        raise DataError(
            f"{labels.setting}: has {len(names):,} whole numbers from {_word(names[0])} to {_word(names[-1])}; for a "
            "count or a measurement set dataset.kind=numbers, and for classes set dataset.kind=classes"
        )


def has_fractions(values: np.ndarray) -> bool:
    """Return whether some values are floats that are not whole, or not finite."""
    return values.dtype.kind == "f" and not (np.isfinite(values).all() and np.array_equal(values, np.floor(values)))


def _number_combinations(y: np.ndarray) -> np.ndarray:
    """Return a number for each combination of labels; those that occur once share a number."""
    _, codes, counts = np.unique(y, axis=0, return_inverse=True, return_counts=True)
    codes = codes.reshape(-1)
    return np.where(counts[codes] > 1, codes, len(counts))


def _counted(names: np.ndarray, counts: np.ndarray) -> str:
    """Return the first classes in words, each with its number of samples."""
    words = [f"{_word(name)} ({count:,})" for name, count in zip(names[:NAMED], counts, strict=False)]
    more = len(names) - NAMED
    rest = f" and {more} more ({counts[NAMED:].min():,} to {counts[NAMED:].max():,} each)" if more > 0 else ""
    return ", ".join(words) + rest


def _word(name: Any) -> str:
    return f"{name:g}" if isinstance(name, float) and abs(name) < 1e6 else str(name)


def _look_like_quantity(names: np.ndarray, counts: np.ndarray, column: Any) -> bool:
    """Return whether many whole numbers look like a quantity.

    Codes of classes count from 0 or 1 and have no thin tail, or else are scattered and equally frequent.
    """
    balanced = counts.max() < 1.5 * counts.min()
    is_scattered = len(np.unique(np.diff(names))) > 1
    if len(names) <= SMALL or (balanced and is_scattered):
        return False
    coded = names[0] in (0, 1) and names[-1] - names[0] == len(names) - 1
    tail = SMALL * counts[-3:].mean() < counts.max()
    if column is None or CLASS_NAME.search(str(column)):
        return len(names) > FEW and not coded and (tail or len(names) > 5 * FEW)
    return bool(not coded or tail or (len(names) > FEW and not balanced and column not in ("target", "y")))
