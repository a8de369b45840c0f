"""A run's health: what its loss curves say about how training went."""

import math
from enum import StrEnum
from typing import NamedTuple

import numpy as np

from distopt.metrics.convergence import Curve, curve
from distopt.runs.results import Run

FEWEST = 4  # evaluations from which a curve has a shape
LAST = 0.25  # share of the updates that counts as the end of a run
FAST = 0.05  # share of the loss's whole decrease that an improving run gains at its end
RELAPSE = 0.25  # share of the loss's whole decrease that an unstable run gives back
SETTLING = 0.25  # share of the updates in which the loss may overshoot
NEGLIGIBLE = 0.01  # share of the untrained model's loss that is no progress
NOISE = 0.05  # share of it that is no relapse, however small the whole decrease


class Health(StrEnum):
    """The verdicts on a run."""

    CONVERGED = "converged"
    IMPROVING = "still improving"
    UNSTABLE = "unstable"
    LEARNT_NOTHING = "learnt nothing"

    @property
    def is_failure(self) -> bool:
        """Whether the run needs other settings, and not only a larger budget."""
        return self in (Health.UNSTABLE, Health.LEARNT_NOTHING)


class Diagnosis(NamedTuple):
    """A verdict, and what in the curves supports it."""

    health: Health
    evidence: str


def diagnose_run(run: Run) -> Diagnosis | None:
    """Return a run's health; None if it was cut off, or has too few evaluations to tell.

    Stability is judged by the training loss, since overfitting raises the validation loss of a stable run.
    """
    if run.status == "diverged":
        return Diagnosis(Health.UNSTABLE, "it diverged")
    losses = {split: curve(run.columns, "loss", split, "updates") for split in ("train", "validation")}
    splits = [split for split, loss in losses.items() if loss.y.size >= FEWEST and np.isfinite(loss.y[0])]
    if not run.finished or not splits:
        return None
    trained, held_out = splits[0], splits[-1]
    classes = run.info.get("classes") if run.info.get("kind") == "classes" else None
    return (
        _find_relapse(losses[trained], f"the {trained} loss")
        or _find_stagnation(losses[trained], f"the {trained} loss", classes)
        or _judge_end(losses[held_out], f"the {held_out} loss")
    )


def has_failed(run: Run) -> bool:
    """Return whether a run is unstable or learnt nothing."""
    diagnosis = diagnose_run(run)
    return diagnosis is not None and diagnosis.health.is_failure


def is_improving(run: Run) -> bool:
    """Return whether a run was still improving at its end."""
    diagnosis = diagnose_run(run)
    return diagnosis is not None and diagnosis.health is Health.IMPROVING


def _find_relapse(loss: Curve, name: str) -> Diagnosis | None:
    updates, values = loss
    lowest = np.minimum.accumulate(values)
    relapses = np.where(updates > SETTLING * updates[-1], values - lowest, 0.0)
    worst = int(relapses.argmax())
    if relapses[worst] <= max(RELAPSE * (values[0] - lowest[-1]), NOISE * abs(values[0])):
        return None
    rise = f"from {lowest[worst]:.4g} to {values[worst]:.4g} by update {updates[worst]:,.0f}"
    return Diagnosis(Health.UNSTABLE, f"{name} rose {rise}")


def _find_stagnation(loss: Curve, name: str, classes: object) -> Diagnosis | None:
    first, last = loss.y[[0, -1]]
    if first - last <= NEGLIGIBLE * abs(first):
        return Diagnosis(Health.LEARNT_NOTHING, f"{name} began at {first:.4g} and ended at {last:.4g}")
    is_at_chance = isinstance(classes, int) and classes > 1 and -NEGLIGIBLE < last / math.log(classes) - 1 < NOISE
    if is_at_chance and (np.diff(loss.y) > 0).any():  # as a network whose units have died; a steady fall only passes by
        return Diagnosis(Health.LEARNT_NOTHING, f"{name} ended at {last:.4g}, which is chance for {classes} classes")
    return None


def _judge_end(loss: Curve, name: str) -> Diagnosis:
    updates, values = loss
    before = float(np.interp((1 - LAST) * updates[-1], updates, np.minimum.accumulate(values)))
    change = f"{before:.4g} to {values[-1]:.4g} in the last quarter"
    if before - values[-1] >= FAST * (values[0] - values[-1]) > 0:
        return Diagnosis(Health.IMPROVING, f"{name} was still falling fast at the end ({change})")
    return Diagnosis(Health.CONVERGED, f"{name} went from {change}")
