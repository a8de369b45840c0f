"""From a table's raw values to features: missing numbers are imputed, and categories one-hot encoded."""

from collections.abc import Collection, Iterator, Sequence
from dataclasses import dataclass, replace
from functools import cached_property
from typing import TYPE_CHECKING, Any, Self

import numpy as np

from distopt.datasets.cells import CATEGORIES, GAPS, NUMBERS, export_functions, folded, number, places
from distopt.datasets.dataset import Dataset
from distopt.datasets.mapped import Lazy, Rowed, chunks
from distopt.datasets.notes import abridge
from distopt.datasets.spec import DataSpec, InputFile
from distopt.datasets.transforms.base import Fitting, Transform
from distopt.errors import DataError, listed
from distopt.readers.transforms.parsing import Cells
from distopt.schema.spelling import spell_remedy

if TYPE_CHECKING:
    import pandas as pd

NAMED, SPELLED = 5, 100  # columns that a message names, and that a remedy lists
UNSEEN = 0.05  # share of the rows that may have rare categories, which training lacks, without a warning
EXPORTED = """columns = [x[name if name in x else find(name, x.columns)] for name in p["columns"]]
texts = [tidy(c) for column, fill in zip(columns, p["fill"]) if fill is not None for c in column.head(1000) if isinstance(c, str)]
decimal = max(p["decimal"] + ".,", key=lambda sign: sum(number(text, sign) is not None for text in texts))
features = []
for i, (column, fill) in enumerate(zip(columns, p["fill"])):
    if fill is None:
        names = [name for name, owner in zip(p["categories"], p["owners"]) if owner == i]
        column = column.map({cell: find(cell, names + p.get("baselines", [])[i : i + 1]) for cell in column.dropna().unique()})
        features += [column.isin([name]) for name in names]
    else:
        if column.dtype.kind == "O":
            plain = pd.to_numeric(column.astype(object), errors="coerce").astype(float)
            written = column.astype(object).where(plain.isna() | (decimal == ","))
            column = written.map({c: parse(c, decimal) for c in written.dropna().unique()}).where(written.notna(), plain)
        column = column.astype(float)
        features.append(column.mask(column.isin([number(gap) or pd.to_numeric(gap, "coerce") for gap in p["na_values"]])).fillna(fill))
x = np.stack(features, axis=1).astype(float)"""  # noqa: E501


@dataclass(frozen=True)
class ColumnEncoder(Transform):
    """Turns `Cells` into features of float64. A category that is missing, or that training has not seen, is all zeros.

    A column with two categories and no missing value is one feature, as truth values are. Features that outnumber
    their columns are computed whenever they are read; see `Preloader`.
    """

    columns: np.ndarray
    fill: Any = None  # the mean of each column, NaN for a categorical one; None: numbers are taken as they are
    categories: Any = None  # those that have a feature, in order
    owners: Any = None  # the column of each of them
    baselines: Any = None  # by column, the one of two categories that has no feature, or ""; None: unknown

    @classmethod
    def fit(cls, data: Dataset, fitting: Fitting) -> Self:
        spec, source, notes, _ = fitting
        train: Cells = data.train[0]
        validation: Cells = data.validation[0]
        encoder, missing = cls._measure(train)
        inherited = cls.restore(source.encoding) if source.has_columns(train.columns) else None
        unfitted = dict.fromkeys(spec.files[1:], validation)
        remedy = "spell them alike, or leave the column out with dataset.features"
        if inherited and inherited.fill is not None:
            categories, owners = inherited.categories.astype(str), inherited.owners.astype(np.int32)  # also of JSON
            encoder = replace(inherited, categories=categories, owners=owners)
            unfitted = {spec.file: train} | unfitted
            remedy = "spell them alike"
        elif not spec.options.clean:
            encoder = cls(encoder.columns)

        for file, cells in unfitted.items():
            encoder._require_known_categories(cells, file, spec, is_inherited=spec.file in unfitted)
            warnings = [f"{cause}; {remedy}" for cause in encoder.describe_unseen(cells, UNSEEN)]
            notes.warn(*abridge(warnings), about=f"dataset.{file.key}")
        notes.lines[0] += encoder._describe(train, missing)
        return replace(encoder, is_relative=any(encoder.levels.values()) or bool(missing.any()))

    def apply(self, x: Cells) -> Any:
        features = self._encode_lazily(x)
        is_wider = len(self.features) > len(self.columns)
        return features[:] if isinstance(x.values, np.ndarray) and not is_wider else features

    def export(self, shape: tuple[int, ...]) -> list[str]:
        return ['x = x[p["columns"]].to_numpy(float)'] if self.fill is None else [export_functions(), EXPORTED]

    @cached_property
    def levels(self) -> dict[int, list[str]]:
        """The categories that have a feature, by the position of each categorical column."""
        if self.fill is None:
            return {}
        levels: dict[int, list[str]] = {int(j): [] for j in np.flatnonzero(np.isnan(self.fill))}
        for category, j in zip(map(str, self.categories), self.owners.tolist(), strict=True):
            levels[j].append(category)
        return levels

    @property
    def types(self) -> dict[str, str]:
        """NUMBERS or CATEGORIES, by column."""
        return {name: CATEGORIES if j in self.levels else NUMBERS for j, name in enumerate(self.columns.tolist())}

    @cached_property
    def cased(self) -> list[str]:
        """The columns whose categories have kept their spellings."""
        cased = []
        for j in self.levels:
            names = self._list_categories(j)
            if len({*map(folded, names)}) < len(names) or any(name != name.casefold() for name in names):
                cased.append(str(self.columns[j]))
        return cased

    @cached_property
    def gap_words(self) -> dict[str, list[str]]:
        """By column, its declared categories such as `NA`, which elsewhere mean a missing value; `folded`."""
        words = {str(self.columns[j]): GAPS.intersection(map(folded, self._list_categories(j))) for j in self.levels}
        return {name: sorted(found) for name, found in words.items() if found}

    @cached_property
    def features(self) -> list[str]:
        """The names of the features."""
        names = []
        for j, column in enumerate(self.columns.tolist()):
            names += [f"{column}={category}" for category in self.levels[j]] if j in self.levels else [column]
        return names

    def find_indicators(self, cells: Cells) -> np.ndarray:
        """Return for each feature whether it is an indicator: a category's, or a column with no numbers but 0 and 1."""
        is_indicator = np.ones(len(self.columns), bool)
        for _, rows in chunks(cells.values):
            is_indicator &= ((rows == 0) | (rows == 1) | np.isnan(rows)).all(axis=0)
        is_indicator[list(self.levels)] = True
        return is_indicator[self._sources]

    def describe_ambiguous(self, table: "pd.DataFrame") -> list[str]:
        """Describe the columns, given in order, that hold numbers although categories differ only in their spelling."""
        warnings = []
        for j, known in self.levels.items():
            by_value: dict[float | None, list[str]] = {}
            for name in (*known, self._get_baseline(j)) if table.dtypes.iloc[j].kind in "fiu" else ():
                by_value.setdefault(number(name), []).append(name)
            alike = [names for value, names in by_value.items() if len(names) > 1 and (table.iloc[:, j] == value).any()]
            if alike:
                cause = f"has numbers, which do not tell the categories {listed(alike[0], 3)} apart"
                warnings.append(f"column {self.columns[j]} {cause}; give it as text, as read_csv does with dtype=str")
        return warnings

    def describe_unseen(self, cells: Cells, share: float = 0) -> list[str]:
        """Describe the columns in which more than a share of the rows have a category that training has not seen."""
        return [
            f"{self._describe_values(j, unseen, cells)}; they are encoded as {self._get_baseline(j) or 'all zeros'}"
            for j, unseen, _ in self._count_unseen(cells)
            if unseen.sum() > share * len(cells.values)
        ]

    def _require_known_categories(
        self, cells: Cells, file: InputFile, spec: DataSpec[Any], *, is_inherited: bool
    ) -> None:
        """Raise DataError if a column has no category that training has seen: they may be spelled otherwise."""
        for j, unseen, known in self._count_unseen(cells):
            column = cells.columns[j]
            if known or not unseen.any() or not self.levels[j] or column in cells.confirmed:
                continue
            confirmation = spec.advise("categorical", [*(spec.options.categorical or ()), column])
            remedies = ["if they are the same, spell them alike", f"for new categories set {confirmation}"]
            if file.is_training:
                remedies.append("to apply the weights by position, set refit_preprocessing=true")
            elif not is_inherited:
                remedies += advise_leaving_out([column], cells.columns)
            raise DataError(f"{file.setting}: {self._describe_values(j, unseen, cells)}; {'; '.join(remedies)}")

    def _count_unseen(self, cells: Cells) -> Iterator[tuple[int, np.ndarray, int]]:
        """Yield each categorical column with its `_count_categories` of unseen ones, and its rows with known ones."""
        for j, counts in _count_categories(cells).items():
            is_known = self._match_categories(j, cells) >= 0
            unseen = np.where(is_known, 0, counts)
            if not self._get_baseline(j):  # then all zeros mean a missing value
                unseen[-1] = 0
            if self.baselines is None and len(self.levels[j]) == 1 and np.count_nonzero(unseen) == 1:
                continue  # presumably the baseline
            yield j, unseen, int(counts[is_known].sum())

    def _describe_values(self, j: int, unseen: np.ndarray, cells: Cells) -> str:
        names = np.array([*cells.levels[cells.columns[j]], "no value"], object)[unseen > 0]
        return (
            f"column {cells.columns[j]} has {listed(names, 3)} in {unseen.sum():,} of {len(cells.values):,} rows, "
            f"where training had {listed(self._list_categories(j), 3)}"
        )

    @classmethod
    def _measure(cls, cells: Cells) -> tuple[Self, np.ndarray]:
        """Return the encoder of some training rows, and the number of missing values in each column."""
        totals = np.zeros(len(cells.columns))
        missing = np.zeros(len(cells.columns), np.int64)
        for _, rows in chunks(cells.values):
            totals += np.nansum(rows, axis=0)
            missing += np.isnan(rows).sum(axis=0)
        fill = totals / np.maximum(1, len(cells.values) - missing)
        categories, owners, baselines = [], [], [""] * len(cells.columns)
        for j, counts in _count_categories(cells).items():
            seen = [cells.levels[cells.columns[j]][code] for code in np.flatnonzero(counts[:-1]).tolist()]
            seen.sort(key=lambda name: (name.casefold(), name))
            if len(seen) == 2 and not missing[j]:
                baselines[j] = seen.pop(0)
            fill[j] = np.nan
            categories += seen
            owners += [j] * len(seen)
        # Texts stay in lists until they are stored, since NumPy drops their trailing NUL characters.
        one_hot = categories or np.array([], str), np.array(owners, np.int32), baselines
        return cls(np.array(cells.columns), fill, *one_hot), missing

    @cached_property
    def _sources(self) -> np.ndarray:
        """The column of each feature."""
        widths = [len(self.levels[j]) if j in self.levels else 1 for j in range(len(self.columns))]
        return np.repeat(np.arange(len(self.columns)), widths)

    def _list_categories(self, j: int) -> list[str]:
        return [*filter(None, [self._get_baseline(j), *self.levels[j]])]

    def _get_baseline(self, j: int) -> str:
        return "" if self.baselines is None else str(self.baselines[j])

    def _match_categories(self, j: int, cells: Cells) -> np.ndarray:
        """Return the place of each code of a column among its categories and baseline, or -1; last, -1 for a gap."""
        names = [*self.levels[j], self._get_baseline(j)]
        given = cells.levels[cells.columns[j]]
        return np.append(places(given, names), -1)

    def _encode_lazily(self, cells: Cells) -> "_Features":
        fill = np.full(len(self.columns), np.nan) if self.fill is None else self.fill
        matches = {j: self._match_categories(j, cells) for j in self.levels}
        return _Features(cells.values, self._sources, matches, fill)

    def _describe(self, cells: Cells, missing: np.ndarray) -> str:
        """Return the end of the line that describes the training table."""
        one_hot = {j: len(categories) for j, categories in self.levels.items() if categories}
        imputed = [j for j in np.flatnonzero(missing) if j not in one_hot]
        groups = {
            "one-hot encoded": [f"{self.columns[j]} ({count})" for j, count in one_hot.items()],
            "missing values imputed by the training mean": [f"{self.columns[j]} ({missing[j]:,})" for j in imputed],
            "constant": [self.features[i] for i in self._encode_lazily(cells).find_constant()],
            "left out": [f"{name} ({reason})" for name, reason in cells.left_out.items()],
        }
        details = "".join(f"; {title}: {listed(names, NAMED)}" for title, names in groups.items() if names)
        count = len(self.features)
        return f", {count} feature{'s' * (count > 1)}: {listed(cells.columns, NAMED)}{details}"


def advise_leaving_out(names: Collection[str], features: Sequence[str]) -> list[str]:
    """Return the remedy that leaves some columns out; none if no feature would remain."""
    others = [name for name in features if name not in names]
    if len(others) > SPELLED:
        return ["to leave it out, list the other columns in dataset.features"]
    return [f"to leave it out, set {spell_remedy('dataset.features', others)}"] if others else []


def _count_categories(cells: Cells) -> dict[int, np.ndarray]:
    """Return for each categorical column how many rows have each code, and last how many have none."""
    levels = cells.levels
    counts = {j: np.zeros(len(levels[name]) + 1, int) for j, name in enumerate(cells.columns) if name in levels}
    for _, rows in chunks(cells.values) if counts else ():
        for j, count in counts.items():
            count += np.bincount(np.nan_to_num(rows[:, j], nan=len(count) - 1).astype(int), minlength=len(count))
    return counts


def are_equal_but_for_rounding(one: np.ndarray, other: np.ndarray, rows: int) -> np.ndarray:
    """Return where two values of a column differ by no more than the rounding error of a sum over its rows."""
    are_exact = (one == np.floor(one)) & (other == np.floor(other))
    tolerance = np.where(are_exact, 0, rows * np.finfo(np.float64).eps * np.abs(one))
    return np.asarray(np.abs(one - other) <= tolerance)


class _Features(Lazy):
    """Encodes rows when they are read. Each feature has a source column, and that has categories or a fill value."""

    def __init__(self, raw: Rowed, sources: np.ndarray, matches: dict[int, np.ndarray], fill: np.ndarray) -> None:
        self._raw, self._matches, self._fill = raw, matches, fill
        self._numeric = np.setdiff1d(sources, list(matches))
        self._starts = np.searchsorted(sources, np.arange(len(fill) + 1))  # the first feature of each column
        self.shape, self.dtype = (len(raw), len(sources)), np.dtype(np.float64)

    def __getitem__(self, rows: Any) -> np.ndarray:
        raw = self._raw[rows]
        features = self._encode(raw.reshape(-1, raw.shape[-1]))
        return features.reshape(*raw.shape[:-1], self.shape[1])

    def find_constant(self) -> np.ndarray:
        """Return the features that have the same value in all rows."""
        candidates, first = np.arange(self.shape[1]), self[:1]
        for _, rows in chunks(self):
            is_same = are_equal_but_for_rounding(first[:, candidates], rows[:, candidates], len(self))
            candidates = candidates[is_same.all(axis=0)]
            if not len(candidates):
                break
        return candidates

    def _encode(self, raw: np.ndarray) -> np.ndarray:
        features = np.zeros((len(raw), self.shape[1]))
        numbers = raw[:, self._numeric]
        features[:, self._starts[self._numeric]] = np.where(np.isnan(numbers), self._fill[self._numeric], numbers)
        for j, matches in self._matches.items():
            found = matches[np.nan_to_num(raw[:, j], nan=-1).astype(int)]
            start, end = self._starts[j : j + 2]
            (rows,) = np.nonzero((found >= 0) & (found < end - start))  # a baseline has no feature
            features[rows, start + found[rows]] = 1
        return features
