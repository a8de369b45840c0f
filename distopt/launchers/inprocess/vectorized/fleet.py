"""The replicas of one or several runs in arrays with one row per worker, their servers, and what passes between them.

Worker k of run s is row s·n + k. Runs that share a fleet differ in their seeds and numbers alone. Row S·n is no worker:
it pads batches, and writes to it are dropped.
"""

from typing import Any, NamedTuple

import jax

from distopt.rules import Links, Params, State, Window
from distopt.training.worker.state import FinishedWindow, WorkerState


class Fleet(NamedTuple):
    """All workers of all runs; every leaf has a leading axis S·n."""

    position: WorkerState  # where each worker's window opened, and the local state after its last computed window
    window: Window  # the last computed one, without its start
    message: Any  # None where workers pull the center before they commit
    measured: dict[str, jax.Array]  # the metrics of each worker's last computed window
    positions: dict[str, jax.Array]  # what is recorded of where each worker's last window opened and ended
    pulled: Params  # the center each worker pulled last
    version: jax.Array  # of that center


class Standing(NamedTuple):
    """What some workers hold between two windows: these fields of their `Fleet`, with a row for each."""

    position: WorkerState
    pulled: Params
    version: jax.Array


class Central(NamedTuple):
    """The servers; every leaf has a leading axis S."""

    center: Params
    state: State
    version: jax.Array
    alive: jax.Array  # False once a commit, a loss or the center was not finite: it is frozen from then on
    before: Any = None  # what was evaluated before the last update, in case that spoiled the center; not saved
    reply: Any = None  # of the last update, if workers that return need it


class Pulls(NamedTuple):
    """Before which turns of a stretch workers pull the center for a commit."""

    before: Any  # each committer's turn; −1: it pulled before this stretch; shape (turns, S, q)
    early: Any  # rows of workers that commit only after this stretch, one axis; S·n is nobody
    turns: Any  # the turn of each of these


class Turns(NamedTuple):
    """What the servers do in a stretch of turns, and who goes on after it.

    A turn is an update, or drops a commit and changes nothing. In a stretch nobody commits after going on.
    """

    who: Any  # committers, shape (turns, S, q)
    due: Any  # whether it is an update, shape (turns, S)
    adopting: Any  # rows of the workers that go on, shape (turns · S · q,); S·n is nobody
    answers: Any  # the place in `who`, flattened, from which each of them has its reply
    links: Links | None = None  # whom the committers hear among their neighbours; leaves of shape (turns, S, q, D)
    pulls: Pulls | None = None  # if workers pull the center before they commit


class Sent(NamedTuple):
    """What the server knows of the commits of a turn; every leaf has a leading axis q."""

    worker: jax.Array
    message: Any  # None: it is to be made from `finished`
    pulled: Params
    version: jax.Array  # of what was pulled
    steps: jax.Array
    loss: jax.Array
    links: Links | None
    finished: FinishedWindow | None = None  # of workers that pull the center before they commit
    before: jax.Array | None = None  # see `Pulls`


class Served(NamedTuple):
    """What is recorded of a stretch of turns; every leaf has the shape (turns, S, q)."""

    staleness: jax.Array
    measured: dict[str, jax.Array]
    commit_norm: jax.Array
    distance: jax.Array
    positions: dict[str, jax.Array]
    metrics: dict[str, jax.Array]  # of the rule
