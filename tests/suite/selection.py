"""Which tier each case belongs to, by its recorded processor time. CONTRIBUTING.md says what runs which tier."""

import re
import zlib
from collections import Counter, defaultdict
from collections.abc import Iterable, Sequence
from typing import NamedTuple

import pytest

from tests.suite.required import IN_CORE, IN_QUICK

QUICK, CORE, REPETITIONS = "quick", "core", "repetitions"
SHARDS = tuple(f"shard-{number}" for number in range(1, 9))
QUICK_CASE_S = 0.18  # a cheaper case is quick
CORE_CASE_S = 0.72  # a cheaper case runs in every CI run
BUDGET_MINUTES = {QUICK: 7.5, CORE: 28, **dict.fromkeys(SHARDS, 27)}  # of processor time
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
    """Return the tier of every case."""
    tiers = {case: REPETITIONS for case in cases if case.is_repetition}
    expensive_groups = []
    for group in group_by_fixtures(case for case in cases if not case.is_repetition):
        if tier := choose_fixed_tier(group):
            tiers |= dict.fromkeys(group, tier)
        else:
            expensive_groups.append(group)
    for on_ray in (True, False):  # cases on Ray run one after the other, so they are balanced by themselves
        tiers |= split_into_shards([group for group in expensive_groups if group[0].on_ray == on_ray])
    return tiers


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
    if mean_s < CORE_CASE_S or any(case.id in IN_CORE or case.seconds is None for case in group):
        return CORE
    return None


def split_into_shards(groups: Sequence[Group]) -> dict[Case, str]:
    """Return shards of equal time, over which the rows of each function are spread.

    A function's rows prefer the shards in turn. The groups are lined up by that preference, and the line is cut into
    equal parts. So a changed table moves only the groups near a cut, and the rotation misses hardly any case.
    """
    rows_seen: Counter[str] = Counter()
    line = []
    for group in groups:
        function = group[0].function
        preferred_shard = (zlib.crc32(function.encode()) + rows_seen[function]) % len(SHARDS)
        rows_seen[function] += 1
        line.append((preferred_shard, zlib.crc32(group[0].id.encode()), group))

    shard_s = sum(map(sum_seconds, groups)) / len(SHARDS)
    start_s = 0.0
    tiers: dict[Case, str] = {}
    for _, _, group in sorted(line):
        middle_s = start_s + sum_seconds(group) / 2
        tiers |= dict.fromkeys(group, SHARDS[int(middle_s / shard_s)])
        start_s += sum_seconds(group)
    return tiers


def sum_seconds(cases: Iterable[Case]) -> float:
    return sum(case.seconds or 0.0 for case in cases)


def expand_tiers(names: str) -> set[str]:
    """Return the tiers that `--tiers` names. After the last shard, the numbers go on with the first."""
    tiers: set[str] = set()
    for name in names.split(","):
        if name in (QUICK, CORE, REPETITIONS):
            tiers.add(name)
        elif name == "shards":
            tiers.update(SHARDS)
        elif shard := re.fullmatch(r"shard-([1-9]\d*)", name):
            tiers.add(SHARDS[(int(shard[1]) - 1) % len(SHARDS)])
        else:
            raise pytest.UsageError(f"--tiers={name}: give quick, core, repetitions, shards, or one such as shard-1")
    return tiers
