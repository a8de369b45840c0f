"""The columns and cells of the page's sortable tables."""

from collections.abc import Mapping, Sequence
from typing import Any, NamedTuple

from distopt.report.columns import COLUMNS, OF_CONFIGURATIONS, Unit
from distopt.report.table import with_interval


class Column(NamedTuple):
    """A column: its key in a row, its heading, an explanation, and whether it holds words instead of numbers."""

    key: str
    title: str
    note: str
    words: bool = False
    extra: bool = False  # hidden until the reader asks for all columns


class Cell(NamedTuple):
    """A cell: the text shown, and the value to sort by (empty: last); `status` gives a colour."""

    text: str
    sort: str
    words: bool
    status: str
    extra: bool


def _declare(key: str, *, extra: bool = False) -> Column:
    heading, unit, explanation, _ = COLUMNS[key]
    return Column(key, heading.replace("\n", " "), explanation, unit is Unit.WORDS, extra)


MAIN = ["seeds", "status", "health", "final", "time_to_target_s", "time_to_hold_s", "lost_target", "slowdown"]
MAIN += ["success_rate", "hold_rate", "reference", "te_area", "difference", "verdict"]
CONFIGURATIONS = [_declare(key, extra=key not in MAIN) for key in OF_CONFIGURATIONS]
RUNS = list(map(_declare, ("seed", "status", "final", "best", "time_s", "updates", "epochs", "total_s", "started")))


def cells(columns: Sequence[Column], row: Mapping[str, Any]) -> list[Cell]:
    """Return the cells of a row, a mapping from the columns' keys to values."""
    return [_cell(column, row) for column in columns]


def _cell(column: Column, row: Mapping[str, Any]) -> Cell:
    value = row.get(column.key)
    sort = "" if value is None or value != value else str(value) if column.words else f"{value:.9g}"
    status = "" if column.key != "status" else "mixed" if " " in str(value) else str(value)
    return Cell(with_interval(column.key, {column.key: value} | dict(row)), sort, column.words, status, column.extra)


def filled(columns: Sequence[Column], rows: Sequence[Mapping[str, Any]]) -> list[Column]:
    """Return the columns that have a value in some row."""
    return [column for column in columns if any(_there(row.get(column.key)) for row in rows)]


def _there(value: Any) -> bool:
    return value is not None and value == value
