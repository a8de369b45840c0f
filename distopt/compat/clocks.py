"""Shared budgets and the clocks of schedules as releases up to 0.9 had them, for their stored runs."""

from collections.abc import Sequence
from math import inf

from distopt.compat.corrections import ABSENT_WORKERS, CLIENT_CLOCK, FITTED_SCHEDULE
from distopt.optimizers.schedules import is_stretched
from distopt.rules import DistributedOptimizer
from distopt.training.plan.budget import UNLIMITED, Budget
from distopt.training.plan.clock import calibrate_clock, choose_counter
from distopt.training.plan.sharing import equalize_limits
from distopt.training.schedule.clock import Pacing, ScheduleClock
from distopt.training.spec.resolve import RunSpec

SCALED = ("steps", "commits", "updates", "worker_steps")  # the counters of `schedule_scale`


def restore_former_budget(spec: RunSpec, divided: Budget, current: Budget, optimizer: DistributedOptimizer) -> Budget:
    """Return the budget of a release up to 0.8, given the workers' own limits and what today's makes of them."""
    if ABSENT_WORKERS.is_in(spec.release):  # a quorum's last windows were not cut
        return current if current.synchrony.barrier(current.workers) else current._replace(attendance=None)
    if spec.limits.is_shared and optimizer.is_lockstep(divided.workers, divided.window) and not divided.may_miss_rounds:
        return equalize_limits(divided)
    return divided._replace(is_shared=spec.limits.is_shared)


def choose_former_clock(spec: RunSpec, budget: Budget, unit: str) -> ScheduleClock:
    """Return the clock of a release up to 0.9, or of `clients.legacy`."""
    by_rounds = spec.recipe.clients.are_sampled and CLIENT_CLOCK.is_in(spec.release)
    if spec.recipe.schedule.get("clock") is None:
        by_rounds = spec.limits.has_separate_epochs
    clock = choose_counter(budget, unit, by_rounds=by_rounds and budget.has_local_epochs)._replace(unit=unit)
    if unit == "updates" and not ABSENT_WORKERS.is_in(spec.release):
        counter, divisor = ("steps", budget.window * budget.quorum) if budget.is_shared else ("updates", 1)
        clock = ScheduleClock(counter, divisor=divisor, unit=unit)
    elif clock.counter == "updates" and _spans_shrinking_quorums(spec, budget):
        clock = clock._replace(counter="commits", pacing=Pacing.from_limits([UNLIMITED] * budget.quorum))
    elif unit != "samples" and budget.may_miss_rounds and not budget.is_shared:
        clock = _count_missed_rounds(clock, spec, budget)
    return calibrate_clock(clock, spec, budget, budget.usable if FITTED_SCHEDULE.is_in(spec.release) else budget)


def _spans_shrinking_quorums(spec: RunSpec, budget: Budget) -> bool:
    """Return whether a schedule spans a budget whose updates have equal quorums, unless workers are away."""
    synchrony = budget.synchrony
    has_equal_quorums = synchrony.max_staleness is None and synchrony.quorums(budget.workers) == [budget.quorum]
    may_shrink = budget.quorum > 1 and spec.outages.are_expected
    return has_equal_quorums and may_shrink and budget.limited and is_stretched(spec.recipe.schedule)


def _count_missed_rounds(clock: ScheduleClock, spec: RunSpec, budget: Budget) -> ScheduleClock:
    """Return the clock behind a barrier: 0.7 counted rounds, 0.8 the workers that stay, and 0.9 all workers."""
    is_fitted, counts_steps = FITTED_SCHEDULE.is_in(spec.release), clock.counter != "commits"
    if budget.attendance is None or not (is_fitted or (budget.limited and is_stretched(spec.recipe.schedule))):
        return clock._replace(counter="round_steps" if counts_steps else "updates", pacing=None, first_round_size=None)
    staying = set(range(budget.workers))
    clock = clock._replace(counter="steps" if counts_steps else "commits")
    clock = clock._replace(first_round_size=budget.attendance.first_round_size)
    if (absences := spec.outages.absences) and not is_fitted and budget.clients == budget.workers:
        ignored = tuple(sorted(staying.intersection(absences.workers[absences.ends == inf].tolist())))
        if 0 < len(ignored) < budget.workers:
            staying -= set(ignored)
            clock = clock._replace(counter="staying_steps" if counts_steps else "commits", ignored=ignored)
            clock = clock._replace(first_round_size=len(staying - spec.outages.late_joiners or staying))
    limits = budget.steps.tolist() if counts_steps else budget.windows
    return clock._replace(pacing=Pacing.from_limits([limits[worker] for worker in staying]))


def select_scaled_counter(clock: ScheduleClock) -> str:
    """Return the counter whose total without outages, over that with them, scaled a clock in 0.9."""
    return clock.counter if clock.counter in SCALED else "worker_steps"


def scale_position(clock: ScheduleClock, factors: Sequence[float]) -> ScheduleClock:
    """Return the clock of 0.9, which kept its length under outages and advanced faster, by its `schedule_scale`."""
    scale = factors[SCALED.index(select_scaled_counter(clock))]
    if clock.unit == "samples":  # its position is the pace times the unscaled count
        return clock._replace(scale=scale, divisor=scale, pace=clock.pace * scale**2)
    has_scaled_pace = clock.first_round_size or clock.counter == "worker_steps"
    return clock._replace(scale=scale, pace=clock.pace * scale if has_scaled_pace else clock.pace)
