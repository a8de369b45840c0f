"""Which runs of a sweep wait for others, which train together, and which share compiled programs."""

from collections.abc import Hashable, Mapping, Sequence
from math import gcd

from distopt.launchers.inprocess.engine_plan import EnginePlan
from distopt.launchers.saved_state import EngineKind
from distopt.runner.attempts import Job
from distopt.runner.engines import may_train_together, preview_engine

MANY = 8  # runs that are worth programs of their own if they train together

Group = list[int]  # runs that train together, by their indices in the sweep


def in_turn(jobs: Mapping[int, Job]) -> list[list[int]]:
    """Return the numbers of the runs in turns: a run comes later than the one that makes its teacher or weights."""
    turns: list[list[int]] = []
    left = dict(jobs)
    while left:
        unmade = {job.folder for job in left.values()} - {None}
        ready = [i for i, job in left.items() if unmade.isdisjoint(job.after)]
        turns.append(ready or [*left])  # runs that teach each other find no teacher, and say so
        left = {i: job for i, job in left.items() if i not in turns[-1]}
    return turns


def together(jobs: Mapping[int, Job]) -> list[list[int]]:
    """Group runs that differ only in seed and numbers, if their launcher trains several at once."""
    groups: dict[Hashable, list[int]] = {}
    for i, job in jobs.items():
        alone = not may_train_together(job.plain) or job.plain.get("name")
        key = job.family, job.sources, job.output, bool(job.plain.get("resume"))
        groups.setdefault(i if alone else key, []).append(i)
    return list(groups.values())


def even(runs: int, most: int) -> int:
    """Return the size of equal portions of at most so many runs; the most if those of many would be much smaller."""
    equal = max(size for size in range(1, min(runs, most) + 1) if runs % size == 0)
    return equal if runs < MANY or 2 * equal > most else min(runs, most)


def alike(groups: Sequence[list[int]], jobs: Mapping[int, Job]) -> list[list[list[int]]]:
    """Join groups of runs that share compiled programs."""
    found: dict[str, list[list[int]]] = {}
    for group in groups:
        found.setdefault(jobs[group[0]].programs, []).append(group)
    return list(found.values())


def twins_of(jobs: Mapping[int, Job]) -> dict[int, int]:
    """Return the runs that repeat an earlier one of the list, with the number of the earlier one."""
    first: dict[Hashable, int] = {}
    found = {}
    for i, job in jobs.items():
        key = job.fingerprint, job.sources, job.output, job.folder
        if first.setdefault(key, i) != i:
            found[i] = first[key]
    return found


class Grouper:
    """Decides which runs train together; at most `max_size`, or with None as many as can."""

    def __init__(self, max_size: int | None) -> None:
        self._max_size = max_size
        self._engine_plans: dict[Hashable, EnginePlan | None] = {}

    def list_groups(self, jobs: Mapping[int, Job], *, separates_chained: bool) -> list[Group]:
        """Return the runs that train together. That changes their rounding, so it does not depend on the processes.

        Only runs of the chained engine may be separated, since it takes them one after the other anyway.
        """
        groups: list[Group] = []
        for similar_groups in alike(together(jobs), jobs):
            for group in self._split_groups(similar_groups, jobs):
                engine_plan = self._preview_engine(jobs[group[0]]) if separates_chained and len(group) > 1 else None
                if engine_plan and engine_plan.kind is EngineKind.CHAINED:
                    groups += [[i] for i in group]
                else:
                    groups.append(group)
        return groups

    def _preview_engine(self, job: Job) -> EnginePlan | None:
        """Return a job's plan, which is kept since making it may load the job's data."""
        key = job.fingerprint, job.sources, job.plain["resume"]
        if key not in self._engine_plans:
            self._engine_plans[key] = preview_engine(job.plain)
        return self._engine_plans[key]

    def _split_groups(self, groups: list[Group], jobs: Mapping[int, Job]) -> list[Group]:
        """Split groups that share programs into as many runs at a time as can train together.

        Every number of runs needs programs of its own, so small groups are split into equal portions.
        """
        max_size = self._max_size or len(jobs)
        if max(map(len, groups)) > 1:
            engine_plan = self._preview_engine(jobs[groups[0][0]])
            max_size = min(max_size, engine_plan.group_size if engine_plan else 1)
        common_size = gcd(*(len(group) for group in groups if len(group) < MANY))
        portions = []
        for group in groups:
            size = even(common_size if len(group) < MANY else len(group), max_size)
            portions += [group[first : first + size] for first in range(0, len(group), size)]
        return portions
