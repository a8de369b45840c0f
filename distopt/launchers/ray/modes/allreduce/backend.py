"""The coordinator of workers that add up their commits among themselves."""

import asyncio
import math
from collections.abc import Sequence
from typing import NamedTuple

import jax
import numpy as np

from distopt.launchers.ray.control.backend import Arrays, Backend, Numbers, ServerParts
from distopt.launchers.ray.control.gate import wait_until
from distopt.launchers.ray.modes.allreduce.protocol import (
    CompletedUpdate,
    CoordinatorApi,
    Rendezvous,
    ReplicatedState,
    UpdatePlan,
)
from distopt.launchers.ray.protocol import SenderId, ServerSetup
from distopt.launchers.ray.remote import serves
from distopt.launchers.ray.transport import collective
from distopt.records import Checkpoint, Row
from distopt.rules import DistributedOptimizer, Evaluated, Params, ServerRule, State, Update
from distopt.runs.stops import DONE, Cause, Stop
from distopt.training.server.messages import Applied, Delivery, describe_server_divergence
from distopt.training.server.nonfinite import all_finite
from distopt.training.server.server import Server
from distopt.training.server.update import Folded

SILENCE = 10  # times `launcher.timeout` until JAX ends processes because one is silent: the driver notices before


class UpdateTime(NamedTuple):
    """When an update was planned."""

    time_s: float
    samples: int


class Counts(NamedTuple):
    """What the coordinator has counted up to an update."""

    of_server: Numbers
    of_members: Numbers
    time: UpdateTime


class Coordinator(Backend):
    """Counts commits, plans the updates, and keeps what workers send for evaluations and checkpoints."""

    def __init__(self, parts: ServerParts) -> None:
        super().__init__(parts)
        self._rendezvous: Rendezvous | None = None
        self._replicated = ReplicatedState((), ())  # of the start or of a checkpoint, until the next update
        self._plans: dict[int, UpdatePlan] = {}  # of the last two updates: a worker without commits may be one behind
        self._plan_changed = asyncio.Event()
        self._completed_update = 0  # the last one that a worker has made
        self._unconfirmed_rows: list[Row] = []  # of the update after it
        self._update_times: dict[int, UpdateTime] = {}  # of these, and of the updates that are evaluated
        self._uploader = 0
        self._uploads_ended = asyncio.Event()
        self._wants_checkpoint = False  # after the next update
        self._missing_states: set[int] | None = None  # the workers whose state a planned checkpoint lacks
        self._upload_problem: str | None = None  # why one of these will not come
        self._counts: Counts | None = None  # before the last update, which a failure may keep from being made
        self.ending.add_listener(lambda _: self._plan_changed.set())

    @classmethod
    def make_server(cls, setup: ServerSetup, rules: DistributedOptimizer) -> Server:
        """Return a server that only counts."""
        rule = ServerRule(lambda *_: (), lambda *_: Update((), ()))
        counting = rules._replace(server=rule, result=None, carried=None, average=None)
        guarded = setup.spec.execution.faults.refuses_bad_commits
        return Server(counting, np.zeros(1), setup.workers, _fold_norms, guarded=guarded)

    def compile(self) -> None:
        """Compile the only program of the counting server."""
        all_finite(self.server.center)

    @serves(CoordinatorApi.open_rendezvous)
    def open_rendezvous(self) -> Rendezvous:
        """Return where the workers' processes meet. JAX's service runs here, so that they outlive any one of them."""
        import ray

        if self._rendezvous is None:
            timeout_s = math.ceil(self.setup.spec.execution.faults.timeout_s)
            address = collective.place(ray.util.get_node_ip_address())
            self._service = collective.start_service(address, self.setup.workers, timeout_s, SILENCE * timeout_s)
            self._rendezvous = Rendezvous(address, timeout_s, SILENCE * timeout_s)
        return self._rendezvous

    @serves(CoordinatorApi.register_local_worker)
    def register_local_worker(self, worker: int) -> None:
        """Make a worker of this node the uploader. A late copy of the call changes nothing."""
        if not self._plans:
            self._uploader = worker

    def start(self, center: Params) -> None:
        """Take the initial center."""
        self._replicated = ReplicatedState(center, self.rules.server.init(center, self.setup.workers))

    @serves(CoordinatorApi.announce_commit)
    async def announce_commit(
        self, commit: Delivery, completed: CompletedUpdate, local_state: np.ndarray | None = None
    ) -> UpdatePlan | None:
        """Take a commit, wait for the others, and return the plan of their update."""
        if not await self.admit(commit, local_state):
            return None
        self._confirm_update(completed)
        if self.is_new(commit):
            await self.deliver(commit)
        return self._find_next_plan(completed)

    @serves(CoordinatorApi.join_next_update)
    async def join_next_update(self, sender: SenderId, worker: int, completed: CompletedUpdate) -> UpdatePlan | None:
        """Wait for the next plan, for a worker without a commit."""
        if not self.members.accepts(sender, worker):
            return None
        self._confirm_update(completed)
        while not self.ending.has_ended and self.version == completed.update:
            self._plan_changed.clear()
            await self._plan_changed.wait()
        return self._find_next_plan(completed)

    def _find_next_plan(self, completed: CompletedUpdate) -> UpdatePlan | None:
        return None if self.ending.is_caused_by(Cause.FAILURE) else self._plans.get(completed.update + 1)

    def record_commits(self, rows: list[Row]) -> None:
        """Hold the rows of an update back until a worker has made it."""
        self._unconfirmed_rows = [row | {"bytes_down": row["bytes_up"]} for row in rows]  # also if it was refused

    def _confirm_update(self, completed: CompletedUpdate) -> None:
        """Record an update that a worker has made, with its metrics."""
        if completed.update <= self._completed_update:
            return
        for row in self._unconfirmed_rows:
            self.journal.add_commits([{**row, **completed.metrics, **completed.commit_metrics.get(row["worker"], {})}])
        self._completed_update = completed.update
        self._replicated = ReplicatedState((), ())
        self._unconfirmed_rows = []

    def take_commit(self, commit: Delivery) -> Applied | None:
        """Take a commit; before the first of a round, note the counts."""
        if not self.server.pending:
            time = UpdateTime(self.journal.update_time_s, self.journal.samples)
            self._counts = Counts(super().save()[1], self.members.save(), time)
        return super().take_commit(commit)

    def publish(self, applied: Applied, began: float) -> None:
        """Let all workers make an update, unless a commit is not finite."""
        super().publish(applied, began)
        self.record_last_update()
        if not self.ending.is_caused_by(Cause.DIVERGENCE):
            self._plan_update(applied)
        self._plan_changed.set()

    def _plan_update(self, applied: Applied) -> None:
        update = applied.version
        have_states = all(commit.has_state for commit in applied.deliveries)
        is_checkpointed = self._wants_checkpoint and have_states and not self.ending.has_ended
        if is_checkpointed:
            self._wants_checkpoint = False
            self._missing_states = {self._uploader, *(commit.worker for commit in applied.deliveries)}
            self.gate.close()
            self.journal.begin_pause()
        accepted = [commit for commit in applied.deliveries if commit.worker not in applied.refused]
        self._plans[update] = UpdatePlan(
            update=update,
            workers=tuple(commit.worker for commit in accepted),
            steps=tuple(commit.steps for commit in accepted),
            is_evaluated=self.journal.cadence.due(update, self.journal.update_time_s),
            is_checkpointed=is_checkpointed,
            refused=applied.refused,
            progress=self.server.progress,
            is_last=self.ending.has_ended,
            uploader=self._uploader,
        )
        outdated = self._plans.pop(update - 2, None)
        if outdated and not outdated.is_evaluated:
            del self._update_times[outdated.update]
        self._update_times[update] = UpdateTime(self.journal.update_time_s, self.journal.samples)

    def take_snapshot(self) -> None:
        """Keep the center that training starts from; a worker sends the later ones."""
        if not self.journal.snapshots:
            self.journal.add_snapshot(self.version, self.rules.evaluated(*self._replicated))

    @serves(CoordinatorApi.needs_last_snapshot)
    async def needs_last_snapshot(self, worker: int, update: int) -> bool:
        """Return whether an update is later than all snapshots. The uploader goes first, as it holds earlier ones."""
        if worker != self._uploader:
            await self._uploads_ended.wait()
        is_needed = update > self.journal.snapshots.last
        if not is_needed:
            self._uploads_ended.set()
        return is_needed

    @serves(CoordinatorApi.store_snapshot)
    def store_snapshot(self, update: int, center: Params | Evaluated) -> None:
        """Take what is evaluated and kept of an update."""
        if update > self.journal.snapshots.last:
            self.journal.snapshots.add(update, *self._update_times[update], center)

    def find_final_stop(self) -> Stop | None:
        """Return `DONE` once every budget is used up, or the first one if updates need all workers."""
        return None if self.server.active and not self.server.admission.over else DONE

    @serves(CoordinatorApi.report_failed_collective)
    def report_failed_collective(self, update: int, reason: str) -> None:
        """End training because a worker could not make an update with the others."""
        self.ending.overrule(Stop(Cause.FAILURE, f"update {update}: all-reduce failed: {reason}"))

    @serves(CoordinatorApi.report_divergence)
    def report_divergence(self, update: int) -> None:
        """End training before an update whose center is not finite."""
        self._plans.pop(update, None)
        self.server.admission.version = update - 1
        self.ending.overrule(Stop(Cause.DIVERGENCE, describe_server_divergence(update)))

    def continue_without(self, workers: Sequence[int], newly_lost: Sequence[int]) -> bool:
        """Return whether the others needed the lost workers; they may have noticed the loss before."""
        if self._uploader in workers:
            self._uploads_ended.set()
        is_update_open = self._completed_update < self.version
        return not self.ending.has_ended or self.ending.is_caused_by(Cause.FAILURE) or is_update_open

    @serves(CoordinatorApi.needs_last_state)
    async def needs_last_state(self, worker: int, completed: CompletedUpdate) -> bool:
        """Return whether training has failed, and a worker has the latest replicated state, which is not here."""
        if not (self.setup.spec.limits.checkpoints.is_on and self.ending.is_caused_by(Cause.FAILURE)):
            return False
        if worker != self._uploader:
            await self._uploads_ended.wait()
        self._confirm_update(completed)
        return completed.update == self._completed_update and not self._has_replicated_state

    @serves(CoordinatorApi.store_last_state)
    def store_last_state(self, update: int, shared: ReplicatedState) -> None:
        """Take the replicated state after the last update that a worker has made."""
        if update == self._completed_update:
            self._replicated = shared

    @property
    def _has_replicated_state(self) -> bool:
        return bool(jax.tree.leaves(self._replicated.center))

    async def cut_after_failure(self) -> Sequence[Checkpoint]:
        """Return to the last update that a worker has made."""
        if not self._has_replicated_state:
            raise RuntimeError("no worker has sent the last center")
        if self._counts and self.version > self._completed_update:
            super().load({"center": self.server.center, "state": ()}, self._counts.of_server)
            self.members.load(self._counts.of_members)
            self.journal.update_time_s, self.journal.samples = self._counts.time
        self.require_states()
        return ()

    async def wait_for_states(self) -> None:
        """Leave it to the plans."""

    async def pause_at_cut(self) -> Sequence[Checkpoint]:
        """Pause after the next update, and wait for the workers' states."""
        self._wants_checkpoint = True
        self._missing_states = None
        self._upload_problem = None
        await wait_until(lambda: self._missing_states == set() or self._upload_problem is not None)
        self.journal.end_pause()  # the workers compute again, until their next commits wait
        if self._upload_problem:
            raise RuntimeError(self._upload_problem)
        return ()

    def resume_after_cut(self) -> None:
        """Ask for no more states."""
        super().resume_after_cut()
        self._wants_checkpoint = False
        self._missing_states = None

    @serves(CoordinatorApi.store_state)
    def store_state(
        self, worker: int, completed: CompletedUpdate, local_state: np.ndarray | None, shared: ReplicatedState | None
    ) -> None:
        """Take a worker's state for a checkpoint."""
        self._confirm_update(completed)
        if not self._missing_states or worker not in self._missing_states or completed.update != self.version:
            return
        self.local_states.drop(worker)
        if local_state is not None:
            self.local_states.put(worker, self.server.applied[worker], local_state)
        if shared is not None:
            self._replicated = shared
        self._missing_states.discard(worker)

    @serves(CoordinatorApi.report_failed_upload)
    def report_failed_upload(self, update: int, reason: str) -> None:
        """Give up the checkpoint of an update, for which a worker could not send its state."""
        if self._missing_states and update == self.version:
            self._upload_problem = reason

    @serves(CoordinatorApi.fetch_restored_state)
    def fetch_restored_state(self) -> tuple[int, ReplicatedState]:
        """Return the restored update and state. No update can follow before every worker has them."""
        return self._completed_update, jax.tree.map(np.asarray, self._replicated)

    def save(self) -> tuple[Arrays, Numbers]:
        """Return what all workers have, and the counts."""
        return self._replicated._asdict(), super().save()[1]

    def load(self, arrays: Arrays, numbers: Numbers) -> None:
        """Restore what `save` returned."""
        super().load({"center": self.server.center, "state": ()}, numbers)
        self._replicated = ReplicatedState(arrays["center"], arrays["state"])
        self._completed_update = self.version


def _fold_norms(center: Params, state: State, norms: list[float], *origins: object) -> Folded:
    """Return an update that changes nothing, of commits of which only the norms are known."""
    return Folded(Update(center, state), np.array(norms))  # type: ignore[arg-type]
