"""Which runs of a sweep wait for others, which train together, and which share compiled programs."""

from collections.abc import Hashable, Mapping, Sequence

from distopt.runner.attempts import Job
from distopt.runner.engines import may_train_together

MANY = 8  # runs that are worth programs of their own if they train together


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
