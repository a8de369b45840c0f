"""The steps that every stage of a coordinate search takes: try a setting, move a number, follow a gain."""

from collections.abc import Generator, Mapping
from math import isclose
from typing import NamedTuple, Protocol

from distopt.analysis.goal import Cost, Goal, Score
from distopt.analysis.tuning.tuned import Trial
from distopt.config.spaces import Choices, Range
from distopt.schema.overrides import Overrides
from distopt.search.tuning.refine import find_span, neighbour
from distopt.search.tuning.starts import Domain

ROUNDING = 0.01  # share by which two numbers of three digits may differ and count as one


class Proposal(NamedTuple):
    """A setting to try."""

    setting: Overrides
    origin: str  # the stage that proposes it


Stage = Generator[Proposal, None, Overrides]  # returns the best setting on its way


class History(Protocol):
    """What a search has found. Its owner makes the trial of each proposal before it asks for the next."""

    @property
    def trials(self) -> Mapping[Overrides, Trial]:
        """By their settings."""

    @property
    def leader(self) -> Overrides:
        """The best setting. It may have had more seeds than its trial."""

    @property
    def close_choices(self) -> int:
        """How many trials needed more seeds."""


class Walk:
    """Proposes only settings that have no trial yet."""

    def __init__(self, domain: Domain, goal: Goal, history: History) -> None:
        self.domain, self.goal, self.history = domain, goal, history
        self._costs: dict[Overrides, Cost] = {}

    def visit(self, setting: Overrides, origin: str) -> Stage:
        """Propose a setting unless it has a trial, and return the setting of its trial."""
        if (tried := self.find_tried(setting)) is not None:
            return tried
        yield Proposal(setting, origin)
        return setting

    def follow(self, best: Overrides, key: str, factor: float, origin: str) -> Stage:
        """Multiply a number by a factor for as long as that gains."""
        while moved := self.scale(best, key, factor):
            moved = yield from self.visit(moved, origin)
            if self.rank(moved) >= self.rank(best):
                break
            best = moved
        return best

    def bracket(self, start: Overrides, key: str, factor: float, origin: str) -> Stage:
        """Try a setting, and follow a number by a factor, or if that gains nothing by its inverse."""
        start = yield from self.visit(start, origin)
        best = yield from self.follow(start, key, factor, origin)
        if best != start:
            return best
        return (yield from self.follow(start, key, 1 / factor, origin))

    def move(self, setting: Overrides, key: str, factor: float) -> Overrides | None:
        """Return a setting with a number a step further on the scale of its space; None if there is none."""
        dimension = self.domain.select_space(setting).get(key)
        if dimension is None or find_span(dimension) is None:
            return None
        return neighbour(setting, key, dimension, factor, self.domain.accepts)

    def scale(self, setting: Overrides, key: str, factor: float) -> Overrides | None:
        """Like `move`, but multiply a number also if its range is linear."""
        dimension = self.domain.select_space(setting).get(key)
        if not isinstance(dimension, Range) or dimension.log or (value := float(setting[key])) <= 0:
            return self.move(setting, key, factor)
        around = dimension._replace(low=value / 10, high=value * 10, log=True)
        return neighbour(setting, key, around, factor, self.domain.accepts)

    def find_tried(self, setting: Overrides) -> Overrides | None:
        """Return the setting of a trial that differs at most by rounding, as after a step there and back."""
        if setting in self.history.trials:
            return setting
        space = self.domain.select_space(setting)
        for tried in self.history.trials:
            if tried.keys() == setting.keys() and all(
                _is_same(space.get(key), value, tried[key]) for key, value in setting.items()
            ):
                return tried
        return None

    def read_scores(self, setting: Overrides) -> tuple[Score, ...]:
        """Return the runs of a setting's trial."""
        return self.history.trials[setting].scores

    def read_cost(self, setting: Overrides) -> Cost:
        """Return the cost of a setting's trial."""
        if setting not in self._costs:
            self._costs[setting] = self.goal.cost(self.read_scores(setting))
        return self._costs[setting]

    def rank(self, setting: Overrides) -> tuple[bool, Cost]:
        """Return what sorts the leader first, and the other settings by their trials."""
        return setting != self.history.leader, self.read_cost(setting)


def _is_same(dimension: Range | Choices | None, one: str, other: str) -> bool:
    if one == other or not isinstance(dimension, Range) or dimension.whole:
        return one == other
    if not isclose(float(one), float(other), rel_tol=ROUNDING):
        return False
    return dimension.log or abs(float(one) - float(other)) <= ROUNDING * dimension.width / 4
