"""What the pool records of a run's turns: on the device, and as columns on the host."""

from collections.abc import Sequence
from typing import NamedTuple

import jax
import numpy as np

from distopt.launchers.inprocess.vectorized.fleet import Served
from distopt.rules import Params
from distopt.training.server.messages import FINITE


class TurnColumns(NamedTuple):
    """What is recorded of consecutive turns with q commits each; columns have the shape (turns, q)."""

    of_all: dict[str, np.ndarray]  # commits
    of_applied: dict[str, np.ndarray]
    is_center_finite: np.ndarray  # after each turn; shape (turns,)
    results: Sequence[Params] = ()  # after the turns that keep theirs

    @property
    def is_commit_finite(self) -> np.ndarray:
        """Whether each commit and its loss are finite."""
        is_finite: np.ndarray = np.isfinite(self.of_all["loss"]) & np.isfinite(self.of_applied["commit_norm"])
        return is_finite

    @property
    def is_turn_finite(self) -> np.ndarray:
        """Whether all commits of each turn are finite, and the center after it."""
        is_finite: np.ndarray = self.is_commit_finite.all(axis=1) & self.is_center_finite
        return is_finite

    def read(self) -> "TurnColumns":
        """Return the columns, as `Recorded` does."""
        return self


class Recorded(NamedTuple):
    """The same on the device, where it may not be computed yet."""

    served: Served
    run: int
    turns: int
    finite: jax.Array  # whether the center of each run is finite after the stretch
    results: Sequence[Params] = ()

    def read(self) -> TurnColumns:
        """Wait until it is computed, and return the columns."""
        served = self.served
        of_all = self._fetch({"staleness": served.staleness, **served.measured, **served.positions})
        of_applied = self._fetch({"commit_norm": served.commit_norm, "distance": served.distance, **served.metrics})
        is_center_finite = np.ones(self.turns, bool)
        if (before := of_applied.pop(FINITE, None)) is not None:  # each turn has checked the center that it found
            is_center_finite = np.append(before[1:, 0], np.asarray(self.finite)[self.run])
        return TurnColumns(of_all, of_applied, is_center_finite, self.results)

    def _fetch(self, arrays: dict[str, jax.Array]) -> dict[str, np.ndarray]:
        return {name: np.asarray(array)[: self.turns, self.run] for name, array in arrays.items()}


def join_columns(parts: Sequence[TurnColumns]) -> TurnColumns:
    """Return the columns of consecutive parts as one."""
    of_all = {name: np.concatenate([part.of_all[name] for part in parts]) for name in parts[0].of_all}
    of_applied = {name: np.concatenate([part.of_applied[name] for part in parts]) for name in parts[0].of_applied}
    is_center_finite = np.concatenate([part.is_center_finite for part in parts])
    return TurnColumns(of_all, of_applied, is_center_finite, [result for part in parts for result in part.results])
