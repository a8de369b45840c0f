"""The table that `cluster.failures.trace` names: which worker is absent from when to when."""

from bisect import bisect_right
from math import inf

import numpy as np
from numpy.typing import NDArray

from distopt.datasets.numeric_tables import Numbers, NumericTable, read_table

KEY = "cluster.failures.trace"
SECONDS, ROUNDS = ("worker", "start_s", "end_s"), ("worker", "start_round", "end_round")
ONE_WORKER = f"this run has only worker 0, so remove the others' rows, or set {KEY}=null"


class Absences:
    """Intervals [start, end) in seconds, or in completed rounds; with client sampling they are those of clients.

    The rows of the table may overlap. A wrong one raises ConfigError.
    """

    def __init__(self, table: NumericTable) -> None:
        import pandas as pd

        self.path = table.path
        self.in_rounds = table.header == ROUNDS
        self._table = table
        workers = table.read_workers()
        starts, ends = _read_intervals(table)
        ordered = pd.DataFrame({"worker": workers, "start": starts, "end": ends}).sort_values(["worker", "start"])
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
        workers = self._table.read_workers()
        row = int((workers >= count).argmax())
        remedy = f"number them from 0 to {count - 1}, or raise workers" if count > 1 else ONE_WORKER
        return [self._table.describe_row(row, f"there is no worker {workers[row]}; {remedy}")]

    def find_span(self) -> tuple[float, float] | None:
        """Return the first and the last moment after 0 at which a worker leaves or returns; None if there is none."""
        changes = np.concatenate([self.starts, self.ends])
        changes = changes[(changes > 0) & (changes < inf)]
        return (float(changes.min()), float(changes.max())) if changes.size else None


def read_absences(path: str) -> Absences:
    """Read a table of absences, once for each version of its file; raises ConfigError."""
    return read_table(KEY, path, (SECONDS, ROUNDS), Absences)


def _read_intervals(table: NumericTable) -> tuple[Numbers, Numbers]:
    """Return the start and the end of each row; raises ConfigError."""
    _, start_name, end_name = table.header
    starts = table.read_column(start_name)
    ends = table.read_column(end_name, blank=inf)
    in_rounds = table.header == ROUNDS
    requirement = f"must be {'a whole number' if in_rounds else 'a number'} from 0"
    table.require(start_name, _is_time(starts, whole=in_rounds) & (starts < inf), requirement)
    table.require(end_name, _is_time(ends, whole=in_rounds), f"{requirement}, or empty if the worker never returns")
    table.require(end_name, ends >= starts, f"is before its {start_name}; swap or correct them")
    return starts, ends


def _is_time(values: Numbers, *, whole: bool) -> NDArray[np.bool_]:
    return (values >= 0) & (values == np.floor(values) if whole else True)
