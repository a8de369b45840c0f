"""A run's health: what its loss curves say about how training went, and about what a larger budget would bring.

`python -m scripts.health` measures how often the verdicts are wrong. Set thresholds only on its calibration problems.
"""

import math
from collections.abc import Sequence
from enum import StrEnum
from typing import NamedTuple
from weakref import WeakKeyDictionary

import numpy as np
import scipy

from distopt.metrics.convergence import curve, reached
from distopt.records import SUBOPTIMALITY, Metric
from distopt.runs.losses import LossCurve, read_loss_curves
from distopt.runs.results import Run

FEWEST = 4  # evaluations from which a curve has a shape
SETTLING = 0.25  # share of the updates in which the loss may overshoot
RELAPSE = 0.25  # share of the loss's whole decrease that an unstable run gives back
NOISE = 0.05  # share of the untrained model's loss that is no relapse, however small the whole decrease
EXPLODED = 10.0  # factor over its value at the target from which a final training loss has exploded
GROWING = 2.0  # the same for a loss that ends at its highest since then
NEGLIGIBLE = 0.01  # share of the untrained or the constant prediction's loss that is no progress
TAIL = (0.6, 1.0)  # shares of the progress between which the trend at the end is estimated
BEFORE_ANNEALING = (0.3, 0.8)  # the same for the trend before a schedule has lowered the learning rate much
FALL = 0.08  # share of the loss by which an improving run falls when its progress doubles
FALL_OF_DECREASE = 0.25  # or this share of its decrease below the baseline, since most of a loss may be irreducible
STEEP = 0.1  # share of that decrease from which the fall is worth a larger budget
FLAT = 0.025  # share of the loss, and of its distance from the baseline, by which a converged run changes at most
FLAT_LEVEL = 0.9  # the confidence with which the trend must be within that, on either side
RISE = 0.2  # share of the best loss by which a run that is past its best ends above it
VISIBLE = 0.005  # share of the baseline below which a rise is noise around 0
ZERO = 1e-6  # share of the baseline below which a loss counts as 0


class Health(StrEnum):
    """The verdicts on a run."""

    CONVERGED = "converged"
    IMPROVING = "still improving"
    PAST_BEST = "past its best"
    UNSTABLE = "unstable"
    LEARNT_NOTHING = "learnt nothing"
    NO_VERDICT = "no verdict"  # nothing went wrong, and the trend is neither clearly flat nor steep


class Diagnosis(NamedTuple):
    """A verdict, and what in the curves supports it."""

    health: Health
    evidence: str
    overfits: bool = False  # the validation loss rose, and the training loss did not
    falls_steeply: bool = False  # see `STEEP`


class Trend(NamedTuple):
    """How much a loss falls when the progress doubles, by a regression; NaN if there are too few evaluations."""

    fall: float = math.nan
    error: float = math.nan  # the standard error
    degrees_of_freedom: int = 0


_DIAGNOSES: WeakKeyDictionary[Run, Diagnosis | None] = WeakKeyDictionary()


def diagnose_run(run: Run) -> Diagnosis | None:
    """Return a run's health; None if it was cut off, or has too few evaluations to tell."""
    if run.status == "diverged":
        return Diagnosis(Health.UNSTABLE, "it diverged")
    if not run.finished:
        return None
    if run not in _DIAGNOSES:
        _DIAGNOSES[run] = diagnose_curves(read_loss_curves(run), run.info.get("constant_loss"))
    return _DIAGNOSES[run]


def diagnose_curves(curves: Sequence[LossCurve], constant_loss: float | None) -> Diagnosis | None:
    """Return the verdict on the training and validation curve, or on either alone; None if they are too short.

    Stability is judged by the training loss, since overfitting raises the validation loss of a stable run.

    Args:
        curves: that of the training set first.
        constant_loss: the training loss of the best constant prediction, if it is known.
    """
    usable = [loss for loss in curves if loss.values.size >= FEWEST and np.isfinite(loss.values[0])]
    if not usable:
        return None
    train = usable[0]
    validation = usable[-1]
    baseline = min(validation.values[0], constant_loss or math.inf)  # the loss that takes no training
    return (
        _find_relapse(train)
        or _find_stagnation(train, constant_loss)
        or _find_rise(validation, train, baseline)
        or _find_fall(validation, baseline)
        or _find_plateau(validation, baseline)
        or Diagnosis(Health.NO_VERDICT, _describe_trend(validation))
    )


def read_health(run: Run) -> Health | None:
    """Return the verdict of `diagnose_run` without its evidence."""
    diagnosis = diagnose_run(run)
    return diagnosis.health if diagnosis else None


def has_failed(run: Run) -> bool:
    """Return whether a run is unstable or learnt nothing, so that it needs other settings and not another budget."""
    return read_health(run) in (Health.UNSTABLE, Health.LEARNT_NOTHING)


def is_unstable(run: Run) -> bool:
    """Return whether a run diverged, or its training loss relapsed."""
    return read_health(run) is Health.UNSTABLE


def has_lost_target(run: Run, metric: Metric, split: str, target: float) -> bool:
    """Return whether a run diverged, or ends on the wrong side of a target because it is unstable or explodes slowly.

    Such a run has not held the target, however long it was there before.
    """
    if run.status == "diverged":
        return True
    updates, values = curve(run.columns, metric.name, split, "updates")
    is_at_target = reached(values, target, metric.better)
    if is_at_target[-1:].any():
        return False
    return is_unstable(run) or (bool(is_at_target.any()) and _explodes_after(run, updates[is_at_target][0]))


def _explodes_after(run: Run, update: float) -> bool:
    """Return whether the training loss ends far above its value at an update, which may be far below its first one."""
    name = SUBOPTIMALITY.name if SUBOPTIMALITY.name in run.columns else "loss"  # without the irreducible part
    updates, losses = curve(run.columns, name, "train", "updates")
    later = losses[updates >= update]
    if not later.size:
        return False
    factor = GROWING if later[-1] == later.max() else EXPLODED
    return bool(later[-1] - later[0] > (factor - 1) * abs(later[0]))


def _find_relapse(loss: LossCurve) -> Diagnosis | None:
    values = loss.values
    lowest = np.minimum.accumulate(values)
    relapses = np.where(loss.updates > SETTLING * loss.updates[-1], values - lowest, 0.0)
    worst = int(relapses.argmax())
    if relapses[worst] <= max(RELAPSE * (values[0] - lowest[-1]), NOISE * abs(values[0])):
        return None
    rise = f"from {lowest[worst]:.4g} to {values[worst]:.4g} by update {loss.updates[worst]:,.0f}"
    return Diagnosis(Health.UNSTABLE, f"the {loss.split} loss rose {rise}")


def _find_stagnation(loss: LossCurve, constant_loss: float | None) -> Diagnosis | None:
    first, last = loss.values[[0, -1]]
    if first - last <= NEGLIGIBLE * abs(first):
        return Diagnosis(Health.LEARNT_NOTHING, f"the {loss.split} loss began at {first:.4g} and ended at {last:.4g}")
    if not constant_loss or last < (1 - NEGLIGIBLE) * constant_loss:
        return None
    if _find_fall(loss, first):  # it may only be passing by
        return None
    evidence = f"the {loss.split} loss ended at {last:.4g}, and the best constant prediction has {constant_loss:.4g}"
    return Diagnosis(Health.LEARNT_NOTHING, evidence)


def _find_rise(validation: LossCurve, train: LossCurve, baseline: float) -> Diagnosis | None:
    position = int(validation.values.argmin())
    best = validation.values[position]
    last = validation.values[-1]
    if last - best <= max(RISE * abs(best), VISIBLE * abs(baseline)):
        return None
    update = validation.updates[position]
    evidence = f"the {validation.split} loss rose to {last:.4g} from its best, {best:.4g} at update {update:,.0f}"
    overfits = train.values[-1] < np.interp(update, train.updates, train.values)
    return Diagnosis(Health.PAST_BEST, evidence, bool(overfits))


def _find_fall(loss: LossCurve, baseline: float) -> Diagnosis | None:
    tail = _select_stretch(loss, *TAIL)
    first, before, last = loss.values[[0, tail.start, -1]]
    if abs(last) <= ZERO * abs(baseline) or last >= before:
        return None
    fall = _estimate_fall(loss, tail)
    lasting_fall = fall
    if _is_annealed(loss):  # annealing removes noise only once, so the loss must have been falling before it too
        lasting_fall = min(fall, _estimate_fall(loss, _select_stretch(loss, *BEFORE_ANNEALING)))
    decrease = baseline - last if last < baseline else abs(first - last)
    if lasting_fall <= FALL * abs(last) and fall <= FALL_OF_DECREASE * decrease:
        return None
    change = f"from {before:.4g} to {last:.4g} since update {loss.updates[tail.start]:,.0f}"
    evidence = f"the {loss.split} loss was still falling at the end ({change})"
    return Diagnosis(Health.IMPROVING, evidence, falls_steeply=bool(fall > STEEP * decrease))


def _find_plateau(loss: LossCurve, baseline: float) -> Diagnosis | None:
    """Return the verdict if the trend is significantly flat: an equivalence test, which noise cannot pass."""
    last = loss.values[-1]
    trend = _fit_trend(loss, _select_stretch(loss, *TAIL))
    largest_change = abs(trend.fall) + trend.error * scipy.special.stdtrit(trend.degrees_of_freedom, FLAT_LEVEL)
    is_flat = largest_change <= FLAT * min(abs(last), abs(baseline - last))
    if is_flat or abs(last) <= ZERO * abs(baseline):
        return Diagnosis(Health.CONVERGED, f"the {loss.split} loss levelled off at {last:.4g}")
    return None


def _describe_trend(loss: LossCurve) -> str:
    tail = _select_stretch(loss, *TAIL)
    before, last = loss.values[[tail.start, -1]]
    change = f"the {loss.split} loss went from {before:.4g} to {last:.4g} since update {loss.updates[tail.start]:,.0f}"
    trend = _fit_trend(loss, tail)
    if math.isnan(trend.fall):
        return change
    return f"{change}; its trend is {-trend.fall:+.2g} ± {trend.error:.2g} per doubling of the training"


def _is_annealed(loss: LossCurve) -> bool:
    """Return whether the learning rate in the last tenth of a run was below half of its mean."""
    late_progress = loss.progress[-1] - np.interp(0.9 * loss.updates[-1], loss.updates, loss.progress)
    return bool(late_progress < 0.05 * loss.progress[-1])


def _select_stretch(loss: LossCurve, first_share: float, last_share: float) -> slice:
    """Return the evaluations between two shares of the progress: at least three, and not the untrained model's."""
    start = int(np.abs(loss.progress - first_share * loss.progress[-1]).argmin())
    stop = int(np.searchsorted(loss.progress, last_share * loss.progress[-1], side="right"))
    stop = max(stop, FEWEST)
    return slice(max(1, min(start, stop - 3)), stop)


def _estimate_fall(loss: LossCurve, stretch: slice) -> float:
    """Return the fall of the trend less its standard error; 0 if it is unknown."""
    trend = _fit_trend(loss, stretch)
    return 0.0 if math.isnan(trend.fall) else trend.fall - trend.error


def _fit_trend(loss: LossCurve, stretch: slice) -> Trend:
    progress = loss.progress[stretch]
    values = loss.values[stretch]
    is_usable = (progress > 0) & np.isfinite(values)
    doublings = np.log2(progress[is_usable])
    if doublings.size < 3 or np.ptp(doublings) == 0:
        return Trend()
    (slope, _), covariance = np.polyfit(doublings - doublings.mean(), values[is_usable], deg=1, cov=True)
    return Trend(float(-slope), float(np.sqrt(covariance[0, 0])), doublings.size - 2)
