"""Tables of numbers that are no data sets, such as traces. A wrong cell is an error with its line."""

import re
from collections.abc import Sequence
from functools import partial
from itertools import chain, islice

import numpy as np
from numpy.typing import NDArray

from distopt.datasets import cells
from distopt.datasets.numeric_tables import Numbers
from distopt.errors import ConfigError, listed
from distopt.readers.tabular import frames
from distopt.system.files.untrusted import regular

BLANKS = frozenset(gap for gap in cells.GAPS if not gap.startswith("#"))  # a spreadsheet's error is no blank cell


class NumericFile:
    """The `NumericTable` in the file that a setting names."""

    def __init__(self, key: str, path: str, headers: Sequence[tuple[str, ...]], optional: Sequence[str] = ()) -> None:
        self.path = path
        self._setting = f"{key}={path}"
        self._known_names = set(chain(*headers, optional))
        frame = frames.read_file(regular(path), self._known_names)
        find = partial(_find_column, frame)
        matching = [header for header in headers if all(map(find, header))]
        if len(matching) != 1:
            wanted = "either " * (len(headers) > 1) + "the columns " + " or ".join(map(",".join, headers))
            present = listed([*frame.table.columns, *frame.unread]) or "none"
            raise ConfigError(f"{self._setting}: needs {wanted}; it has {present}")
        (self.header,) = matching
        self.names = [*self.header, *filter(find, optional)]
        columns = [str(find(name)) for name in self.names]
        for column in columns:
            if column in frame.faults:
                raise ValueError(frame.faults[column])
            if column in frame.unread:
                raise ConfigError(f"{self._setting}: {column} holds {frame.unread[column]}; convert it to numbers")
        self._decimal = frame.decimal
        self._table = frame.table[columns].set_axis(self.names, axis=1).dropna(how="all")
        self.other_columns = frame.table.drop(columns=columns).loc[self._table.index].rename(columns=cells.folded)

    def read_column(self, name: str, blank: float = np.nan) -> Numbers:
        """Return a column, with `blank` for blank cells and NaN for other text."""
        values, is_word = cells.numbers(self._table[name], self._decimal, BLANKS)
        return np.where(np.isnan(values) & ~is_word, blank, values)

    def read_workers(self) -> NDArray[np.int64]:
        """Return the column `worker`; raises ConfigError."""
        workers = self.read_column("worker")
        is_valid = (workers >= 0) & (workers < 2**53) & (workers == np.floor(workers))
        self.require("worker", is_valid, "must be a whole number from 0")
        return workers.astype(np.int64)

    def require(self, name: str, is_valid: NDArray[np.bool_], requirement: str) -> None:
        """Raise ConfigError for the first cell of a column that is not valid."""
        if is_valid.all():
            return
        row = int(is_valid.argmin())
        column = self._table[name]
        cell = "" if column.isna().iloc[row] else cells.tidy(column.iloc[row])[:40]
        raise ConfigError(self.describe_row(row, f"{name}={cell} {requirement}"))

    def describe_row(self, row: int, problem: str) -> str:
        """Return a problem with the setting, and with the line of a row in the file."""
        row_in_file = int(self._table.index[row])
        line = next(islice(frames.list_lines(regular(self.path), self._known_names), row_in_file, None), None)
        place = f"line {line}" if line else f"row {row_in_file + 1}"
        return f"{self._setting}: {place}: {problem}"


def _find_column(frame: frames.Frame, name: str) -> str | None:
    """Return the column of a name, or the only one that differs from it in punctuation, as `Time (s)` does."""

    def letters(text: str) -> str:
        return re.sub(r"[\W_]", "", cells.folded(text))

    alike = [column for column in frame.table.columns if letters(column) == letters(name)]
    return frame.find(name) or (alike[0] if len(alike) == 1 else None)
