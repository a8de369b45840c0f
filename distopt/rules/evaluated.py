"""What is evaluated and kept of a run, where that is more than the center."""

from collections.abc import Callable, Mapping
from typing import NamedTuple

import jax
import numpy as np

from distopt.rules.pytrees import Params, State


class Result(NamedTuple):
    """What is evaluated and kept instead of the center."""

    of: Callable[[State], Params]  # from the state of the server rule
    members: bool = False  # every leaf has a leading axis: members of an ensemble whose predictions are averaged

    def within(self, inner: Callable[[State], State]) -> "Result":
        """Return the same for a server in whose state `inner` finds that of the rule."""
        return self._replace(of=lambda state: self.of(inner(state)))


class Statistic(NamedTuple):
    """A running statistic of a model before training; hashable."""

    name: str  # of the leaf in the model state
    dtype: str
    shape: tuple[int, ...]
    values: bytes

    @property
    def array(self) -> np.ndarray:
        """Return its values."""
        return np.frombuffer(self.values, self.dtype).reshape(self.shape)


class Carried(NamedTuple):
    """The running statistics of models, which commits carry beside their messages, and no rule reads."""

    statistics: tuple[Statistic, ...]
    of: Callable[[State], Mapping[str, jax.Array]]  # from the state of the server rule: what evaluations use, by name
    each: bool  # whether that has a leading axis of workers


class Evaluated(NamedTuple):
    """What is evaluated and kept, if that is more than parameters."""

    params: Params
    statistics: Mapping[str, jax.Array] | None = None  # that commits carried; in gossip, those of each worker
    average: Params | None = None  # of the parameters, over the updates
