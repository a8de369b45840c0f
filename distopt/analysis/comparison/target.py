"""The target of a comparison for which the user has named none."""

from collections.abc import Sequence
from typing import NamedTuple

import numpy as np

from distopt.analysis.comparison.grid import Key, identify_workload
from distopt.analysis.comparison.rows import Measured
from distopt.analysis.easier import round_up
from distopt.analysis.goal import HOLD
from distopt.metrics.convergence import find_best_held, to_hold, to_target
from distopt.runs.health import has_failed, has_lost_target
from distopt.schema import BUDGETS

#: a configuration is near the best one if it is within both shares: of the best one's progress, and of its value
NEAR_PROGRESS = 0.03
NEAR_VALUE = 0.25
#: the same shares for the second-best rival of a single optimizer
RUNNER_UP_PROGRESS = 0.2
RUNNER_UP_VALUE = 1.0


class Attainment(NamedTuple):
    """How far a configuration got. Costs are values of the metric with the sign that makes lower better."""

    cost: float  # the best that all its runs held; failed runs count only if it has no others
    initial_cost: float
    has_failed: bool


Rivals = dict[tuple[str, str], list[Attainment]]  # on one workload, by optimizer and rival


def default_target(measured: Sequence[Measured]) -> float:
    """Return the best value that two rivals hold on every workload; NaN if no run finished.

    A third one has no say, so that it cannot change who leads by coming last. Workloads on which optimizers meet
    decide. If there is none, the second rival counts only if it is not much worse, as a poor learning rate is.
    A rival whose best configurations are unstable or learnt nothing counts only if that is true of all.
    """
    workloads = _collect_attainments(measured)
    if not workloads:
        return float("nan")
    contested = [rivals for rivals in workloads if len({optimizer for optimizer, _ in rivals}) > 1]
    healthy_costs = []
    failed_costs = []
    for rivals in contested or workloads:
        ranking = sorted(map(_select_best, rivals.values()))
        leaders = [attainment for attainment in ranking if not attainment.has_failed][:2]
        if leaders and not contested:
            leaders = _select_near_best(leaders, RUNNER_UP_PROGRESS, RUNNER_UP_VALUE)
        healthy_costs += [attainment.cost for attainment in leaders]
        failed_costs += [attainment.cost for attainment in ranking[:2]]
    return _shorten_target(measured, max(healthy_costs or failed_costs))


def _shorten_target(measured: Sequence[Measured], cost: float) -> float:
    """Return a cost as a target, rounded to the easier side: to four digits, or as many more as change no time."""
    sign, better = measured[0].metric.sign, measured[0].metric.better
    curves = [curve for one in measured for curve in one.curves]

    def list_times(target: float) -> list[tuple[float, float]]:
        return [(to_target(curve, target, better), to_hold(curve, target, HOLD, better)) for curve in curves]

    times = list_times(sign * cost)
    rounded = (sign * round_up(str(cost), digits) for digits in range(4, 16))
    return next((target for target in rounded if list_times(target) == times), sign * cost)


def _collect_attainments(measured: Sequence[Measured]) -> list[Rivals]:
    """Return each rival's attainments on each workload. Budgets are pooled, so a short trial lowers no target."""
    workloads: dict[Key, Rivals] = {}
    for one in measured:
        attainment = _measure_attainment(one)
        if attainment is None:
            continue
        workload = identify_workload(one.configuration, ignored=(*BUDGETS, "stop.", "evaluate."))
        rivals = workloads.setdefault(workload, {})
        rivals.setdefault((one.configuration.optimizer, one.configuration.rival), []).append(attainment)
    return list(workloads.values())


def _measure_attainment(measured: Measured) -> Attainment | None:
    metric = measured.metric
    attainments = []
    for run, curve in zip(measured.configuration.runs, measured.curves, strict=True):
        held = find_best_held(curve, HOLD, metric.better)
        if run.finished and not np.isnan(held):
            if not has_failed(run) and has_lost_target(run, metric, measured.split, held):
                held = curve.y[-1]
            attainments.append(Attainment(metric.sign * held, metric.sign * curve.y[0], has_failed(run)))
    healthy = [attainment for attainment in attainments if not attainment.has_failed]
    return max(healthy or attainments, key=lambda attainment: attainment.cost, default=None)


def _select_best(attainments: Sequence[Attainment]) -> Attainment:
    """Return a rival's best healthy configuration, or its best failed one if no healthy one comes near that."""
    near_best = _select_near_best(attainments, NEAR_PROGRESS, NEAR_VALUE)
    return min(near_best, key=lambda attainment: (attainment.has_failed, attainment.cost))


def _select_near_best(attainments: Sequence[Attainment], progress_share: float, value_share: float) -> list[Attainment]:
    best = min(attainments, key=lambda attainment: attainment.cost)
    progress = abs(best.initial_cost - best.cost)
    tolerance = min(progress_share * progress, value_share * abs(best.cost))
    return [attainment for attainment in attainments if attainment.cost <= best.cost + tolerance]
