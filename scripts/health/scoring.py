"""Compares the verdict on each short run with what four times its budget brought."""

from collections.abc import Mapping, Sequence
from typing import Any

import numpy as np
import pandas as pd

from distopt.runs.health import Health, diagnose_curves
from distopt.runs.losses import LossCurve
from scripts.health.problems import HELD_OUT

LARGE_GAIN = 0.25  # share of its validation loss that a converged run must not lose later
SMALL_GAIN = 0.05  # that a flat run loses at most
ZERO = 1e-6  # share of the untrained model's loss that is added to every loss, so that rounding is no gain
Row = Mapping[Any, Any]


def judge_curves(curves: pd.DataFrame, stride: int = 1) -> pd.DataFrame:
    """Return the curves with `health`, as every `stride`-th evaluation gives it, and their `gain` and `is_flat`."""
    rows = curves.to_dict("records")
    return curves.assign(
        health=[str(_diagnose(row, stride)) for row in rows],
        gain=[_measure_gain(row) for row in rows],
        is_flat=[_is_flat(row) for row in rows],
        is_held_out=curves["problem"].isin(HELD_OUT),
    )


def tabulate_errors(curves: pd.DataFrame) -> str:
    """Return the Markdown table of the manual."""
    headers = ["problems", "evaluations", "runs", "converged", "of these, gain 5 %", "gain a quarter"]
    headers += ['flat runs called "converged"', "no verdict", "of these, gain a quarter"]
    lines = [_format_row(headers), "|---" * len(headers) + "|"]
    for stride in (1, 4):
        for is_held_out, runs in judge_curves(curves, stride).groupby("is_held_out"):
            converged = runs[runs["health"] == Health.CONVERGED]
            problems = "held out" if is_held_out else "calibration"
            evaluations = len(runs["updates"].iloc[0][stride::stride])
            unjudged = runs[runs["health"] == Health.NO_VERDICT]
            premature = [(converged["gain"] >= gain).sum() for gain in (SMALL_GAIN, LARGE_GAIN)]
            recognized = f"{converged['is_flat'].sum()} of {runs['is_flat'].sum()}"
            cells = [problems, evaluations, len(runs), len(converged), *premature, recognized]
            lines.append(_format_row([*cells, len(unjudged), (unjudged["gain"] >= LARGE_GAIN).sum()]))
    return "\n".join(lines)


def _format_row(cells: Sequence[object]) -> str:
    return f"| {' | '.join(map(str, cells))} |"


def _diagnose(row: Row, stride: int) -> Health | None:
    curves = []
    for split in ("train", "validation"):
        arrays = (row[column][::stride].astype(float) for column in ("updates", "progress", split))
        curves.append(LossCurve(split, *arrays))
    constant_loss = None if np.isnan(row["constant_loss"]) else row["constant_loss"]
    diagnosis = diagnose_curves(curves, constant_loss)
    return diagnosis.health if diagnosis else None


def _smooth_loss(row: Row, column: str, evaluations: int) -> "pd.Series[float]":
    losses = pd.Series(row[column], dtype=float) + ZERO * row["validation"][0]
    return losses.rolling(evaluations).median()


def _measure_gain(row: Row) -> float:
    """Return the share by which the long run's lowest validation loss is below the short run's last, both smoothed."""
    return float(1 - _smooth_loss(row, "future", 20).min() / _smooth_loss(row, "validation", 5).iloc[-1])


def _is_flat(row: Row) -> bool:
    """Return whether a short run has learnt something, ends near its best, and gains little from more training."""
    validation = _smooth_loss(row, "validation", 5)
    has_learnt = row["train"][-1] < 0.95 * np.fmin(row["train"][0], row["constant_loss"])
    ends_near_best = validation.iloc[-1] <= 1.1 * validation.min()
    return bool(has_learnt and ends_near_best and _measure_gain(row) < SMALL_GAIN)
