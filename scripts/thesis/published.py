"""The thesis's numbers."""

from functools import cache
from pathlib import Path

import pandas as pd

TABLE = Path(__file__).parents[2] / "results" / "published" / "thesis" / "published" / "agn_vs_aeasgd.csv"

#: Figure 4.2, read by eye: the updates between two commits of a worker, in a run of ADAG with 20 workers and window 15
STALENESS_CELL = (20, 15)
STALENESS_TIME_S = 1855.0  # of that run
LEVELS = (0.05, 0.25, 0.75, 0.95)
QUANTILES = (7, 17, 22, 29)
MODE_SHARE = 0.11


@cache
def cells() -> pd.DataFrame:
    """Return tables 3.1 and 3.2, indexed by workers and window."""
    return pd.read_csv(TABLE).set_index(["workers", "window"])


def curve(workers: int, window: int) -> pd.DataFrame:
    """Return AGN's training accuracy in figure 3.10: the median height of its pixels in every five seconds.

    The figure ends at 90 %, and lines cover each other; such times have no row.
    """
    return pd.read_csv(TABLE.with_name("agn_curves.csv")).query(f"workers == {workers} and window == {window}")


def runs() -> pd.DataFrame:
    """Return one row per run of these tables: optimizer, workers, window, time_s, train_acc, val_acc."""
    parts = {
        name: cells().filter(regex=f"^{name}_").rename(columns=lambda column: column.partition("_")[2])
        for name in ("agn", "aeasgd")
    }
    return pd.concat(parts, names=["optimizer"]).reset_index()
