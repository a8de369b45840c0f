"""A worker's half of all-reduce: it gets the coordinator's permit, and makes each update together with the others.

A worker that has used up its budget stays, and adds nothing.
"""

import math
from collections.abc import Callable
from concurrent.futures import ThreadPoolExecutor
from functools import partial

import jax
import numpy as np

from distopt.launchers.ray.control.client import Client, ClientParts, Ended, PendingReply
from distopt.launchers.ray.modes.allreduce.protocol import CompletedUpdate, CoordinatorApi, Permit, UpdatePlan
from distopt.launchers.ray.modes.allreduce.replicated_rule import ReplicatedRule
from distopt.launchers.ray.protocol import Assignment, WorkerSetup
from distopt.launchers.ray.transport.collective import Group, place
from distopt.launchers.ray.transport.link import Link
from distopt.launchers.ray.transport.shared_memory import make_zeros
from distopt.rules import Message, Params, Reply, Update
from distopt.training.server.messages import Delivery
from distopt.training.worker.batches import Itinerary
from distopt.training.worker.state import FinishedWindow, WorkerState

SILENCE = 10  # times `launcher.timeout` until JAX ends processes because one is silent: the driver notices before

PackState = Callable[[], np.ndarray | None]  # returns a worker's local state as a buffer


class AllReduceClient(Client):
    """The one worker of a process sums commits with the others; the coordinator says which make an update."""

    def __init__(self, parts: ClientParts, group: Group) -> None:
        super().__init__(parts)
        (self._worker,) = self._workers
        self._coordinator = CoordinatorApi(self._channels[0].link)
        self._sender_thread = ThreadPoolExecutor(1, thread_name_prefix="sending")
        self._completed = CompletedUpdate(0)
        batches = Itinerary(self._experiment, self._worker).next()
        example = self._replica.compute_window(self._replica.start(), batches)
        self._rule = ReplicatedRule(self._experiment, group, self._replica.params, example.message)
        self._compile_updates(example)

    @classmethod
    def prepare_process(cls, setup: WorkerSetup) -> Callable[[ClientParts], Client]:
        """Meet the processes of the other workers."""
        import ray

        (worker,) = setup.workers
        own_address = place(ray.util.get_node_ip_address()) if worker == 0 else None
        address = CoordinatorApi(Link(setup.servers[0])).share_address(own_address)
        timeout_s = math.ceil(setup.config["launcher"]["timeout"])
        group = Group(address, worker, setup.all_workers, timeout=timeout_s, silence=SILENCE * timeout_s)
        return partial(cls, group=group)

    def _compile_updates(self, example: FinishedWindow) -> None:
        """Make an update of every planned size, and start over."""
        self._rule.measure_commit(example.message)
        for size in (*self._experiment.budget.list_last_round_sizes(), self._experiment.workers):
            plan = UpdatePlan(0, workers=tuple(range(size)), steps=(1,) * size)
            reply = self._make_update(plan, example.message)
        self._rule.compile_rounds(example.message)
        jax.block_until_ready(self._replica.adopt_reply(reply, example))
        self._replica.warm_up_overlap(reply)
        self._rule.reset(self._replica.params)
        self._completed = CompletedUpdate(0)

    def request_assignment(self, worker: int, sequence: int) -> Assignment | None:
        """Return where the worker continues after a checkpoint, and take its center and the rule's state."""
        assignment = super().request_assignment(worker, sequence)
        if assignment is None:
            return None
        update, replicated = self._coordinator.fetch_restored_state()
        self._rule.restore(replicated)
        self._completed = CompletedUpdate(update)
        return assignment._replace(center=self._rule.replicated.center)

    def exchange(self, commit: Delivery, finished: FinishedWindow) -> tuple[WorkerState, bool]:
        """Announce a commit; once all workers have one, make the update with them."""
        message = finished.message
        if self._synchrony.overlap:
            # Packed now, since the next steps overwrite it.
            local_state = self.state_wire.pack(finished.kept) if self.state_wire.payload_bytes else None
            sending = self._sender_thread.submit(lambda: self._commit(commit, message, lambda: local_state)[1])
            self.pending[commit.worker] = PendingReply(sending)
            return self._replica.continue_without_reply(finished), False
        permit, reply = self._commit(commit, message, lambda: self.state_wire.pack(finished.kept))
        if permit.plan and commit.worker in permit.plan.refused:
            return self._replica.restart_after_refusal(self._rule.replicated.center, finished), permit.must_stop
        return self._replica.adopt_reply(reply, finished), permit.must_stop

    def _commit(self, commit: Delivery, message: Message, pack_state: PackState) -> tuple[Permit, Reply]:
        """Take part in the update of a commit; raises Ended if there is none."""
        norm, columns = self._rule.measure_commit(message)
        sent_bytes = self._rule.count_bytes(commit.bytes_up)
        commit = commit._replace(
            message=norm, columns={**commit.columns, **columns}, bytes_up=sent_bytes, bytes_down=sent_bytes
        )
        permit = self._coordinator.announce_commit(commit, self._completed)
        if permit.plan is None:
            self._join_remaining_updates()
            raise Ended
        self.progress[commit.worker] = permit.plan.progress
        starts_over = commit.worker in permit.plan.refused and self._experiment.config["on_bad_commit"] == "restart"
        return permit, self._make_update(permit.plan, message, None if starts_over else pack_state)

    def finish(self, worker: int, sequence: int, params: Params) -> None:
        """Wait for the last exchange, and take part in the updates of those that are not done yet."""
        super().finish(worker, sequence, params)
        self._join_remaining_updates()

    def _join_remaining_updates(self) -> None:
        """Take part in updates without a commit, then send the last center if nobody has."""
        zeros = make_zeros(self._shapes.message)
        while plan := self._coordinator.join_next_update(self._sender, self._worker, self._completed).plan:
            self._make_update(plan, zeros)
        if self._coordinator.needs_snapshot(self._completed.update):
            self._send_snapshot()

    def _make_update(self, plan: UpdatePlan, message: Message, pack_state: PackState | None = None) -> Reply:
        """Make an update together with the others, and return the reply; raises Ended if it fails."""
        reply = None
        completed = CompletedUpdate(plan.update)
        if plan.workers:
            update = self._run_collective_update(plan, message)
            reply = self._select_reply(plan, update)
            completed = _describe_update(plan, update)
        self._completed = completed
        if self._worker == 0 and plan.is_evaluated:
            self._send_snapshot()
        if plan.is_checkpointed:
            replicated = jax.device_get(self._rule.replicated) if self._worker == 0 else None
            local_state = pack_state() if pack_state else None
            self._coordinator.store_state(self._worker, self._completed, local_state, replicated)
        return reply

    def _run_collective_update(self, plan: UpdatePlan, message: Message) -> Update:
        try:
            combined = self._rule.combine_messages(message, plan.update, counts=self._worker in plan.workers)
        except (jax.errors.JaxRuntimeError, ValueError) as error:  # gloo's errors come as either
            if plan.update == 0:  # it only compiles, and the coordinator has no training to end yet
                raise
            self._coordinator.report_failed_collective(plan.update, str(error).splitlines()[0])
            self._join_remaining_updates()
            raise Ended from None
        update = self._rule.apply_update(plan, combined)
        if update is None:
            self._coordinator.report_divergence(plan.update)
            self._join_remaining_updates()
            raise Ended
        return update

    def _select_reply(self, plan: UpdatePlan, update: Update) -> Reply:
        replies = update.replies or [update.center]
        has_own_reply = len(replies) > 1 and self._worker in plan.workers
        return replies[plan.workers.index(self._worker)] if has_own_reply else replies[0]

    def _send_snapshot(self) -> None:
        self._coordinator.store_snapshot(self._completed.update, self._rule.take_snapshot())


def _describe_update(plan: UpdatePlan, update: Update) -> CompletedUpdate:
    """Return what the coordinator records of an update: the rule's metrics, some of which have a value per commit."""
    metrics = jax.device_get(update.metrics)
    scalars = {name: float(value) for name, value in metrics.items() if not value.ndim}
    columns = {name: value.tolist() for name, value in metrics.items() if value.ndim}
    commit_metrics = {
        worker: {name: values[index] for name, values in columns.items()} for index, worker in enumerate(plan.workers)
    }
    return CompletedUpdate(plan.update, scalars, commit_metrics)
