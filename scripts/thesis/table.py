"""The measured cells of workers × window beside the published ones."""

import numpy as np
import pandas as pd

from distopt.metrics.efficiency import temporal_efficiency
from scripts.thesis import fit, published
from scripts.thesis.store import Store
from scripts.thesis.studies import WINDOWS, WORKERS
from scripts.thesis.summaries import Summary, as_curve

CELLS = pd.MultiIndex.from_product([WORKERS, WINDOWS], names=["workers", "window"])
MEASURED = ("validation", "train", "workers_train", "time_s")


def efficiency(a: Summary, b: Summary, curve: str) -> float:
    """Return the temporal efficiency E(a, b) by the areas under a curve of two summaries."""
    return temporal_efficiency(as_curve(a[curve]), as_curve(b[curve]))


def cells(store: Store) -> pd.DataFrame:
    """Return one row per cell, with NaN where a run is missing.

    Columns: OPTIMIZER_WHAT for the measurements in `MEASURED`, with the cluster's start in the time; `e_workers` and
    `e_center`, E(AGN, AEASGD) by the workers' and the center's training accuracy; the published columns with the prefix
    `published_`.
    """
    names = [f"{optimizer}_{what}" for optimizer in ("agn", "aeasgd", "adag") for what in MEASURED]
    frame = pd.DataFrame(np.nan, CELLS, [*names, "e_workers", "e_center"])
    for workers, window in CELLS:
        found = [each for study in ("table", "adag") for each in store.pick(study, workers=workers, window=window)]
        runs = {each["optimizer"]: each for each in found}
        row = {f"{name}_{what}": run[what] for name, run in runs.items() for what in MEASURED}
        if runs.keys() >= {"agn", "aeasgd"}:
            row["e_workers"] = efficiency(runs["agn"], runs["aeasgd"], "workers_curve")
            row["e_center"] = efficiency(runs["agn"], runs["aeasgd"], "train_curve")
        frame.loc[(workers, window), list(row)] = list(row.values())
    frame[[name for name in names if name.endswith("time_s")]] += fit.cluster().start_s
    theirs = published.cells().rename(columns={"temporal_efficiency_agn_over_aeasgd": "e"})
    return frame.join(theirs.add_prefix("published_"))


def distances(frame: pd.DataFrame) -> pd.Series:
    """Return measured minus published validation accuracy of the runs that are made."""
    each = {name: frame[f"{name}_validation"] - frame[f"published_{name}_val_acc"] for name in ("agn", "aeasgd")}
    return pd.concat(each).dropna()
