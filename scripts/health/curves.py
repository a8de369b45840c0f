"""The stored curves: those of a short run, and the validation loss with four times its budget."""

from pathlib import Path
from typing import Any

import numpy as np
import pandas as pd

from distopt.runs.losses import read_loss_curves
from distopt.runs.results import Run
from scripts.health.problems import PROBLEMS, write_tables
from scripts.health.training import POINTS, train_problem

FILE = Path(__file__).parents[2] / "tests" / "data" / "loss_curves.parquet"


def collect_curves(folder: Path) -> pd.DataFrame:
    """Train all problems below a folder, and return a row for each short run that did not diverge."""
    write_tables(folder)
    rows = []
    for problem in PROBLEMS:
        for short_run, long_run in train_problem(problem, folder):
            if row := _tabulate_pair(short_run or long_run, long_run):
                rows.append({"problem": problem, **row})
    return pd.DataFrame(rows)


def _tabulate_pair(short_run: Run, long_run: Run) -> dict[str, Any] | None:
    curves = read_loss_curves(short_run)
    train = curves[0]
    validation = curves[-1]  # of an analytic function, its value
    if len(train.values) <= POINTS:
        return None
    short = slice(POINTS + 1)
    future = read_loss_curves(long_run)[-1].values[POINTS:]
    return {
        "optimizer": short_run.optimizer,
        "schedule": short_run.config["schedule"]["name"],
        "learning_rate": short_run.config["local"]["learning_rate"],
        "constant_loss": short_run.info["constant_loss"],
        "updates": train.updates[short].astype(np.float32),
        "progress": (train.progress[short] / train.progress[POINTS]).astype(np.float32),
        "train": train.values[short].astype(np.float32),
        "validation": validation.values[short].astype(np.float32),
        "future": future.astype(np.float32),
    }
