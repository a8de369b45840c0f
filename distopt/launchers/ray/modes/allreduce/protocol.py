"""The calls that all-reduce workers make of their coordinator. No commit's message passes through it."""

from collections.abc import Mapping
from typing import NamedTuple

import numpy as np

from distopt.launchers.ray.protocol import SenderId, ServerApi
from distopt.launchers.ray.remote import remote_call
from distopt.rules import Evaluated, Params, State
from distopt.training.plan.progress import NO_PROGRESS, Progress
from distopt.training.server.messages import Delivery


class UpdatePlan(NamedTuple):
    """An update that all workers now make together."""

    update: int
    workers: tuple[int, ...] = ()  # whose commits it takes, ordered
    steps: tuple[int, ...] = ()  # of their windows
    is_evaluated: bool = False
    is_checkpointed: bool = False  # whether all send their states after it
    refused: tuple[int, ...] = ()  # whose commits are left out
    progress: Progress = NO_PROGRESS  # of all workers after it


class CompletedUpdate(NamedTuple):
    """The last update that a worker has made."""

    update: int
    metrics: Mapping[str, float] = {}  # of the rule
    commit_metrics: Mapping[int, dict[str, float]] = {}  # by worker, if the update has seen each commit


class Permit(NamedTuple):
    """The answer to a worker."""

    must_stop: bool
    plan: UpdatePlan | None = None  # None: there is no further update


class ReplicatedState(NamedTuple):
    """What every worker has a copy of. Checkpoints store it under the names of these fields."""

    center: Params
    state: State  # of the server rule


class CoordinatorApi(ServerApi):
    """All workers enter an update together, or none does. An update counts once a worker has completed it."""

    @remote_call
    def share_address(self, address: str | None) -> str:
        """Return where the workers' processes meet, once the first of them has given that address."""

    @remote_call
    def announce_commit(self, commit: Delivery, completed: CompletedUpdate) -> Permit:
        """Take a commit whose message is its norm, wait for the others, and return the update that all now make."""

    @remote_call
    def join_next_update(self, sender: SenderId, worker: int, completed: CompletedUpdate) -> Permit:
        """Wait for the next update, for a worker that is done and takes part without a commit."""

    @remote_call
    def needs_snapshot(self, update: int) -> bool:
        """Return whether nobody has sent the center of an update, or of a later one."""

    @remote_call
    def store_snapshot(self, update: int, center: Params | Evaluated) -> None:
        """Take what is evaluated and kept of an update."""

    @remote_call
    def store_state(
        self, worker: int, completed: CompletedUpdate, local_state: np.ndarray | None, shared: ReplicatedState | None
    ) -> None:
        """Take a worker's state for a checkpoint, and from worker 0 the replicated state."""

    @remote_call
    def fetch_restored_state(self) -> tuple[int, ReplicatedState]:
        """Return the update of the checkpoint that training starts from, and the replicated state there."""

    @remote_call
    def report_failed_collective(self, update: int, reason: str) -> None:
        """End training because a worker could not make an update with the others."""

    @remote_call
    def report_divergence(self, update: int) -> None:
        """End training before an update whose center is not finite, as every worker finds."""
