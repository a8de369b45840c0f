"""The search of a method window by window, on an ideal cluster, so that it serves for every network."""

import time
from collections.abc import Callable, Iterable, Sequence
from typing import NamedTuple

import numpy as np
from rich.console import Console

from distopt.advice.search.timing import Timing
from distopt.advice.search.window_search import search_window
from distopt.advice.search.window_starts import Neighbour, Starts
from distopt.analysis.goal import DEADLINE, GROWTH, Score
from distopt.analysis.tuning.tuned import Trial
from distopt.config.spaces import Choices, Inclusion
from distopt.schema.overrides import Overrides
from distopt.search.tuning.contenders import Contender
from distopt.search.tuning.refine import RATE
from distopt.search.tuning.scoring import Scorer
from distopt.search.tuning.search import SLACK, Search, Task
from distopt.search.tuning.starts import WINDOW
from distopt.training.plan.experiment import Experiment

FACTOR, LONGEST = 4, 2048  # between two windows, and their end if no budget of steps gives one
FEWEST_ROUNDS = 3  # that the budget must hold; a window that needs no more is the last
SAVING = 1.2  # a window is of use on some network only if it needs fewer exchanges or steps, by this factor
PAYING = 1.3  # if it saves less than this factor, the next one hardly saves any, and costs the most to search
EARLY = 32  # runs whose curves answer easier targets are evaluated from this fraction of their expected time on
MakeScorer = Callable[[Task, Console], Scorer]


class Rung(NamedTuple):
    """What the search of one window found."""

    window: int
    trials: tuple[Trial, ...]
    setting: Overrides  # the best setting, also if it missed the target
    scores: tuple[Score, ...]  # its runs, one of them on a seed that did not choose it; none if it missed
    samples: int
    whole: bool = True  # False: the time budget ended it
    inner: str = ""  # the name of the inner optimizer that reached the target
    final: tuple[Score, ...] = ()  # runs on several seeds that did not choose it, where a protocol asks for them
    step_size: str | None = None  # its key, if the target was reached

    @property
    def pruned(self) -> bool:
        """Whether it missed because another window is better on every network, and not because the budget ended."""
        endings = {score.ending for trial in self.trials for score in trial.scores}
        return "pruned" in endings and "scored" not in endings

    @property
    def runs(self) -> tuple[Score, ...]:
        """The runs that show the curve of its setting: that on the other seed, or if it missed those of its trial."""
        return self.scores[-1:] or next(trial.scores for trial in self.trials if trial.setting == self.setting)

    @property
    def updates(self) -> float:
        """The updates to the target, as a geometric mean."""
        return float(np.exp(np.mean(np.log([max(1.0, each.updates) for each in self.scores]))))


class Known(NamedTuple):
    """What earlier searches tell that of a window."""

    own: Sequence[Rung]  # the method's other windows
    lead: Rung | None  # the first of all rungs, whose learning rate replaces the default of its inner optimizer
    simpler: Sequence[tuple[Inclusion, Overrides]]  # the best settings of special cases, at this window
    lent: Sequence[Overrides] = ()  # settings of the configured inner optimizer to try last


class Bounds(NamedTuple):
    """What limits the search of a window, beside the `trials` of its question."""

    until: float = np.inf  # the time, as of `time.time`, from which no further trial starts
    ratio: float = np.inf  # exchange time / step time of the slowest network that the search must serve


def given_windows(method: Contender, experiment: Experiment) -> list[int]:
    """Return the windows that the user has fixed or listed; none if they are left open."""
    if WINDOW in method.overrides or experiment.config["clients"]["epochs"]:
        return [experiment.budget.window]
    if WINDOW not in method.given:
        return []
    if isinstance(asked := method.space[WINDOW], Choices):
        return sorted(map(int, asked.values))
    return sorted({*_powers(int(asked.low), asked.high), int(asked.high)})


def windows(method: Contender, experiment: Experiment, ladder: Sequence[int] = ()) -> list[int]:
    """Return the windows to search, from a `ladder` or the budget: the middle one, shorter ones, longer ones.

    The shortest window is the most expensive to simulate, and may be a poor start: with non-IID data, workers that
    average after every step of Adam converge far more slowly.

    A method without rounds begins with a window of at least the number of workers. Staleness may make shorter ones
    unstable, so their results say nothing about it, whereas its time prunes their trials.
    """
    first = min(2, experiment.budget.window)
    ladder = ladder or _powers(first, max(first, min(LONGEST, experiment.budget.steps.mean() / FEWEST_ROUNDS)))
    valid = [each for each in ladder if method.accepts({WINDOW: each})]
    offered = sorted(given_windows(method, experiment) or valid or [experiment.budget.window])
    stable = next((i for i, window in enumerate(offered) if window >= experiment.workers), len(offered) - 1)
    start = len(offered) // 2 if Timing.of(experiment).accuracy == "exact" else stable
    return [*offered[start::-1], *offered[start + 1 :]]


def by_window(rungs: Iterable[Rung]) -> list[Rung]:
    """Return rungs with the shortest window first."""
    return sorted(rungs, key=lambda rung: rung.window)


def _powers(first: int, most: float) -> list[int]:
    return [first * FACTOR**i for i in range(32) if first * FACTOR**i <= most]


def choose_window(method: Contender, order: Sequence[int], rungs: Sequence[Rung], timing: Timing) -> int | None:
    """Return the next window that may be of use, after the rungs so far in their order; None if there is none."""
    remaining = order[order.index(rungs[-1].window) + 1 :] if rungs else order
    rungs = by_window(rungs)
    reached = [rung.updates for rung in rungs if rung.scores]
    if WINDOW in method.given or not reached:
        return next(iter(remaining), None)
    fewest = FEWEST_ROUNDS * (1 if timing.accuracy == "exact" else timing.experiment.workers)
    has_paid = len(reached) < 2 or PAYING * reached[-1] <= reached[-2]
    go_shorter = bool(rungs[0].scores)
    go_longer = bool(rungs[-1].scores) and has_paid and reached[-1] > fewest
    return next((window for window in remaining if (go_shorter if window < rungs[0].window else go_longer)), None)


class Ladder:
    """The search of one method at all windows that may be of use."""

    def __init__(
        self, task: Task, order: Sequence[int], timing: Timing, bounds: Bounds, make_scorer: MakeScorer = Scorer
    ) -> None:
        self._task, self._order, self._timing, self._bounds = task, order, timing, bounds
        self._make_scorer = make_scorer
        self.rungs: list[Rung] = []  # in the order of the search

    @property
    def next_window(self) -> int | None:
        """The window that is searched next; None if the search has ended."""
        return choose_window(self._task.contender, self._order, self.rungs, self._timing)

    @property
    def windows_left(self) -> int:
        """The most windows that are still to be searched."""
        return len(self._order) - len(self.rungs) if self.next_window else 0

    def climb_next(
        self,
        lead: Rung | None,
        simpler: Sequence[tuple[Inclusion, Overrides]],
        console: Console,
        lent: Sequence[Overrides] = (),
    ) -> Rung:
        """Search the next window, with what the searches of other methods tell; see `Known`."""
        window = self.next_window
        assert window is not None
        known = Known(tuple(self.rungs), lead, simpler, lent)
        self.rungs.append(climb(self._task, window, known, self._bounds, console, self._make_scorer))
        return self.rungs[-1]


def evaluations(after: float) -> Overrides:
    """Return the overrides that evaluate at geometrically spaced times."""
    return Overrides({"evaluate.start": f"{after:.2g}", "evaluate.growth": GROWTH})


def _compute_saving(window: int, other: int, ratio: float) -> float:
    """Return how much less time a step takes with a window than with another, at best, on networks up to a ratio."""
    if np.isinf(ratio):
        return max(window, other) / other
    return max(1.0, (1 + ratio / other) / (1 + ratio / window))


def _limits(window: int, neighbours: Sequence[Rung], lead: Rung | None, step_s: float, ratio: float) -> Overrides:
    """Return a trial's evaluations, and the deadline after which a neighbouring window is better on every network."""
    taken = {rung.window: max(step_s, *(each.value for each in rung.scores)) for rung in neighbours if rung.scores}
    if not taken:
        return evaluations(max(step_s, lead.scores[0].value / (2 * FACTOR)) if lead else step_s)
    deadline = min(seconds * _compute_saving(window, other, ratio) for other, seconds in taken.items()) / SAVING
    return evaluations(min(taken.values()) / FACTOR).merge({DEADLINE: f"{deadline:.3g}"})


def climb(
    task: Task, window: int, known: Known, bounds: Bounds, console: Console, make_scorer: MakeScorer = Scorer
) -> Rung:
    """Search one window, from the best setting of the nearest one, or from the defaults of each inner optimizer.

    Args:
        task: the method on the ideal cluster.
        window: to search.
        known: from earlier searches.
        bounds: of its time, and of the networks that it serves.
        console: shows warnings.
        make_scorer: returns what makes the runs.
    """
    method, step_s = task.contender, task.contender.config().cluster.step.seconds
    lead = known.lead if known.lead and known.lead.scores else None
    shorter = by_window(rung for rung in known.own if rung.window < window)[-1:]
    longer = [rung for rung in known.own if rung.window > window]
    limits = _limits(window, [*shorter, *longer], lead, step_s, bounds.ratio)
    # With one seed a trial that is later than the best cannot lead, so it neither goes on nor has to hold the target.
    slack = 1.0 if task.settings.seeds == 1 else SLACK
    limited = task._replace(contender=method.add_overrides(limits))
    search = Search(limited, console, slack=slack, scorer=make_scorer(limited, console))
    nearest = next(iter(shorter), None) or next((rung for rung in by_window(known.own) if rung.scores), None)
    neighbour = nearest and Neighbour(nearest.trials, nearest.setting, nearest.step_size)
    starts = Starts(window, neighbour, lead and lead.inner, lead and lead.setting.get(RATE), known.simpler)
    step_size = search_window(task, search, starts, known.lent, bounds.until)
    seeds, samples = task.settings.seeds, search.tuned.samples
    trials, whole = tuple(search.trials.values()), time.time() < bounds.until
    best_first = search.tuned.list_best_first(task.goal)
    viable = [trial for trial in best_first if any(score.ending in ("scored", "pruned") for score in trial.scores)]
    leaders = viable[:2] if search.choice is not None else []
    for trial in leaders:  # the fastest rate may be so high that another seed diverges
        early = evaluations(max(step_s, min(score.value for score in leaders[0].scores) / EARLY))
        (fresh,) = search.measure([trial.setting.merge({DEADLINE: None}, early)], seeds, 1, "validation")
        samples += fresh.scores[0].samples
        if fresh.scores[0].ending == "scored":
            scored = tuple(each for each in trial.scores + fresh.scores if each.ending == "scored")
            inner = method.config(trial.setting).local.name
            return Rung(window, trials, trial.setting, scored, samples, whole, inner, step_size=step_size)
    return Rung(window, trials, search.leader, (), samples, whole)
