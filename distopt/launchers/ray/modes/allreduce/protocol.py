"""The calls that all-reduce workers make of their coordinator. No commit's message passes through it."""

from collections.abc import Mapping
from typing import NamedTuple

import numpy as np

from distopt.launchers.ray.protocol import SenderId, ServerApi
from distopt.launchers.ray.remote import remote_call, state_call
from distopt.rules import Evaluated, Params, State
from distopt.training.schedule.progress import NO_PROGRESS, Progress
from distopt.training.server.messages import Delivery


class Rendezvous(NamedTuple):
    """The arguments of the workers' `Group`."""

    address: str
    timeout_s: int
    silence_s: int


class UpdatePlan(NamedTuple):
    """The update that every worker makes from the result of a collective."""

    update: int
    workers: tuple[int, ...] = ()  # whose commits it takes, ordered
    steps: tuple[int, ...] = ()  # of their windows
    is_evaluated: bool = False
    is_checkpointed: bool = False  # whether all send their states after it
    refused: tuple[int, ...] = ()  # whose commits are left out
    progress: Progress = NO_PROGRESS  # of all workers after it
    is_last: bool = False  # else every worker enters the next collective, even if training ends meanwhile
    uploader: int = 0  # the worker that takes the snapshots, and sends the replicated state for a checkpoint


class CompletedUpdate(NamedTuple):
    """The last update that a worker has made."""

    update: int
    metrics: Mapping[str, float] = {}  # of the rule
    commit_metrics: Mapping[int, dict[str, float]] = {}  # by worker, if the update has seen each commit


class ReplicatedState(NamedTuple):
    """What every worker has a copy of. Checkpoints store it under the names of these fields."""

    center: Params
    state: State  # of the server rule


class CoordinatorApi(ServerApi):
    """Workers ask for the plan of an update while its collective runs. It counts once a worker has completed it."""

    @remote_call
    def open_rendezvous(self) -> Rendezvous:
        """Return where the workers' processes meet."""

    @remote_call
    def register_local_worker(self, worker: int) -> None:
        """Note that a worker is on the coordinator's node, so that its uploads need no network."""

    @remote_call
    def announce_commit(
        self, commit: Delivery, completed: CompletedUpdate, local_state: np.ndarray | None = None
    ) -> UpdatePlan | None:
        """Take a commit whose message is its norm, wait for the others, and return the plan; None: training is over.

        A worker on the coordinator's node adds its state if that is small, so that it outlives the worker.
        """

    @remote_call
    def join_next_update(self, sender: SenderId, worker: int, completed: CompletedUpdate) -> UpdatePlan | None:
        """Wait for the next plan, for a worker that is done and takes part without a commit."""

    @remote_call
    def needs_last_snapshot(self, worker: int, update: int) -> bool:
        """Return whether a worker's last update is later than all snapshots. The others wait for the uploader."""

    @state_call
    def store_snapshot(self, update: int, center: Params | Evaluated) -> None:
        """Take what is evaluated and kept of an update."""

    @state_call
    def store_state(
        self, worker: int, completed: CompletedUpdate, local_state: np.ndarray | None, shared: ReplicatedState | None
    ) -> None:
        """Take a worker's state for a checkpoint, and from the uploader the replicated state."""

    @remote_call
    def needs_last_state(self, worker: int, completed: CompletedUpdate) -> bool:
        """Return whether a checkpoint after a failure lacks a worker's replicated state. The uploader goes first."""

    @state_call
    def store_last_state(self, update: int, shared: ReplicatedState) -> None:
        """Take that state."""

    @state_call
    def fetch_restored_state(self) -> tuple[int, ReplicatedState]:
        """Return the update of the checkpoint that training starts from, and the replicated state there."""

    @remote_call
    def report_failed_collective(self, update: int, reason: str) -> None:
        """End training because a worker could not make an update with the others."""

    @remote_call
    def report_failed_upload(self, update: int, reason: str) -> None:
        """Say that `store_state` has failed, on either side."""

    @remote_call
    def report_divergence(self, update: int) -> None:
        """End training before an update whose center is not finite, as every worker finds."""
