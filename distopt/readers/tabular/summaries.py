"""Rows that summarize a table, as the totals below a spreadsheet do. Their numbers prove that they are no samples."""

import re
from collections.abc import Iterator
from functools import partial
from typing import NamedTuple

import numpy as np

from distopt.datasets.cells import SAMPLED, folded, numbers
from distopt.readers.tabular.frames import Frame, join_frames
from distopt.readers.tabular.options import TableOptions
from distopt.readers.tabular.roles import COUNTING

FOOTER = 5  # last rows, among which a summary is sought
SUMMARY = re.compile(r"(grand |sub-?)?(totals?|totaal|totale|sum|summe|gesamt|mean|average|avg|median|合计|合計):?")
SUM_ERROR, MEAN_ERROR = 1e-4, 0.02  # from rounding, as shares of the sum and of the column's range
PARTIAL = 0.45  # share of the sum that a total has at least, if subtotals are among the other rows
PRECISE = 1000  # below it, one whole number may equal the sum of all others by accident
DOMINANT = 3  # times the largest other value that a total without a name exceeds; one of 1, 2, 4, 8 does not


class _Statistics(NamedTuple):
    """Of the numbers in each column of some rows."""

    total: np.ndarray
    filled: np.ndarray
    nonzero: np.ndarray
    least: np.ndarray
    most: np.ndarray

    @property
    def largest(self) -> np.ndarray:
        """The largest magnitude."""
        return np.maximum(-self.least, self.most)


def remove_summaries(pieces: Iterator[Frame], options: TableOptions, removed: list[str]) -> Iterator[Frame]:
    """Yield the pieces of a table without the rows that summarize it, and add their descriptions to `removed`."""
    if not options.clean:
        yield from pieces
        return
    last = next(pieces)
    read = partial(_read_numbers, names=_list_numeric(last), decimal=last.decimal, gaps=options.list_gaps())
    earlier, start = None, 0
    for piece in pieces:
        if len(piece.table) < FOOTER:
            last = join_frames([last, piece])
            continue
        earlier, start = _measure(read(last), earlier), start + len(last.table)
        yield last
        last = piece
    found = _find_summaries(last, read(last), earlier) if start + len(last.table) > COUNTING else {}
    removed += [f"row {start + row + 1:,} ({name})" for row, name in sorted(found.items())]
    yield last._replace(table=last.table.drop(index=last.table.index[[*found]])) if found else last


def _list_numeric(frame: Frame) -> list[str]:
    """Return the columns of numbers, also those that a word has made text."""
    decimal = frame.decimal
    worded = {name for name in frame.texts if numbers(frame.table[name].head(SAMPLED), decimal)[1].mean() > 0.5}
    return [name for name in frame.table.columns if name not in worded]


def _read_numbers(frame: Frame, names: list[str], decimal: str, gaps: frozenset[str]) -> np.ndarray:
    """Return some columns, shape (N, columns), with NaN for all that is no number of float32."""
    values = np.empty((len(frame.table), len(names)), order="F")
    for j, name in enumerate(names):
        values[:, j] = numbers(frame.table[name], decimal, gaps)[0]
    values[np.abs(values) > np.finfo(np.float32).max] = np.nan
    return values


def _measure(values: np.ndarray, earlier: _Statistics | None) -> _Statistics:
    """Return the statistics of some rows together with earlier ones."""
    sums = [np.nansum(values, axis=0), np.isfinite(values).sum(axis=0), (np.abs(values) > 0).sum(axis=0)]
    least, most = np.fmin.reduce(values, initial=np.nan), np.fmax.reduce(values, initial=np.nan)
    if earlier is not None:
        sums = [own + before for own, before in zip(sums, earlier[:3], strict=True)]
        least, most = np.fmin(least, earlier.least), np.fmax(most, earlier.most)
    return _Statistics(sums[0], sums[1], sums[2], least, most)


def _find_summaries(frame: Frame, values: np.ndarray, earlier: _Statistics | None) -> dict[int, str]:
    """Return the name of each summary in the last piece of a table, by its row."""
    footer = range(len(values))[-FOOTER:]
    found = {}
    if words := _find_words(frame, footer):
        others = np.delete(values, [*words], axis=0)
        found = {row: word for row, word in words.items() if _is_summary(values[row], word, others, earlier)}
    values[[*found]] = np.nan
    total = _measure(values, earlier).total
    for row in (0, *footer) if earlier is None else footer:
        is_sum = np.isclose(total, 2 * values[row], rtol=SUM_ERROR, atol=0) & (values[row] != 0)
        if is_sum.any():
            rest = _measure(np.delete(values, row, axis=0), earlier)
            is_sum &= (rest.nonzero > COUNTING) & (np.abs(values[row]) > DOMINANT * rest.largest)
        is_precise = (np.abs(values[row]) >= PRECISE) | (values[row] % 1 > 0)
        is_accident = is_sum.sum() == 1 and not (is_sum & is_precise).any()
        if is_sum.sum() > np.isfinite(values[row]).sum() / 10 and not is_accident:
            found[row] = "totals"
    return found


def _find_words(frame: Frame, rows: range) -> dict[int, str]:
    """Return those of some rows with a word such as `Total` that no other row has in its column."""
    words = {}
    for name in frame.texts:
        column = frame.table[name]
        for row in rows:
            if SUMMARY.fullmatch(folded(cell := column.iloc[row])) and (column == cell).sum() == 1:
                words[row] = str(cell).strip()
    return words


def _is_summary(row: np.ndarray, word: str, others: np.ndarray, earlier: _Statistics | None) -> bool:
    """Return whether at least half the numbers of a row are sums or averages; `Total` is also a company."""
    import pandas as pd

    rest = _measure(others, earlier)
    is_median = "median" in word.casefold()
    average = pd.DataFrame(others).median().to_numpy() if is_median else rest.total / np.maximum(1, rest.filled)
    is_average = np.abs(row - average) <= MEAN_ERROR * (rest.most - rest.least)
    is_sum = np.isclose(row, rest.total, rtol=SUM_ERROR, atol=0)
    is_partial_sum = (np.abs(row) > rest.largest) & (np.abs(row) >= PARTIAL * np.abs(rest.total))
    agreeing = np.count_nonzero((is_average | is_sum | is_partial_sum) & (rest.least < rest.most))
    return bool(0 < np.count_nonzero(np.isfinite(row) & (rest.least < rest.most)) <= 2 * agreeing)
