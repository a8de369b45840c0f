"""The final stage of a tuning: paired seeds are added until each rival is behind or level."""

import math
from collections.abc import Callable, Hashable, Sequence

from rich.console import Console

from distopt.analysis.goal import Score
from distopt.analysis.tuning.contest import rank_searches
from distopt.analysis.tuning.tuned import Tuned
from distopt.analysis.verdicts import Verdict
from distopt.metrics.looks import LOOKS
from distopt.metrics.statistics import FEWEST
from distopt.runner.progress import current_progress
from distopt.search.tuning.search import Search, Task

Contest = Sequence[tuple[Task, Tuned]]  # all searches on one workload
Extend = Callable[[Sequence[tuple[Task, Tuned, int]]], Sequence[Tuned]]  # calls `add_runs` for each


def add_runs(task: Task, tuned: Tuned, count: int, console: Console) -> Tuned:
    """Return a search with further final runs, which stop once a target has held."""
    return Search(task, console).add_final_runs(tuned, count)


def add_seeds(contests: Sequence[Contest], extend: Extend) -> list[list[Tuned]]:
    """Return the searches on some workloads after their final stage, which is limited by `_measure_allowance`.

    A search that several workloads share gets its runs once, and has the same result on all of them.
    """
    tasks = {_identify(*pair): pair[0] for contest in contests for pair in contest}
    searches = {_identify(*pair): pair[1] for contest in contests for pair in contest}
    keys_by_contest = [[_identify(*pair) for pair in contest] for contest in contests]
    unspent = sum(_measure_allowance(tasks[key], tuned) for key, tuned in searches.items())
    wanted: dict[Hashable, int] = {}  # seeds
    while True:
        if not any(len(searches[key].reported) < seeds for key, seeds in wanted.items()):  # a look is complete
            for keys in keys_by_contest:
                seeds_by_label = _plan_next_look([searches[key] for key in keys], tasks[keys[0]])
                for key in keys:
                    wanted[key] = max(wanted.get(key, 0), seeds_by_label.get(searches[key].label, 0))
        missing = {key: seeds - len(searches[key].reported) for key, seeds in wanted.items()}
        missing = {key: count for key, count in missing.items() if count > 0}
        whole_runs = sum(max(_measure_runs(tasks[key], searches[key].reported)) for key in missing)
        affordable = int(unspent // whole_runs) if whole_runs else 0  # even if no run holds the target
        if affordable <= 0:
            return [[searches[key] for key in keys] for keys in keys_by_contest]
        calls = [(tasks[key], searches[key], min(count, affordable)) for key, count in missing.items()]
        current_progress().expect(sum(count for _, _, count in calls))
        for key, extended in zip(missing, extend(calls), strict=True):
            unspent -= sum(_measure_runs(tasks[key], extended.reported[len(searches[key].reported) :]))
            searches[key] = extended


def measure_run(score: Score) -> float:
    """Return the samples that a run drew; for a function without data, its seconds."""
    return score.samples or (0.0 if math.isnan(score.time_s) else score.time_s)


def _measure_runs(task: Task, scores: Sequence[Score]) -> list[float]:
    """Return what runs cost: for a final value, each is one whole run."""
    return [1.0 if task.goal.target is None else measure_run(score) for score in scores]


def _measure_allowance(task: Task, tuned: Tuned) -> float:
    """Return what a search adds to the final stage: its own samples, or for a final value the runs that it has left."""
    settings = task.settings
    if task.goal.target is None:
        return max(0, settings.trials - len(tuned.trials)) * settings.seeds + FEWEST - len(tuned.reported)
    return tuned.samples or sum(measure_run(score) for trial in tuned.trials for score in trial.scores)


def _identify(task: Task, tuned: Tuned) -> Hashable:
    return task.contender.overrides, task.goal, tuned.label, tuned.search, tuned.chosen


def _plan_next_look(searches: Sequence[Tuned], task: Task) -> dict[str, int]:
    """Return the seeds that the leader and its open rivals need at their next look, by label."""
    seeds = {tuned.label: len(tuned.reported) for tuned in sorted(searches, key=lambda each: -len(each.reported))}
    leader, *rivals = rank_searches(searches, task.goal).places
    wanted: dict[str, int] = {}
    if not (task.settings.adds_seeds and leader.is_leader):
        return wanted
    for rival in rivals:
        common = min(seeds[leader.name], seeds[rival.name])  # 0 if one of its searches chose no setting
        is_undecided = rival.gap.verdict in (Verdict.OPEN, Verdict.UNTESTED) and not rival.gap.is_unconfirmed
        if is_undecided and 0 < common < LOOKS[-1]:
            wanted[rival.name] = next(look for look in LOOKS if look > common)
    return wanted | {leader.name: max(wanted.values(), default=0)}
