"""What passes through the server: commits, the updates they make, and why one is refused."""

import math
from collections.abc import Mapping
from typing import Any, NamedTuple

import jax
import numpy as np

from distopt.errors import DistoptError
from distopt.rules import Links, Message, Params, Reply

Column = jax.Array | np.ndarray  # a value per commit, shape (q,), or one for the update, shape ()
FINITE = "center is finite"  # among the metrics of a vectorized update; whoever records that takes it out


class Diverged(DistoptError):
    """A commit, or the center after it, that is not finite; it was not applied."""


class Misfit(DistoptError):
    """A commit of the wrong shape or dtype."""


class Delivery(NamedTuple):
    """One commit sent to the server, with what its worker tells about the window."""

    worker: int
    sequence: int  # 1, 2, … per worker
    message: Message
    steps: int
    samples: int
    measured: Mapping[str, Any]  # the metrics of its window, `loss` among them; they may not be computed yet
    compute_s: float
    exchange_s: float
    bytes_up: int
    last: bool  # the worker's budget ends with this commit
    columns: Mapping[str, Any] = {}  # more columns to record of the window
    flaw: str | None = None  # why there is no message: its shapes are not the agreed ones
    incarnation: int = 0  # how many incarnations of the worker were given up before
    epoch: int = 0  # epoch of the server that the commit is for
    partner: int | None = None  # the neighbour that its worker meets, −1 if none is left; None: it meets nobody
    bytes_down: int = 0  # size of the answer
    server_s: float = 0.0  # of the server's work on it, if that is known beforehand
    has_state: bool = True  # False: its worker has kept no copy of its state, so no checkpoint can follow it


class CommitOrigins(NamedTuple):
    """Where the q commits of an update come from: the arguments of `fold_lists` after the messages."""

    workers: np.ndarray  # int32, shape (q,)
    staleness: np.ndarray  # likewise
    steps: np.ndarray  # of their windows, likewise
    pulled: list[Params] | None  # the center that each pulled last; None: all pulled the current one
    links: Links | None = None  # whom each hears, if workers exchange with neighbours

    def select(self, places: list[int]) -> "CommitOrigins":
        """Return the origins of some of the commits to a server."""
        pulled = None if self.pulled is None else [self.pulled[place] for place in places]
        return CommitOrigins(self.workers[places], self.staleness[places], self.steps[places], pulled)


class RuleOutput(NamedTuple):
    """What an update gives besides the new center and state."""

    measured: Mapping[str, Column] = {}
    replies: Mapping[int, Reply] = {}  # by worker; whoever has none gets the center


class Dropped(NamedTuple):
    """A commit that was answered with the center and not applied."""

    delivery: Delivery
    staleness: int
    version: int  # of the center then


class Applied(NamedTuple):
    """The effect of a commit: an update of the center, a dropped commit (without deliveries), or both.

    Its arrays may not be computed yet; `Server.rows` waits for them.
    """

    version: int
    before: Params  # the center it was applied to
    deliveries: list[Delivery]  # ordered by worker
    staleness: list[int]
    pulled: list[Params] | None  # by the committers; None: all of them pulled `before`
    replies: dict[int, Reply]  # of all answered workers
    measured: Mapping[str, Column]  # by the names that the table `commits` gives them
    refused: tuple[int, ...] = ()  # committers whose commit was left out; their replies are the center
    dropped: Dropped | None = None
    after: Params = None  # the center that it has made, until that is checked; None: there is nothing to check
    is_center_finite: jax.Array | None = None  # the result of that check, shape ()

    @property
    def all_deliveries(self) -> list[Delivery]:
        """Its commits, including the dropped one."""
        return [*self.deliveries, self.dropped.delivery] if self.dropped else self.deliveries

    @property
    def samples(self) -> int:
        """Return the samples of all its commits, including the dropped one."""
        return sum(delivery.samples for delivery in self.all_deliveries)


def is_finite_commit(loss: float, norm: float) -> bool:
    """Return whether a commit may be applied, given its window's loss and its norm."""
    return math.isfinite(loss) and math.isfinite(norm)


def describe_divergence(update: int, worker: int, loss: float, norm: float) -> str:
    """Say which commit ended training, and what was not finite."""
    what = f"loss {loss}" if math.isfinite(norm) else f"norm of the commit {norm}"
    return f"update {update}: {what} from worker {worker}"


def describe_server_divergence(update: int) -> str:
    """Say that an update ended training, although its commits were sound."""
    return f"update {update}: the server rule made a non-finite center from finite commits; debug=true shows where"
