"""How fast bytes take the lines while a run goes on, and how much of its exchanges is hidden behind computing.

An exchange begins when a worker's window ends, and ends when the worker has the reply. Rows of commits tell both: with
the seconds of its windows and between them a worker's time is known, and `hidden_s` are seconds of an exchange in which
it computed. The bytes of an exchange count as spread evenly over it.
"""

import numpy as np
import numpy.typing as npt
import pandas as pd

from distopt.metrics.tables import Table, successive
from distopt.records import WIDE

EXCHANGE = pd.Index(["begin", "seconds", "hidden_s", "bytes"])
BURST = 1e-3  # of a local step: the least that an exchange takes here, where networks are ideal


def sent(commits: Table, *, twice: bool = False) -> npt.NDArray[np.float64]:
    """Return the bytes that each commit put on the lines, also on those between regions.

    Args:
        commits: of a run.
        twice: each message is in `bytes_up` of who sent it, and in `bytes_down` of who received it.
    """
    names = ("bytes_up", *WIDE) if twice else ("bytes_up", "bytes_down", *WIDE)
    return np.sum([np.asarray(commits[name], np.float64) for name in names if name in commits], axis=0)


def exchanges(commits: Table, *, twice: bool = False) -> pd.DataFrame:
    """Return the exchanges of workers whose end is known, that is all but each worker's last one.

    Columns: `begin`, seconds since the run's start; `seconds`; `hidden_s` of these; `bytes`, see `sent`. None of it is
    known of commits without times.
    """
    if not {"compute_s", "exchange_s"} <= set(commits):
        return pd.DataFrame(columns=EXCHANGE, dtype=float)
    waited, worker = np.asarray(commits["exchange_s"], np.float64), np.asarray(commits["worker"])
    hidden = np.asarray(commits["hidden_s"]) if "hidden_s" in commits else 0.0 * waited
    ended = pd.Series(waited + np.asarray(commits["compute_s"])).groupby(worker).cumsum().to_numpy()  # compensated
    rows, after = successive(worker)
    found = np.stack([ended[rows], (waited + hidden)[after], hidden[after], sent(commits, twice=twice)[rows]], axis=1)
    return pd.DataFrame(found[~np.isnan(found).any(axis=1)], columns=EXCHANGE)


def hidden_share(found: pd.DataFrame) -> float:
    """Return the share of the seconds of all `exchanges` in which their workers computed; NaN if none took time."""
    total = float(found["seconds"].sum())
    return float(found["hidden_s"].sum()) / total if total > 0 else float("nan")


def peak(commits: Table, found: pd.DataFrame) -> float:
    """Return the most bytes that all lines together carried within the time of a mean local step, per second.

    Args:
        commits: of a run.
        found: their `exchanges`.
    """
    width = float(np.nansum(commits["compute_s"])) / float(commits["steps"].sum()) if len(found) else 0.0
    if width <= 0:
        return float("nan")
    begin, seconds, size = (found[name].to_numpy(float) for name in ("begin", "seconds", "bytes"))
    seconds = np.maximum(seconds, BURST * width)
    rate = size / seconds
    times = np.concatenate([begin, begin + seconds])
    order = np.argsort(times, kind="stable")
    times, rates = times[order], np.cumsum(np.concatenate([rate, -rate])[order])
    carried = np.concatenate([[0.0], np.cumsum(rates[:-1] * np.diff(times))])  # until each of these times
    before, after = (np.interp(times + shift, times, carried) for shift in (-width, width))
    return float(max((carried - before).max(), (after - carried).max())) / width
