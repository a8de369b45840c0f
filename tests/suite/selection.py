"""Which tier each case belongs to, by its recorded processor time. CONTRIBUTING.md says what runs which tier."""

import re
import zlib
from collections import Counter, defaultdict
from collections.abc import Iterable, Sequence
from statistics import mean
from typing import NamedTuple

import pytest

from tests.suite.required import IN_CORE, IN_QUICK

QUICK, CORE = "quick", "core"
SHARDS = tuple(f"shard-{number}" for number in range(1, 11))
REPETITIONS = tuple(f"repetitions-{number}" for number in range(1, 21))
QUICK_CASE_S = 0.16  # a cheaper case is quick
CORE_CASE_S = 0.58  # a cheaper case runs in every CI run
RAY_CASE_S = 30  # of a repetition on real Ray whose function has no other such row
#: of processor time
BUDGET_MINUTES = {QUICK: 7.5, CORE: 28.5, **dict.fromkeys(SHARDS, 24), **dict.fromkeys(REPETITIONS, 7.5)}
LAWS = "tests/laws/"  # in every CI run, whatever they cost
PYTORCH = "tests/pytorch/"  # needs an extra that `make test` does not install


class Case(NamedTuple):
    """A test function with one row of its parameters."""

    id: str  # pytest's node ID
    seconds: float | None  # None if it was never measured
    on_ray: bool = False
    is_repetition: bool = False
    fixtures: frozenset[str] = frozenset()  # those of module scope

    @property
    def file(self) -> str:
        return self.id.partition("::")[0]

    @property
    def function(self) -> str:
        return self.id.partition("[")[0]


Group = list[Case]  # cases that stay together


def assign_tiers(cases: Sequence[Case]) -> dict[Case, str]:
    """Return the tier of every case; repetitions have their estimated seconds."""
    tiers: dict[Case, str] = {}
    expensive_groups = []
    for group in group_by_fixtures(case for case in cases if not case.is_repetition):
        if tier := choose_fixed_tier(group):
            tiers |= dict.fromkeys(group, tier)
        else:
            expensive_groups.append(group)
    repetitions = [[case] for case in estimate_repetitions(cases)]
    for on_ray in (True, False):  # cases on Ray run one after the other, so they are balanced by themselves
        for groups, parts in ((expensive_groups, SHARDS), (repetitions, REPETITIONS)):
            tiers |= split_evenly([group for group in groups if group[0].on_ray == on_ray], parts)
    return tiers


def estimate_repetitions(cases: Sequence[Case]) -> list[Case]:
    """Return the repetitions. One that was never measured takes as long as its function's measured rows do.

    A fixture of module scope must be built again, and the costliest case that has it bounds its time.
    """
    rows_s = defaultdict(list)
    fixture_s: dict[tuple[str, str], float] = defaultdict(float)
    for case in cases:
        if case.seconds is not None:
            rows_s[case.function, case.on_ray].append(case.seconds)
            for fixture in case.fixtures:
                fixture_s[case.file, fixture] = max(fixture_s[case.file, fixture], case.seconds)

    def estimate(case: Case) -> float:
        own_s = mean(rows_s[case.function, case.on_ray] or [RAY_CASE_S if case.on_ray else CORE_CASE_S])
        return max([own_s, *(fixture_s[case.file, fixture] for fixture in case.fixtures)])

    return sorted(case._replace(seconds=case.seconds or estimate(case)) for case in cases if case.is_repetition)


def group_by_fixtures(cases: Iterable[Case]) -> list[Group]:
    """Group the cases that share a fixture. Its time is recorded for the first one, and the others only look cheap."""
    single_cases = []
    groups_by_file: dict[str, list[Group]] = defaultdict(list)
    for case in sorted(cases):
        if not case.fixtures:
            single_cases.append([case])
            continue
        merged = [case]
        unrelated = []
        for group in groups_by_file[case.file]:
            if any(member.fixtures & case.fixtures for member in group):
                merged = group + merged
            else:
                unrelated.append(group)
        groups_by_file[case.file] = [*unrelated, merged]
    return single_cases + [group for groups in groups_by_file.values() for group in groups]


def choose_fixed_tier(group: Group) -> str | None:
    """Return the tier of a group that every CI run has: one that is required, cheap or unmeasured. Else None."""
    if any(case.id in IN_QUICK for case in group):
        return QUICK
    mean_s = sum_seconds(group) / len(group)
    may_be_quick = not any(case.on_ray or case.file.startswith(PYTORCH) for case in group)
    if mean_s < QUICK_CASE_S and may_be_quick:
        return QUICK
    is_required = any(case.id in IN_CORE or case.file.startswith(LAWS) for case in group)
    if mean_s < CORE_CASE_S or is_required or any(case.seconds is None for case in group):
        return CORE
    return None


def split_evenly(groups: Sequence[Group], parts: Sequence[str]) -> dict[Case, str]:
    """Return parts of equal time, over which the rows of each function are spread.

    A function's rows prefer the parts in turn. The groups are lined up by that preference, and the line is cut into
    equal parts. So a changed table moves only the groups near a cut, and the rotation misses hardly any case.
    """
    rows_seen: Counter[str] = Counter()
    line = []
    for group in groups:
        function = group[0].function
        preferred_part = (zlib.crc32(function.encode()) + rows_seen[function]) % len(parts)
        rows_seen[function] += 1
        line.append((preferred_part, zlib.crc32(group[0].id.encode()), group))

    part_s = sum(map(sum_seconds, groups)) / len(parts) or 1.0
    start_s = 0.0
    tiers: dict[Case, str] = {}
    for _, _, group in sorted(line):
        middle_s = start_s + sum_seconds(group) / 2
        tiers |= dict.fromkeys(group, parts[min(int(middle_s / part_s), len(parts) - 1)])
        start_s += sum_seconds(group)
    return tiers


def sum_seconds(cases: Iterable[Case]) -> float:
    return sum(case.seconds or 0.0 for case in cases)


def expand_tiers(names: str) -> set[str]:
    """Return the tiers that `--tiers` names. After the last shard or part, the numbers go on with the first."""
    whole = {QUICK: [QUICK], CORE: [CORE], "shards": SHARDS, "repetitions": REPETITIONS}
    tiers: set[str] = set()
    for name in names.split(","):
        if name in whole:
            tiers.update(whole[name])
        elif part := re.fullmatch(r"(shard|repetitions)-([1-9]\d*)", name):
            parts = SHARDS if part[1] == "shard" else REPETITIONS
            tiers.add(parts[(int(part[2]) - 1) % len(parts)])
        else:
            raise pytest.UsageError(f"--tiers={name}: give {', '.join(whole)}, shard-NUMBER or repetitions-NUMBER")
    return tiers
