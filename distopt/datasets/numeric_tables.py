"""Tables of numbers that are no data sets, such as traces. A reader opens them."""

from collections.abc import Callable, Sequence
from functools import lru_cache
from pkgutil import resolve_name
from typing import Any, Protocol

import numpy as np
from numpy.typing import NDArray

from distopt.errors import ConfigError
from distopt.system.files.untrusted import BROKEN, reason, regular

Numbers = NDArray[np.float64]


class NumericTable(Protocol):
    """Some columns of a file, without empty rows. A wrong cell is a ConfigError with its line."""

    path: str
    header: tuple[str, ...]  # the required columns that it has
    names: list[str]  # these, and the optional ones that it has
    other_columns: Any  # a data frame, with its names in lower case

    def read_column(self, name: str, blank: float = np.nan) -> Numbers:
        """Return a column, with `blank` for blank cells and NaN for other text."""

    def read_workers(self) -> NDArray[np.int64]:
        """Return the column `worker`."""

    def require(self, name: str, is_valid: NDArray[np.bool_], requirement: str) -> None:
        """Refuse the first cell of a column that is not valid."""

    def describe_row(self, row: int, problem: str) -> str:
        """Return a problem with the setting, and with the line of a row in the file."""


def open_table(key: str, path: str, headers: Sequence[tuple[str, ...]], optional: Sequence[str] = ()) -> NumericTable:
    """Return the table that a setting names. It has exactly one of the `headers`, and perhaps `optional` columns."""
    table: NumericTable = resolve_name("distopt.readers.tabular.numeric:NumericFile")(key, path, headers, optional)
    return table


def read_table[Content](
    key: str, path: str, headers: tuple[tuple[str, ...], ...], parse: Callable[[NumericTable], Content]
) -> Content:
    """Read and parse a `NumericTable`, once for each version of its file; raises ConfigError."""
    try:
        status = regular(path).stat()
        return _read_version(key, path, headers, parse, (status.st_ino, status.st_size, status.st_mtime_ns))
    except BROKEN as error:
        raise ConfigError(f"{key}={path}: {reason(error)}") from None


@lru_cache(maxsize=4)
def _read_version[Content](
    key: str,
    path: str,
    headers: tuple[tuple[str, ...], ...],
    parse: Callable[[NumericTable], Content],
    version: tuple[int, ...],
) -> Content:
    return parse(open_table(key, path, headers))
