"""How regular the order of an asynchronous run's commits is.

Round robin is the worst case for the stability of asynchronous methods: every commit has the same delay, so the delays
resonate. On a quadratic, Downpour's stability limit at `ROUND_ROBIN` is still within 15 % of round robin's.
"""

import numpy as np
import pandas as pd

from distopt.metrics.staleness import accepted

ROUND_ROBIN = 0.2  # `variation` up to which an order counts as nearly round robin
FEWEST_WORKERS, FEWEST_ROUNDS = 3, 2


def variation(commits: pd.DataFrame) -> float:
    """Return the coefficient of variation of the number of commits from one of a worker to its next; 0: round robin.

    It is taken while all workers are active: after each has committed, and until the first one stops. NaN if workers
    commit in synchronous rounds, and with too few workers or commits to tell.
    """
    worker = commits["worker"].reset_index(drop=True)
    workers = worker.nunique()
    if workers < FEWEST_WORKERS or not accepted(commits)["staleness"].any():
        return float("nan")
    if commits.groupby("update").size().median() >= workers:
        return float("nan")
    position = pd.Series(np.arange(len(worker))).groupby(worker)
    gaps = position.diff().loc[position.first().max() : position.last().min()].dropna()
    return float(gaps.std(ddof=0) / gaps.mean()) if len(gaps) >= FEWEST_ROUNDS * workers else float("nan")
