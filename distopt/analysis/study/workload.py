"""A finished workload of a study, as plain data."""

from collections.abc import Mapping
from typing import NamedTuple

from distopt.analysis.standings import Standings
from distopt.analysis.tuning.record import Record


class StudiedWorkload(NamedTuple):
    """The record of a workload, with what the tables of a study say about it."""

    name: str
    record: Record
    overrides: str
    is_timed: bool  # a target was asked for, even if no run gave one
    sources: tuple[str, ...]  # the workloads whose best settings it has tried
    reference: str | None
    trials: int
    trial_seeds: int
    final_seeds: int
    cluster: str  # with the number of workers, for readers
    cluster_id: str
    conditions: Mapping[str, float]  # `workers`, and in local steps `communication` and `inequality`
    model: str
    families: Mapping[str, str]  # by contender
    fixed: Mapping[str, str]  # by contender, the overrides that its best setting presupposes

    @property
    def linked(self) -> frozenset[str]:
        """The workloads whose searches are not independent of its own, with itself."""
        return frozenset((self.name, *self.sources))

    @property
    def ranked(self) -> list[str]:
        """The contenders that compete on it."""
        names = {place.name for place in self.record.standings.ranked}
        return [name for name in self.record.contenders if name in names]

    @property
    def standings(self) -> Standings:
        """Those of its record, under its name."""
        return self.record.standings._replace(workload=self.name)
