"""Tables as text: for the terminal, CSV, Markdown, LaTeX and JSON, from one data frame."""

import json
import math
from collections.abc import Collection, Iterator, Mapping, Sequence
from itertools import zip_longest
from typing import Any

import numpy as np
import pandas as pd
from rich.cells import cell_len

from distopt.metrics.statistics import Interval
from distopt.report import markdown
from distopt.report.columns import Unit, find_unit
from distopt.report.decimals import BYTES, format_costs, format_means
from distopt.report.latex import tabular
from distopt.system.files.spreadsheet import to_csv
from distopt.system.terminal import printable, wrapped

HUGE = 1e9  # from here on what is no count has an exponent, as in tables of runs that diverged
ENDS = ("_low", "_high", "_bound")  # of the names of columns that are shown with another one
WIDTH = 120  # of what is written for a terminal of unknown width
NARROWEST = 40  # column in which text is wrapped
GAP = "   "
BOLD = "*"  # after a cell that other formats print in bold
FORMATS = ("table", "csv", "markdown", "latex", "json")


def render(
    frame: pd.DataFrame,
    format: str,
    headers: Mapping[str, str] | None = None,
    width: int | None = None,
    *,
    overhang: bool = False,
) -> str:
    """Return `frame` as text in one of FORMATS.

    CSV and JSON (a list of objects) have all digits and the frame's own column names; an infinite value, a target never
    reached, is `inf`, and one that is not available is empty in CSV and null in JSON. The other formats are for
    reading: `headers` rename columns; a column and the ends of its interval become one column (see `with_interval`);
    numbers are written in the column's `Unit` (see `text`). A terminal table wider than `width` is broken into
    several, each starting with the first column. With `overhang`, a few long labels get lines of their own instead.
    """
    if format == "csv":
        return to_csv(frame)
    if format == "json":
        return json.dumps(records(frame), indent=1) + "\n"
    ends = {f"{column}{end}" for column in frame for end in ENDS}
    shown = [str(column) for column in frame if column not in ends]
    rows = frame.to_dict("records")
    columns = [_format_column(column, rows, is_printed=format == "latex") for column in shown]
    names = [(headers or {}).get(column, column) for column in shown]
    right = [pd.api.types.is_numeric_dtype(frame[column].dtype) for column in shown]
    return lay_out(names, list(zip(*columns, strict=True)), right, format, width, overhang=overhang)


def _format_column(column: str, rows: Sequence[Mapping[Any, Any]], *, is_printed: bool) -> list[str]:
    """Return the cells of a column. In print, means have the same number of decimals."""
    if not (is_printed and find_unit(column) is Unit.MEAN and all(isinstance(row[column], float) for row in rows)):
        return [with_interval(column, row) for row in rows]
    means = [Interval(row[column], *(row.get(column + end, math.nan) for end in ("_low", "_high"))) for row in rows]
    return format_means(means)


def lay_out(
    names: Sequence[str],
    cells: Sequence[Sequence[str]],
    right: Sequence[bool],
    format: str,
    width: int | None = None,
    *,
    overhang: bool = False,
    bold: Collection[tuple[int, int]] = (),
) -> str:
    """Return texts as a table for readers; see `render`.

    `right` says which columns hold numbers. `bold` has the row and column of cells, which a terminal marks instead.
    """
    headings = [printable(name, keep="\n") for name in names]
    rows = [[printable(cell) for cell in row] for row in cells]
    if format == "markdown":
        return markdown.table(headings, rows, right, bold)
    if format == "latex":
        return tabular(headings, rows, right, bold)
    if format != "table":
        raise ValueError(f"format={format}: choose from {', '.join(FORMATS)}")
    for column in {column for _, column in bold}:
        for i, row in enumerate(rows):
            row[column] += f" {BOLD}" if (i, column) in bold else "  "
    return "\n".join(_terminal(headings, rows, list(right), width, overhang=overhang))


def records(frame: pd.DataFrame) -> list[dict[str, Any]]:
    """Return the rows as JSON objects: Python numbers, `inf` and `-inf` as text, None for values that are missing."""
    return [{str(key): told(value) for key, value in row.items()} for row in frame.to_dict("records")]


def told(value: Any) -> Any:
    """Return a scalar as a JSON value that tells infinite, a target never reached, from missing, no target."""
    infinite = isinstance(value, float) and math.isinf(value)
    return str(float(value)) if infinite else plain(value)


def plain(value: Any) -> Any:
    """Return a scalar as a JSON value; None if it is not finite."""
    value = value.item() if isinstance(value, np.generic) else value
    return None if isinstance(value, float) and not math.isfinite(value) else value


def with_interval(column: str, row: Mapping[Any, Any]) -> str:
    """Return a value of `row` as text, with its interval if the row has columns for its ends.

    Student's intervals, which are symmetric, are written `mean ± half` with two digits of the half; others are written
    `value [low, high]` with three digits. A value without an interval stands alone. A value of which
    only a lower bound is known is written `> bound`, and the ratio of equal times `1`.
    """
    value, bound = row[column], row.get(f"{column}_bound")
    if bound is not None and math.isfinite(bound):
        return f"> {_three(bound)}"
    if (
        find_unit(column) is Unit.RATIO
        and value == 1
        and not row.get(f"{column}_low", 1) < row.get(f"{column}_high", 1)
    ):
        return "1"
    low, high = (row.get(f"{column}{end}") for end in ("_low", "_high"))
    if low is None or high is None or text(column, value) == "–":
        return text(column, value)
    if find_unit(column) is Unit.MEAN:
        return _plus_minus(value, (high - low) / 2)
    if find_unit(column) is Unit.BYTES:
        return format_costs([Interval(value, low, high)], "bytes")[0]
    if math.isnan(low) or math.isnan(high):
        return _three(value)
    return f"{_three(value)} [{_three(low)}, {_three(high)}]"


def text(column: str, value: Any) -> str:
    """Return a value as text.

    Bytes are in B, kB, MB, …, shares in percent, and the rest have four digits (spreads two).
    Counts and large numbers have no decimals, and those beyond 10⁹ an exponent. Missing values are a dash.
    """
    if value is None or (isinstance(value, float) and math.isnan(value)):
        return "–"
    if not isinstance(value, (int, float, np.number)) or isinstance(value, bool):
        return str(value)
    number = float(value)
    if math.isinf(number):
        return "∞" if number > 0 else "-∞"
    unit = find_unit(column)
    if unit is Unit.BYTES:
        return _bytes(number)
    if unit is Unit.SHARE:
        return f"{100 * number:.0f} %"
    counts = isinstance(value, (int, np.integer)) or unit is Unit.COUNT
    counts |= unit is Unit.MEDIAN_COUNT and number.is_integer()
    if abs(number) >= HUGE and not counts:
        return f"{number:.4g}"
    if abs(number) >= 1000 or counts:
        return f"{number:,.0f}"
    return f"{number:.2g}" if unit is Unit.SPREAD else f"{number:#.4g}"


def _plus_minus(mean: float, half: float) -> str:
    if math.isnan(half):
        return text("", mean)
    if half <= 1e-12 * abs(mean):  # equal values up to rounding
        half = 0.0
    if not 0 < half < math.inf:
        return f"{text('', mean)} ± {text('final_std', half)}"
    if max(abs(mean), half) >= HUGE:
        return f"{mean:.3g} ± {half:.2g}"
    decimals = max(0, 1 - math.floor(math.log10(half)))
    return f"{mean:,.{decimals}f} ± {half:,.{decimals}f}"


def _three(number: float) -> str:
    """Return a number with three digits, or all digits before the point: `1.05`, `12.3`, `1,234`, `∞`."""
    if not math.isfinite(number):
        return text("", number)
    if abs(number) >= HUGE:
        return f"{number:.3g}"
    return f"{number:,.0f}" if abs(number) >= 100 else f"{number:#.3g}".rstrip(".")


def _bytes(number: float) -> str:
    size = max((size for size in BYTES if size <= number), default=1)
    return f"{number / size:.3g} {BYTES[size]}"


def _terminal(
    names: list[str], cells: list[list[str]], right: list[bool], width: int | None, *, overhang: bool
) -> Iterator[str]:
    """Yield tables no wider than `width`: the first column and as many others as fit, the rest in further tables."""
    lengths = [max(map(cell_len, [*name.split("\n"), *(row[i] for row in cells)])) for i, name in enumerate(names)]
    rest = list(range(1, len(names)))
    if width and overhang:
        room_for_labels = width - sum(lengths[1:]) - len(GAP[1:]) * len(rest)
        lengths[0], cells = _overhang_labels(names[0], cells, room_for_labels) or (lengths[0], cells)
    spare = (width or WIDTH) - sum(lengths) - len(GAP) * len(rest)
    gap = GAP[1:] if -len(rest) <= spare < 0 else GAP  # narrower, if the table then fits
    room = max(NARROWEST, width - lengths[0] - len(gap)) if width else max(lengths)
    lengths[1:] = [min(length, room) for length in lengths[1:]]
    while True:
        taken, used = [0], lengths[0]
        while rest and (width is None or len(taken) == 1 or used + len(gap) + lengths[rest[0]] <= width):
            used += len(gap) + lengths[rest[0]]
            taken.append(rest.pop(0))
        height = max(names[i].count("\n") for i in taken) + 1
        heads = [[""] * (height - 1 - names[i].count("\n")) + names[i].split("\n") for i in taken]
        lines = [*map(list, zip(*heads, strict=True)), *(line for row in cells for line in _lines(row, taken, room))]
        shown = [
            gap.join(_padded(cell, lengths[i], right[i]) for cell, i in zip(line, taken, strict=True)).rstrip()
            for line in lines
        ]
        yield "\n".join([*shown[:height], "─" * used, *shown[height:]]) + "\n"
        if not rest:
            return


def _overhang_labels(name: str, cells: list[list[str]], room: int) -> tuple[int, list[list[str]]] | None:
    """Return the width of the first column, and rows in which each label beyond `room` has a line of its own.

    This keeps a few long labels from splitting a table. None if there are many.
    """
    fitting = [length for row in cells if (length := cell_len(row[0])) <= room]
    name_length = max(map(cell_len, name.split("\n")))
    if name_length > room or 2 * len(fitting) <= len(cells):
        return None
    rows = []
    for label, *values in cells:
        if cell_len(label) <= room:
            rows.append([label, *values])
        else:
            rows += [[label, *[""] * len(values)], ["", *values]]
    return max(name_length, *fitting), rows


def _lines(row: list[str], taken: list[int], room: int) -> Iterator[list[str]]:
    """Return the lines of a row: several if a cell is too long even for a table of its own."""
    parts = [wrapped(row[i], room) if i else [row[i]] for i in taken]
    return map(list, zip_longest(*parts, fillvalue=""))


def _padded(cell: str, length: int, right: bool) -> str:
    room = " " * (length - cell_len(cell))  # some letters take two places, and accents may take none
    return room + cell if right else cell + room
