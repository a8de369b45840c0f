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
#: the same shares for the second-best configuration of a single optimizer
RUNNER_UP_PROGRESS = 0.2
RUNNER_UP_VALUE = 1.0


class Attainment(NamedTuple):
    """How far a configuration got. Costs are values of the metric with the sign that makes lower better."""

    cost: float  # the best that all its runs held; failed runs count only if it has no others
    initial_cost: float
    has_failed: bool


def default_target(measured: Sequence[Measured]) -> float:
    """Return the best value that each optimizer's best configuration holds on every workload; NaN if no run finished.

    Workloads on which optimizers meet decide. If there is none, the configurations near the best also hold the target,
    and so does a good runner-up, since a target that one configuration alone reaches compares nothing.
    An optimizer whose best configurations are unstable or learnt nothing counts only if that is true of all.
    """
    workloads = _collect_attainments(measured)
    if not workloads:
        return float("nan")
    contested = [optimizers for optimizers in workloads if len(optimizers) > 1]
    healthy_costs = []
    failed_costs = []
    for optimizers in contested or workloads:
        for attainments in optimizers.values():
            near_best = _select_near_best(attainments, NEAR_PROGRESS, NEAR_VALUE)
            costs = [attainment.cost for attainment in near_best if not attainment.has_failed]
            if not costs:
                failed_costs.append(min(attainment.cost for attainment in near_best))
            elif contested:
                healthy_costs.append(min(costs))
            else:
                healthy_costs += costs + _list_leading_costs(attainments)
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


def _collect_attainments(measured: Sequence[Measured]) -> list[dict[str, list[Attainment]]]:
    """Return each optimizer's attainments on each workload. Budgets are pooled, so a short trial lowers no target."""
    workloads: dict[Key, dict[str, list[Attainment]]] = {}
    for one in measured:
        attainment = _measure_attainment(one)
        if attainment is None:
            continue
        workload = identify_workload(one.configuration, ignored=(*BUDGETS, "stop.", "evaluate."))
        optimizers = workloads.setdefault(workload, {})
        optimizers.setdefault(one.configuration.optimizer, []).append(attainment)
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


def _list_leading_costs(attainments: Sequence[Attainment]) -> list[float]:
    """Return the cost of the best healthy configuration, and of the runner-up unless that is much worse."""
    ranking = sorted(attainment for attainment in attainments if not attainment.has_failed)
    leaders = _select_near_best(ranking[:2], RUNNER_UP_PROGRESS, RUNNER_UP_VALUE)
    return [attainment.cost for attainment in leaders]


def _select_near_best(attainments: Sequence[Attainment], progress_share: float, value_share: float) -> list[Attainment]:
    best = min(attainments, key=lambda attainment: attainment.cost)
    progress = abs(best.initial_cost - best.cost)
    tolerance = min(progress_share * progress, value_share * abs(best.cost))
    return [attainment for attainment in attainments if attainment.cost <= best.cost + tolerance]
