"""The measured cells of workers × window beside the published ones."""

import numpy as np
import pandas as pd

from distopt.metrics.efficiency import temporal_efficiency
from scripts.thesis import fit, published
from scripts.thesis.studies import WINDOWS, WORKERS, WORST
from scripts.thesis.summaries import as_curve
from scripts.tools.store import Store, Summary

CELLS = pd.MultiIndex.from_product([WORKERS, WINDOWS], names=["workers", "window"])
MEASURED = ("validation", "train", "workers_train", "time_s")


def efficiency(a: Summary, b: Summary, curve: str) -> float:
    """Return the temporal efficiency E(a, b) by the areas under a curve of two summaries."""
    return temporal_efficiency(as_curve(a[curve]), as_curve(b[curve]))


def cells(store: Store) -> pd.DataFrame:
    """Return one row per cell, with NaN where a run is missing.

    Columns: OPTIMIZER_WHAT for the measurements in `MEASURED`, with the cluster's start in the time; `e_workers` and
    `e_center`, E(AGN, AEASGD) by the workers' and the center's training accuracy; the published columns with the prefix
    `published_`. `immediate` is AGN with an immediate pull, and `agn_median` is over the seeds of the worst cell.
    """
    names = [f"{optimizer}_{what}" for optimizer in ("agn", "aeasgd", "immediate") for what in MEASURED]
    frame = pd.DataFrame(np.nan, CELLS, [*names, "e_workers", "e_center"])
    for workers, window in CELLS:
        runs = {each["optimizer"]: each for each in store.pick("table", workers=workers, window=window)}
        runs |= {each["study"]: each for each in store.pick("immediate", workers=workers, window=window)}
        row = {f"{name}_{what}": run[what] for name, run in runs.items() for what in MEASURED}
        if runs.keys() >= {"agn", "aeasgd"}:
            row["e_workers"] = efficiency(runs["agn"], runs["aeasgd"], "workers_curve")
            row["e_center"] = efficiency(runs["agn"], runs["aeasgd"], "train_curve")
        frame.loc[(workers, window), list(row)] = list(row.values())
    frame[[name for name in names if name.endswith("time_s")]] += fit.cluster().start_s
    ends = [run["validation"] for run in seeds(store)]
    frame.loc[WORST, "agn_median"] = np.median(ends) if len(ends) == 3 else np.nan
    theirs = published.cells().rename(columns={"temporal_efficiency_agn_over_aeasgd": "e"})
    return frame.join(theirs.add_prefix("published_"))


def seeds(store: Store, cell: tuple[int, int] = WORST) -> list[Summary]:
    """Return AGN's runs of a cell."""
    labels = {"optimizer": "agn", "workers": cell[0], "window": cell[1]}
    return store.pick("table", **labels) + store.pick("seeds", **labels)


def as_published(frame: pd.DataFrame) -> pd.DataFrame:
    """Return the cells with the published numbers in place of the measured ones, and NaN where there are none."""
    sources = {"e_workers": "e", "agn_median": "agn_val_acc"}
    for name in ("agn", "aeasgd"):
        sources |= {f"{name}_validation": f"{name}_val_acc", f"{name}_workers_train": f"{name}_train_acc"}
    ours = [column for column in frame if not str(column).startswith("published_")]
    return frame.assign(**{str(key): frame.get(f"published_{sources.get(str(key))}", np.nan) for key in ours})


def distances(frame: pd.DataFrame) -> pd.Series:
    """Return measured minus published validation accuracy of the runs that are made."""
    each = {name: frame[f"{name}_validation"] - frame[f"published_{name}_val_acc"] for name in ("agn", "aeasgd")}
    return pd.concat(each).dropna()


def scaling(store: Store, optimizer: str, gamma: float | None = None) -> list[Summary]:
    """Return a method's runs of the narrow network with the thesis's learning rate, by workers."""
    runs = store.pick("scaling", optimizer=optimizer, seed=0)
    return [run for run in runs if run.get("gamma") == gamma and "learning_rate" not in run]


def trough(run: Summary) -> float:
    """Return the center's lowest validation accuracy in the second half of a run's evaluations."""
    values = run["validation_curve"]["y"]
    return float(min(values[len(values) // 2 :]))
