"""From the cells of a table to raw values: float64, with NaN for a missing value and a code for a category."""

from collections.abc import Collection, Mapping, Sequence
from dataclasses import dataclass
from typing import TYPE_CHECKING, Any

import numpy as np

from distopt.datasets.cells import NAMED_LEVELS, NUMBERS, distinct, folded, numbers
from distopt.datasets.encoding import Encoding
from distopt.errors import DataError

if TYPE_CHECKING:
    import pandas as pd

WORDS = 1000  # most stray words that are noted


@dataclass(frozen=True)
class Cells:
    """The raw values of some rows, with what they mean."""

    values: Any  # shape (N, columns), in memory or on disk
    columns: Sequence[str]
    levels: Mapping[str, Sequence[str]]  # the categories of each categorical column, in the order of their codes
    left_out: Mapping[str, str]  # the table's other columns, each with the reason
    confirmed: Collection[str] = ()  # the columns whose unseen categories are known to be new, and no other spellings


class CellParser:
    """Parses the pieces of one table. A stray is a word in a column of numbers.

    Attributes:
        findings: plain JSON. `levels`: see `Cells`; `strays`: by column, their number and the first; `words`: all.
    """

    def __init__(
        self, types: Mapping[str, str], gaps: Mapping[str, frozenset[str]], cased: Collection[str], trained: Encoding
    ) -> None:
        """Take by column its type and its texts of a missing value, and the encoding of a trained model.

        The categories of the `cased` columns keep their spellings, and the others are `folded`.
        """
        self._types, self._gaps, self._cased = types, gaps, {*cased}
        self.known_strays = set() if trained.strays is None else set(map(str, trained.strays))
        levels: dict[str, list[str]] = {name: [] for name, kind in types.items() if kind != NUMBERS}
        self.findings: dict[str, Any] = {"levels": levels, "strays": {}, "words": []}

    def parse(self, columns: Sequence["pd.Series"], decimal: str, file: str) -> np.ndarray:
        """Return the raw values of the columns, shape (N, columns); raises DataError."""
        values = []
        for (name, kind), column in zip(self._types.items(), columns, strict=True):
            if kind == NUMBERS:
                values.append(self._parse_numbers(name, column, decimal, file))
            else:
                values.append(self._code_categories(name, column, file))
        return np.stack(values, axis=1)

    def describe_strays(self, columns: Collection[str]) -> list[str]:
        """Return a warning for each of some columns that has strays."""
        return [
            f"column {name} has {count:,} values that are no numbers, such as {word!r}; they are imputed"
            for name, (count, word) in self.findings["strays"].items()
            if name in columns
        ]

    def _parse_numbers(self, name: str, column: "pd.Series", decimal: str, file: str) -> np.ndarray:
        values, is_stray = numbers(column, decimal, self._gaps[name])
        if is_stray.any():
            word = str(column.iloc[int(is_stray.argmax())])[:40]
            strays = {folded(cell)[:40] for cell in column[is_stray].unique()}
            self.findings["words"] = sorted(strays.union(self.findings["words"]))[:WORDS]
            if is_stray.sum() > np.isfinite(values).sum() and not strays <= self.known_strays:
                raise DataError(f"{file}: column {name} has text such as {word!r}, and is numbers in training; fix it")
            count, first = self.findings["strays"].get(name, (0, word))
            self.findings["strays"][name] = count + int(is_stray.sum()), first
        return values

    def _code_categories(self, name: str, column: "pd.Series", file: str) -> np.ndarray:
        rows, texts = distinct(column)
        known = {level: code for code, level in enumerate(self.findings["levels"][name])}
        codes: list[float] = []
        for text in texts:
            word = folded(text)
            category = text if name in self._cased else word
            codes.append(np.nan if word in self._gaps[name] else known.setdefault(category, len(known)))
        if len(known) > 10 * NAMED_LEVELS:
            raise DataError(f"{file}: column {name} has over {len(known) - 1:,} categories; choose dataset.features")
        self.findings["levels"][name] = [*known]
        return np.array(codes, np.float64)[rows]
