"""The table that `cluster.failures.trace` names: which worker is absent from when to when."""

from bisect import bisect_right
from functools import lru_cache
from itertools import islice
from math import inf
from typing import TYPE_CHECKING

import numpy as np
from numpy.typing import NDArray

from distopt.datasets import cells
from distopt.datasets.tabular import frames
from distopt.errors import ConfigError, listed
from distopt.system.files.untrusted import BROKEN, reason, regular

if TYPE_CHECKING:
    import pandas as pd

KEY = "cluster.failures.trace"
SECONDS, ROUNDS = ("worker", "start_s", "end_s"), ("worker", "start_round", "end_round")
Numbers = NDArray[np.float64]


class Absences:
    """Intervals [start, end) in seconds, or in completed rounds; with client sampling they are those of clients.

    Args:
        path: of their file.
        rows: worker, start and end of each, indexed by the row of that file; they may overlap.
        in_rounds: whether they count rounds.
    """

    def __init__(self, path: str, rows: "pd.DataFrame", *, in_rounds: bool) -> None:
        self.path, self.in_rounds, self._rows = path, in_rounds, rows
        ordered = rows.sort_values(["worker", "start"])
        reached = ordered.groupby("worker")["end"].cummax().groupby(ordered["worker"]).shift(fill_value=-inf)
        merged = ordered.groupby((ordered["start"] > reached).cumsum()).agg(
            {"worker": "first", "start": "first", "end": "max"}
        )
        self.workers: NDArray[np.int64] = merged["worker"].to_numpy(np.int64)
        self.starts: Numbers = merged["start"].to_numpy()
        self.ends: Numbers = merged["end"].to_numpy()
        self._columns = self.workers.tolist(), self.starts.tolist(), self.ends.tolist()

    def find_next(self, worker: int, now: float) -> tuple[float, float]:
        """Return start and end of a worker's first absence that is not over; infinite if there is none."""
        workers, starts, ends = self._columns
        last = bisect_right(workers, worker)
        index = bisect_right(ends, now, bisect_right(workers, worker - 1), last)
        return (starts[index], ends[index]) if index < last else (inf, inf)

    def count_most_absent(self) -> int:
        """Return the largest number of workers that are absent at once."""
        begun, ended = (np.searchsorted(np.sort(each), self.starts, "right") for each in (self.starts, self.ends))
        return int((begun - ended).max(initial=0))

    def check_workers(self, count: int) -> list[str]:
        """Return a problem if a row names another than one of so many workers."""
        if not len(self.workers) or self.workers[-1] < count:
            return []
        unknown = self._rows["worker"][self._rows["worker"] >= count]
        problem = f"there is no worker {unknown.iloc[0]:.0f}; number them from 0 to {count - 1}, or raise workers"
        return [_describe_row(self.path, unknown.index[0], problem)]


def read_absences(path: str) -> Absences:
    """Read a table of absences, once for each version of its file; raises ConfigError."""
    try:
        status = regular(path).stat()
        return _read_version(path, (status.st_ino, status.st_size, status.st_mtime_ns))
    except BROKEN as error:
        raise ConfigError(f"{KEY}={path}: {reason(error)}") from None


@lru_cache(maxsize=4)
def _read_version(path: str, version: tuple[int, ...]) -> Absences:
    import pandas as pd

    frame = frames.read_file(regular(path), {*SECONDS, *ROUNDS})
    present = [names for names in (SECONDS, ROUNDS) if all(map(frame.find, names))]
    if len(present) != 1:
        wanted = f"either the columns {','.join(SECONDS)} or {','.join(ROUNDS)}"
        raise ConfigError(f"{KEY}={path}: needs {wanted}; it has {listed(frame.table.columns)}")
    (names,) = present
    table = frame.table[[frame.find(name) for name in names]].dropna(how="all")
    (worker, _), (start, _), (end, is_word) = (cells.numbers(table[name], frame.decimal) for name in table)
    end = np.where(np.isnan(end) & ~is_word, inf, end)
    in_rounds = names == ROUNDS
    unit = "a whole number" if in_rounds else "a number"
    checks = (
        (0, _is_time(worker, whole=True) & (worker < 2**53), "must be a whole number from 0"),
        (1, _is_time(start, whole=in_rounds) & (start < inf), f"must be {unit} from 0"),
        (2, _is_time(end, whole=in_rounds), f"must be {unit} from 0, or empty if the worker never returns"),
        (2, end >= start, f"is before its {names[1]}; swap or correct them"),
    )
    for column, is_valid, requirement in checks:
        if not is_valid.all():
            row = int(is_valid.argmin())
            cell = table.iloc[:, column].iloc[row]
            problem = f"{names[column]}={'' if pd.isna(cell) else cells.tidy(cell)[:40]} {requirement}"
            raise ConfigError(_describe_row(path, table.index[row], problem))
    rows = pd.DataFrame({"worker": worker, "start": start, "end": end}, table.index)
    return Absences(path, rows, in_rounds=in_rounds)


def _is_time(values: Numbers, *, whole: bool) -> NDArray[np.bool_]:
    return (values >= 0) & (values == np.floor(values) if whole else True)


def _describe_row(path: str, row: int, problem: str) -> str:
    line = next(islice(frames.list_lines(regular(path), {*SECONDS, *ROUNDS}), row, None), None)
    return f"{KEY}={path}: {f'line {line}' if line else f'row {row + 1}'}: {problem}"
