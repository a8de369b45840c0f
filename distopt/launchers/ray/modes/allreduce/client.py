"""A worker's half of all-reduce: it runs each collective, and meanwhile fetches the update's plan from the coordinator.

No worker asks before it enters a collective. All enter the next one unless the last plan said that there is none, and
discard its result if training has ended since. A worker that has used up its budget stays, and adds nothing.
"""

import threading
from collections.abc import Callable, Sequence
from concurrent.futures import ThreadPoolExecutor
from contextlib import suppress
from functools import partial
from typing import NoReturn

import jax
import numpy as np

from distopt.launchers.ray.control.client import Client, ClientParts, Ended, PendingReply
from distopt.launchers.ray.control.local_state import is_cheap
from distopt.launchers.ray.control.snapshots import SnapshotOutbox
from distopt.launchers.ray.modes.allreduce.protocol import CompletedUpdate, CoordinatorApi, UpdatePlan
from distopt.launchers.ray.modes.allreduce.replicated_rule import ReplicatedRule
from distopt.launchers.ray.protocol import Assignment, WorkerSetup
from distopt.launchers.ray.stalls import StallTimer
from distopt.launchers.ray.transport.channel import Endpoint
from distopt.launchers.ray.transport.collective import Group, require_reachable
from distopt.launchers.ray.transport.link import Link
from distopt.launchers.ray.transport.shared_memory import make_zeros
from distopt.rules import Message, Reply, Update
from distopt.system.files.scratch import NoRoom
from distopt.training.server.messages import Delivery, is_finite_commit
from distopt.training.worker.batches import Itinerary
from distopt.training.worker.state import FinishedWindow, WorkerState

PackState = Callable[[], np.ndarray | None]  # returns a worker's local state as a buffer
RequestPlan = Callable[[CompletedUpdate], UpdatePlan | None]

INLINE_BYTES = 2**16  # of a state that Ray sends within a call; a larger one takes the object store, which is slow


class AllReduceClient(Client):
    """The one worker of a process sums commits with the others; the coordinator says which make an update."""

    def __init__(self, parts: ClientParts, group: Group) -> None:
        super().__init__(parts)
        (self._worker,) = self._workers
        self._coordinator = CoordinatorApi(self._channels[0].link)
        self._sender_thread = ThreadPoolExecutor(1, thread_name_prefix="sending")
        self._planning_thread = ThreadPoolExecutor(1, thread_name_prefix="planning")
        self._join_next_update = partial(self._coordinator.join_next_update, self._sender, self._worker)
        self._outbox = SnapshotOutbox(self._coordinator.store_snapshot, sends_at_once=True)
        self._completed = CompletedUpdate(0)
        self._has_next_collective = True
        self._announces_states = False
        self._updating = threading.RLock()  # for the rule's state and the outbox
        self._collective_timer = StallTimer(
            self._worker, parts.setup.spec.execution.faults.timeout_s, is_collective=True
        )
        self.timers.append(self._collective_timer)
        batches = Itinerary(self._experiment, self._worker).next()
        example = self._replica.compute_window(self._replica.start(), batches)
        self._rule = ReplicatedRule(self._experiment, group, self._replica.params, example.message)
        self._compile_updates(example)
        del example  # a fresh state needs its memory
        self._rule.reset(self._replica.params)
        self._completed = CompletedUpdate(0)

    @classmethod
    def prepare_process(cls, setup: WorkerSetup) -> Callable[[ClientParts], Client]:
        """Meet the processes of the other workers."""
        (worker,) = setup.workers
        address, timeout_s, silence_s = CoordinatorApi(Link(setup.servers[0])).open_rendezvous()
        require_reachable(address, timeout_s)
        group = Group(address, worker, setup.all_workers, timeout=timeout_s, silence=silence_s, is_served=True)
        return partial(cls, group=group)

    def _compile_updates(self, example: FinishedWindow) -> None:
        """Make an update of every planned size."""
        self._rule.measure_commit(example.message)
        self._rule.compile_rounds(example.message)
        for size in (*self._experiment.budget.list_last_round_sizes(), self._experiment.workers):
            plan = UpdatePlan(0, workers=tuple(range(size)), steps=(1,) * size)
            reply = self._apply_plan(plan, self._rule.combine_messages(example.message, 0, counts=True))
        self._rule.take_snapshot()
        make_zeros(self._shapes.message)  # for rounds without a commit
        jax.block_until_ready(self._replica.adopt_reply(reply, example))
        self._replica.warm_up_overlap(reply)

    def attach(self, endpoints: Sequence[Endpoint]) -> None:
        """On the coordinator's node, offer to upload the snapshots. Elsewhere hold them, unless a target needs them."""
        import ray

        if endpoints[0].node == ray.get_runtime_context().get_node_id():
            self._coordinator.register_local_worker(self._worker)
            fits_into_call = 0 < self.state_wire.payload_bytes <= INLINE_BYTES
            self._announces_states = fits_into_call and is_cheap(self._experiment)
        elif not self._experiment.evaluation.goals:
            self._outbox = SnapshotOutbox(self._coordinator.store_snapshot, sends_at_once=False)

    def _reserve_states(self) -> None:
        self._find_state_buffer(self._worker, 0)

    def request_assignment(self, worker: int, sequence: int) -> Assignment | None:
        """Return where the worker continues after a checkpoint, and take its center and the rule's state."""
        assignment = super().request_assignment(worker, sequence)
        self._rule.release()
        update, replicated = self._coordinator.fetch_restored_state()
        self._rule.restore(replicated)
        self._completed = CompletedUpdate(update)
        if assignment is None:  # others may have got theirs before training ended
            self._join_remaining_rounds()
            return None
        return assignment._replace(center=self._rule.replicated.center)

    def exchange(self, commit: Delivery, finished: FinishedWindow) -> tuple[WorkerState, bool]:
        """Combine a commit with those of the other workers, and make their update."""
        message = finished.message
        pack_state = partial(self._write_local_state, finished.kept, commit.worker, 0)  # one buffer is enough
        if self._synchrony.overlap:
            # Packed now, since the next steps overwrite it.
            commit = commit._replace(has_state=self._keeps_states or self._announces_states)
            local_state = pack_state() if commit.has_state else None
            sending = self._sender_thread.submit(lambda: self._commit(commit, message, lambda: local_state)[1])
            self.pending[commit.worker] = PendingReply(sending)
            return self._replica.continue_without_reply(finished), False
        plan, reply = self._commit(commit, message, pack_state)
        if commit.worker in plan.refused:
            return self._replica.restart_after_refusal(self._rule.replicated.center, finished), plan.is_last
        return self._replica.adopt_reply(reply, finished), plan.is_last

    def _commit(self, commit: Delivery, message: Message, pack_state: PackState) -> tuple[UpdatePlan, Reply]:
        """Take part in a round with a commit; raises Ended if it makes no update."""
        norm, columns = self._rule.measure_commit(message)
        sent_bytes = self._rule.count_bytes(commit.bytes_up)
        commit = commit._replace(
            message=norm, columns={**commit.columns, **columns}, bytes_up=sent_bytes, bytes_down=sent_bytes
        )
        announce = partial(self._announce_commit, commit, pack_state)
        plan, reply = self._run_round(announce, message, counts=is_finite_commit(commit.measured["loss"], norm))
        self.progress[commit.worker] = plan.progress
        starts_over = commit.worker in plan.refused and self._experiment.spec.execution.faults.resets_refused_workers
        self._save_update(plan, None if starts_over else pack_state)
        return plan, reply

    def _announce_commit(
        self, commit: Delivery, pack_state: PackState, completed: CompletedUpdate
    ) -> UpdatePlan | None:
        local_state = np.array(pack_state()) if self._announces_states else None
        return self._coordinator.announce_commit(commit, completed, local_state)

    def finish(self, worker: int, sequence: int, state: WorkerState) -> None:
        """Wait for the last exchange, and take part in the rounds of those that are not done yet."""
        super().finish(worker, sequence, state)
        self._join_remaining_rounds()

    def _join_remaining_rounds(self) -> None:
        zeros = make_zeros(self._shapes.message)
        with suppress(Ended):
            while True:
                plan, _ = self._run_round(self._join_next_update, zeros, counts=False)
                self._save_update(plan)

    def _run_round(self, request_plan: RequestPlan, message: Message, *, counts: bool) -> tuple[UpdatePlan, Reply]:
        """Run the next collective, and make its update; raises Ended if there is none."""
        if not self._has_next_collective:
            self._leave_training()
        number = self._completed.update + 1
        planning = self._planning_thread.submit(self._fetch_plan, request_plan)
        try:
            with self._collective_timer.timing():
                combined = self._rule.combine_messages(message, number, counts=counts)
        except (jax.errors.JaxRuntimeError, ValueError) as error:  # gloo's errors come as either
            self._coordinator.report_failed_collective(number, str(error).splitlines()[0])
            planning.result()
            self._leave_training()
        plan = planning.result()
        if plan is None:
            raise Ended
        self._has_next_collective = not plan.is_last
        with self._updating:
            return plan, self._apply_plan(plan, combined)

    def _fetch_plan(self, request_plan: RequestPlan) -> UpdatePlan | None:
        """Return the next plan. Without one, upload the snapshots now: the collective may wait for a lost worker."""
        plan = request_plan(self._completed)
        if plan is None:
            self.upload_last_snapshots()
        return plan

    def _leave_training(self) -> NoReturn:
        """Confirm the last update to a coordinator at which training has ended, and raise Ended."""
        self._join_next_update(self._completed)
        self.upload_last_snapshots()
        raise Ended

    def upload_last_snapshots(self) -> None:
        """Send the held snapshots, and the latest center and the rule's state if the coordinator needs them."""
        with self._updating:
            self._outbox.flush()
            if self._coordinator.needs_last_state(self._worker, self._completed):
                with suppress(NoRoom, RuntimeError):  # the checkpoint is then skipped, with a warning
                    self._coordinator.store_last_state(self._completed.update, jax.device_get(self._rule.replicated))
            while self._coordinator.needs_last_snapshot(self._worker, self._completed.update):
                self._coordinator.store_snapshot(self._completed.update, self._rule.take_snapshot())

    def _apply_plan(self, plan: UpdatePlan, combined: Message) -> Reply:
        """Make an update from the result of its collective, and return the reply; raises Ended if it diverges."""
        if not plan.workers:  # all commits were refused
            self._completed = CompletedUpdate(plan.update)
            return None
        update = self._rule.apply_update(plan, combined)
        if update is None:
            self._coordinator.report_divergence(plan.update)
            self._leave_training()
        self._completed = _describe_update(plan, update)
        return self._select_reply(plan, update)

    def _save_update(self, plan: UpdatePlan, pack_state: PackState | None = None) -> None:
        """Take the snapshot, and send the state for the checkpoint, that a plan asks for."""
        is_uploader = self._worker == plan.uploader
        with self._updating:
            if plan.is_evaluated and is_uploader:
                self._outbox.add(plan.update, self._rule.take_snapshot())
            if plan.is_checkpointed:
                self._outbox.flush()
        if plan.is_checkpointed:
            replicated = jax.device_get(self._rule.replicated) if is_uploader else None
            try:
                local_state = pack_state() if pack_state else None
                self._coordinator.store_state(self._worker, self._completed, local_state, replicated)
            except (NoRoom, RuntimeError) as error:  # the coordinator's errors arrive as the second
                self._coordinator.report_failed_upload(plan.update, str(error))

    def _select_reply(self, plan: UpdatePlan, update: Update) -> Reply:
        replies = update.replies or [update.center]
        has_own_reply = len(replies) > 1 and self._worker in plan.workers
        return replies[plan.workers.index(self._worker)] if has_own_reply else replies[0]


def _describe_update(plan: UpdatePlan, update: Update) -> CompletedUpdate:
    """Return what the coordinator records of an update: the rule's metrics, some of which have a value per commit."""
    metrics = jax.device_get(update.metrics)
    scalars = {name: float(value) for name, value in metrics.items() if not value.ndim}
    columns = {name: value.tolist() for name, value in metrics.items() if value.ndim}
    commit_metrics = {
        worker: {name: values[index] for name, values in columns.items()} for index, worker in enumerate(plan.workers)
    }
    return CompletedUpdate(plan.update, scalars, commit_metrics)
