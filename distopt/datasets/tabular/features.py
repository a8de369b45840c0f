"""From a table's columns to features: missing numbers are imputed, and categories one-hot encoded.

Cells first become raw values, float64 with NaN where one is missing and a code for a category. What is learnt of them,
means and categories, is learnt of the training part alone.
"""

from collections.abc import Collection, Mapping, Sequence
from typing import TYPE_CHECKING, Any, NamedTuple

import numpy as np

from distopt.datasets.cells import distinct, folded, numbers, places
from distopt.datasets.encoding import Encoding
from distopt.datasets.mapped import Lazy, Rowed, chunks
from distopt.datasets.tabular.roles import CATEGORIES, NAMED_LEVELS, NUMBERS
from distopt.errors import DataError, listed

if TYPE_CHECKING:
    import pandas as pd

Levels = Mapping[str, Sequence[str]]  # of each column of categories, in the order of their codes
WORDS = 1000  # most stray words that are noted


class Coder:
    """Turns the pieces of one table into raw values, and notes what it meets.

    Attributes:
        notes: plain JSON. `levels`: see `Levels`; `strays`: by column of numbers, how many words it has, and the first;
            `words`: those words.
    """

    def __init__(self, features: Mapping[str, str], gaps: frozenset[str], strays: Collection[str] = ()) -> None:
        """Take the type of each column, what stands for a missing value, and the words that training imputed."""
        self._features, self._gaps, self._strays = features, gaps, {*strays}
        levels: Levels = {name: [] for name, it in features.items() if it != NUMBERS}
        self.notes: dict[str, Any] = {"levels": levels, "strays": {}, "words": []}

    def raw(self, columns: Sequence["pd.Series"], decimal: str, file: str) -> np.ndarray:
        """Return the raw values of the features' columns, shape (N, d); raises DataError."""
        pairs = zip(self._features.items(), columns, strict=True)
        found = [
            self._numbers(n, c, decimal, file) if it == NUMBERS else self._codes(n, c, file) for (n, it), c in pairs
        ]
        return np.stack(found, axis=1)

    def _numbers(self, name: str, column: "pd.Series", decimal: str, file: str) -> np.ndarray:
        values, words = numbers(column, decimal, self._gaps)
        if words.any():
            word = str(column.iloc[int(words.argmax())])[:40]
            met = {folded(each)[:40] for each in column[words].unique()}
            self.notes["words"][:] = sorted(met.union(self.notes["words"]))[:WORDS]
            if words.sum() > np.isfinite(values).sum() and not met <= self._strays:
                raise DataError(f"{file}: column {name} has text such as {word!r}, and is numbers in training; fix it")
            count, first = self.notes["strays"].get(name, (0, word))
            self.notes["strays"][name] = count + int(words.sum()), first
        return values

    def _codes(self, name: str, column: "pd.Series", file: str) -> np.ndarray:
        rows, texts = distinct(column)
        known = {level: code for code, level in enumerate(self.notes["levels"][name])}
        words = [*map(folded, texts)]
        codes = [np.nan if word in self._gaps else known.setdefault(word, len(known)) for word in words]
        if len(known) > 10 * NAMED_LEVELS:
            raise DataError(f"{file}: column {name} has over {len(known) - 1:,} categories; choose dataset.features")
        self.notes["levels"][name] = [*known]
        return np.array(codes, np.float64)[rows]


class Fitted(NamedTuple):
    """What the training part says of the columns."""

    columns: Sequence[str]
    fill: np.ndarray  # the mean of each column of numbers; NaN for one of categories
    categories: Sequence[str]  # that have a feature, in order
    owners: Sequence[int]  # the column of each
    baselines: Sequence[str] | None  # by column, the one of two categories that has no feature, or ""; None: unknown

    @classmethod
    def of(cls, encoding: Encoding) -> "Fitted | None":
        """Return what an encoding has of it; None if its columns were taken as they are."""
        if encoding.columns is None or encoding.fill is None or encoding.categories is None or encoding.owners is None:
            return None
        baselines = None if encoding.baselines is None else encoding.baselines.tolist()
        return cls(
            encoding.columns.tolist(), encoding.fill, encoding.categories.tolist(), encoding.owners.tolist(), baselines
        )

    @property
    def parts(self) -> dict[str, Any]:
        """Its parts of an encoding."""
        found = self._asdict() | {
            "categories": np.array(self.categories, str),
            "owners": np.array(self.owners, np.int32),
        }
        return {name: part for name, part in found.items() if part is not None}

    @property
    def types(self) -> dict[str, str]:
        """NUMBERS or CATEGORIES, by column."""
        return {
            name: CATEGORIES if np.isnan(fill) else NUMBERS for name, fill in zip(self.columns, self.fill, strict=True)
        }

    @property
    def levels(self) -> dict[int, list[str]]:
        """The categories that have a feature, by the place of their column."""
        found: dict[int, list[str]] = {int(j): [] for j in np.flatnonzero(np.isnan(self.fill))}
        for category, j in zip(self.categories, self.owners, strict=True):
            found[j].append(category)
        return found

    def codes(self, j: int, categories: Sequence[str], levels: Levels) -> np.ndarray:
        """Return the code that `levels` give to each category of a column and last to its baseline; -1: none."""
        names = [*categories, self.baselines[j] if self.baselines else ""]
        own, found = levels[self.columns[j]], np.full(len(names), -1)
        for code, place in enumerate(places(own, names)):
            if place >= 0 and (found[place] < 0 or own[code] == names[place]):
                found[place] = code
        return found

    @property
    def features(self) -> list[str]:
        """The names of the features."""
        named = {
            column: [] if np.isnan(fill) else [column] for column, fill in zip(self.columns, self.fill, strict=True)
        }
        for category, owner in zip(self.categories, self.owners, strict=True):
            named[self.columns[owner]].append(f"{self.columns[owner]}={category}")
        return [name for each in named.values() for name in each]


def fit(raw: Rowed, columns: Sequence[str], levels: Levels) -> tuple[Fitted, np.ndarray]:
    """Return what is learnt of the raw values of the training part, and how many of each column are missing.

    A column with two categories and no gap is one feature, as truth values are.
    """
    totals, missing = np.zeros(len(columns)), np.zeros(len(columns), np.int64)
    seen: dict[int, set[float]] = {j: set() for j, name in enumerate(columns) if name in levels}
    for _, rows in chunks(raw):
        totals, missing = totals + np.nansum(rows, axis=0), missing + np.isnan(rows).sum(axis=0)
        for j, codes in seen.items():
            codes.update(np.unique(rows[~np.isnan(rows[:, j]), j]).tolist())
    fill, categories, owners = totals / np.maximum(1, len(raw) - missing), list[str](), list[int]()
    baselines = [""] * len(columns)
    for j, codes in seen.items():
        own, fill[j] = sorted(levels[columns[j]][int(code)] for code in codes), np.nan
        if len(own) == 2 and not missing[j]:
            baselines[j] = own.pop(0)
        categories += own
        owners += [j] * len(own)
    return Fitted(columns, fill, categories, owners, baselines), missing


def find_indicators(raw: Rowed, fitted: Fitted) -> np.ndarray:
    """Return for each feature whether it is an indicator: a category's, or a column with no numbers but 0 and 1."""
    is_binary = np.ones(len(fitted.columns), bool)
    for _, rows in chunks(raw):
        is_binary &= ((rows == 0) | (rows == 1) | np.isnan(rows)).all(axis=0)
    is_categorical = np.isnan(fitted.fill)
    categories = np.bincount(np.array(fitted.owners, int), minlength=len(fitted.columns))
    return np.repeat(is_binary | is_categorical, np.where(is_categorical, categories, 1))


def unseen(raw: Rowed, fitted: Fitted, levels: Levels, share: float = 0) -> list[str]:
    """Return in words the columns in which more than a share of the rows have a category that was not fitted."""
    known, found = fitted.levels, []
    counts = {j: np.zeros(len(levels[fitted.columns[j]]) + 1, int) for j in known}  # the last counts missing values
    for _, rows in chunks(raw) if known else ():
        for j, count in counts.items():
            count += np.bincount(np.nan_to_num(rows[:, j], nan=len(count) - 1).astype(int), minlength=len(count))
    for j, count in counts.items():
        name, baseline = fitted.columns[j], fitted.baselines[j] if fitted.baselines else ""
        codes, own = fitted.codes(j, known[j], levels), [*levels[name], "no value"]
        count[codes[codes >= 0]] = 0
        count[-1] *= bool(baseline)
        if fitted.baselines is None and len(known[j]) == 1 and np.count_nonzero(count) == 1:
            continue  # presumably the baseline
        if count.sum() > share * len(raw):
            found.append(
                f"column {name} has {listed([own[i] for i in np.flatnonzero(count)], 3)} in {count.sum():,} of "
                f"{len(raw):,} rows, where training had {listed(filter(None, [baseline, *known[j]]), 3)}; they are "
                f"encoded as {baseline or 'all zeros'}"
            )
    return found


def imputed(notes: Mapping[str, Any]) -> list[str]:
    """Return in words the columns of numbers in which a `Coder` has met words."""
    return [
        f"column {name} has {count:,} values that are no numbers, such as {word!r}; they are imputed"
        for name, (count, word) in notes["strays"].items()
    ]


class Expanded(Lazy):
    """The features of raw values, float64. A category that is missing, or that training has not seen, is all zeros."""

    def __init__(self, raw: Rowed, fitted: Fitted, levels: Levels) -> None:
        """Take raw values whose codes are those of `levels`."""
        sources, codes = [j for j, fill in enumerate(fitted.fill) if not np.isnan(fill)], dict[int, int]()
        for j, categories in fitted.levels.items():
            codes.update(enumerate(fitted.codes(j, categories, levels)[:-1], len(sources)))
            sources += [j] * len(categories)
        order = np.argsort(sources, kind="stable")
        self._raw, self._sources = raw, np.array(sources, int)[order]
        self._codes = np.array([codes.get(i, np.nan) for i in order], np.float64)
        self._fill = fitted.fill[self._sources]
        self.shape, self.dtype = (len(raw), len(sources)), np.dtype(np.float64)

    def __getitem__(self, rows: Any) -> np.ndarray:
        values = np.take(self._raw[rows], self._sources, axis=-1)
        return np.where(np.isnan(self._codes), np.where(np.isnan(values), self._fill, values), values == self._codes)
