"""When a window ends, and how many local steps it has, if that is known before it begins."""

from collections.abc import Callable, Iterator
from typing import Any, NamedTuple


class Planned(NamedTuple):
    """A window ends after a number of steps that is known before it begins."""

    steps: Callable[[int, int, float], int]
    """From λ, a window's number i = 1, 2, … and the worker's speed to the steps of that window, 1 to λ.

    The speed is in local steps per second relative to the fastest worker, in (0, 1].
    """
    of_rate: Callable[[int, int, Callable[[int], float]], int] | None = None  # see `by_rate`
    at_step: Callable[[int, int], int] | None = None  # set by a run: `of_rate` with the run's learning rates

    @staticmethod
    def by_rate(length: Callable[[int, int, Callable[[int], float]], int]) -> "Planned":
        """Return the plan of windows whose lengths follow the learning rate.

        Args:
            length: from λ, the local steps taken before a window, and the learning rate as a function of the step, to
                the steps of that window; more than λ count as λ. All are Python's numbers.
        """
        return Planned(lambda window, sequence, speed: window, length)  # until a run tells its learning rates


class Judged(NamedTuple):
    """A window ends after the step at which the worker's rule decides so, at the latest after λ."""

    ends: Callable[[Any, Any, Any], Any]  # the window so far, the gradient of its last step, the rule's state → bool
    plan: Planned | None = None  # the latest end of each window, in place of λ


class WhenFree(NamedTuple):
    """A window ends after the first step at whose end no commit waits at the server, at the latest after λ."""

    plan: Planned | None = None  # the latest end of each window, in place of λ


Until = Planned | Judged | WhenFree | None
"""When a window ends; None: after λ steps."""


def plan_of(until: Until) -> Planned | None:
    """Return what gives the most steps of each window; None: these are λ."""
    return until.plan if isinstance(until, Judged | WhenFree) else until


def length(until: Until, window: int, sequence: int, speed: float, remaining: int) -> int:
    """Return the local steps of a worker's window number `sequence`, at most those that remain.

    Args:
        until: what the optimizer declares.
        window: λ.
        sequence: i.
        speed: of the worker.
        remaining: local steps of its budget.
    """
    return min(plan.steps(window, sequence, speed) if (plan := plan_of(until)) else window, remaining)


def lengths(until: Until, window: int, speed: float, budget: int) -> Iterator[int]:
    """Yield the steps of a worker's windows, one after the other, until its budget is used up; see `length`."""
    sequence = 0
    while budget > 0:
        sequence += 1
        steps = length(until, window, sequence, speed, budget)
        yield steps
        budget -= steps


def count(until: Until, window: int, speed: float, budget: int) -> int:
    """Return the number of windows in a worker's budget; see `length`."""
    if plan_of(until):
        return sum(1 for _ in lengths(until, window, speed, budget))
    return -(-budget // window)


def are_equal(until: Until, window: int) -> bool:
    """Return whether the windows of one number have the same length on every worker."""
    return not isinstance(until, Judged | WhenFree) and not depends_on_speed(until, window)


def depends_on_speed(until: Until, window: int) -> bool:
    """Return whether slower workers get shorter windows."""
    plan = plan_of(until)
    return plan is not None and plan.steps(window, 1, 1.0) != plan.steps(window, 1, 0.5)
