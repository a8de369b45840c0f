"""What a worker holds at each point of its life cycle. The names of the fields are keys of checkpoints.

start, restart ──> WorkerState ──open──> OpenWindow ──close, commit──> FinishedWindow ──adopt──> WorkerState
"""

from typing import Any, NamedTuple

import jax
import optax

from distopt.rules import Message, Params, State, Window
from distopt.tasks import ModelState, Sums


class LocalState(NamedTuple):
    """A worker's state besides its parameters. That of its last commit can outlive the worker's process."""

    local: optax.OptState  # of the inner optimizer
    model: ModelState  # such as batch statistics
    rule: State  # of the worker rule, such as a control variate


class WorkerState(NamedTuple):
    """What a worker holds between two windows."""

    params: Params  # θᵏ
    local: optax.OptState
    model: ModelState
    rule: State

    @property
    def kept(self) -> LocalState:
        """The state besides the parameters."""
        return LocalState(self.local, self.model, self.rule)


class OpenWindow(NamedTuple):
    """A window under way."""

    steps: jax.Array  # taken so far; int32, shape ()
    params: Params  # θᵏ now
    local: optax.OptState
    model: ModelState
    gradient: Params | None  # Σ g so far, if the worker rule asks for it
    loss: jax.Array  # sum over the steps; shape ()
    sums: Sums  # of the task, over the steps
    ended: jax.Array | None  # whether the worker rule ends the window; None if it cannot; shape ()
    before: jax.Array | None  # steps taken before a reply was adopted; None if none is on the way; int32, shape ()


class FinishedWindow(NamedTuple):
    """A window whose commit is not made or not answered yet."""

    window: Window  # as the worker rule sees it
    local: optax.OptState
    model: ModelState
    rule: State
    message: Message = None  # None while the commit waits for the center, and once it was sent
    measured: Any = None  # the task's metrics by name, over the window's steps, each at the parameters of its step
    ended: Any = None  # whether the worker rule ended the window, 0 or 1; None if it cannot

    @property
    def kept(self) -> LocalState:
        """The state besides the parameters."""
        return LocalState(self.local, self.model, self.rule)
