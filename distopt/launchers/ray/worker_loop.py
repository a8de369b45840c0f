"""The life cycle of the workers of one process: get an assignment, then compute, commit and adopt until it is done."""

import threading
import time
from collections.abc import Sequence
from functools import partial
from typing import Any, NamedTuple

import jax
import jax.numpy as jnp
import numpy as np

from distopt.launchers.ray.control import local_state
from distopt.launchers.ray.control.client import Client, ClientParts, Ended, PendingReply
from distopt.launchers.ray.protocol import NO_COMMIT, Assignment, StepRange
from distopt.launchers.ray.stalls import Stall, StallTimer
from distopt.launchers.ray.team.members import DECISIONS
from distopt.rules import Message, Params
from distopt.rules.windows import WhenFree
from distopt.training.plan.shapes import shapes, traffic
from distopt.training.server.messages import Delivery
from distopt.training.spec.participation import RestartCause
from distopt.training.worker import transfers
from distopt.training.worker.batches import Batches, Itinerary
from distopt.training.worker.restart import ServerView
from distopt.training.worker.state import FinishedWindow, WorkerState
from distopt.trees import fetched

TIMED_WINDOWS = 5  # by which a worker's speed is measured


class LatestParameters(NamedTuple):
    """What a worker has after an exchange: in most methods, the center."""

    params: Params
    adopted_at: float  # by `perf_counter`


class Outgoing(NamedTuple):
    """What the host needs of a window; it leaves a GPU in one transfer."""

    message: Message | None
    measured: dict[str, Any]
    columns: dict[str, Any]


class WorkerLoop:
    """Each hosted worker calls it from a thread of its own. JAX releases the interpreter lock while it computes."""

    def __init__(self, parts: ClientParts, client: Client, compile_s: float = 0.0) -> None:
        self.client = client
        self._experiment = parts.experiment
        self._replica = parts.replica
        self._team = parts.team
        self._sender = parts.setup.sender
        self._rule = parts.experiment.method.optimizer.worker
        self._traffic = traffic(shapes(parts.experiment), parts.experiment.method.optimizer.synchrony)
        self._has_failed = threading.Event()
        self._fetched_bytes: dict[int, int] = {}  # by worker, of the center from which it has just started
        timeout_s = parts.setup.spec.execution.faults.timeout_s
        self._timers = {worker: StallTimer(worker, timeout_s, compile_s) for worker in parts.setup.workers}
        #: of the workers that do not train right now; in a variable, an old state would stay alive during a window
        self.idle_states: dict[int, WorkerState] = {}
        self.latest: LatestParameters | None = None  # of any hosted worker, in case the server is lost
        if transfers.is_needed():
            self._warm_up_transfers()
        if self._sender.is_restarted:
            self._warm_up_restoring()
        else:
            self.idle_states = {worker: self._replica.start() for worker in parts.setup.workers}

    def _warm_up_transfers(self) -> None:
        """Compile the programs that move commits, replies and states between a GPU and the host."""
        layout = shapes(self._experiment)
        finished = self._replica.trace_finished()
        columns = jax.eval_shape(self._replica.measure_window, finished)
        outgoing = Outgoing(layout.message if self.client.sends_from_host else None, finished.measured, columns)
        state = local_state.checkpoint_layout(self._experiment)
        for tree in (outgoing, layout.message, layout.reply, layout.center, state):
            transfers.warm_up(tree)

    def _warm_up_restoring(self) -> None:
        """Compile the copies that bring a stored state to the device, one array at a time."""
        wire = self.client.state_wire
        for leaf in jax.tree.leaves(wire.read(np.zeros(wire.buffer_bytes, np.uint8))):
            jnp.array(leaf)

    def set_speeds(self, speeds: Sequence[float]) -> None:
        """Set the workers' relative speeds, by which some optimizers size their windows."""
        self._experiment = self._experiment.with_budget(speeds=speeds)

    def list_stalls(self) -> list[Stall]:
        """Return the windows and collectives under way that take far too long."""
        return [stall for timer in (*self._timers.values(), *self.client.timers) if (stall := timer.find_stall())]

    def time_step(self, worker: int) -> float:
        """Take a window several times, adopt nothing, and return the median seconds of a step."""
        batches = Itinerary(self._experiment, worker).next()
        seconds = []
        for _ in range(TIMED_WINDOWS):
            began = time.perf_counter()
            jax.block_until_ready(self._replica.compute_window(self._replica.start(), batches))
            seconds.append(time.perf_counter() - began)
        return float(np.median(seconds)) / int(batches.steps)

    def run_worker(self, worker: int) -> None:
        """Train one worker until the server has no further assignment for it. Its failure stops the others."""
        try:
            self._work_off_assignments(worker)
        except Ended as ended:
            self._team.end(ended)
        except BaseException:
            self._has_failed.set()
            raise

    def _work_off_assignments(self, worker: int) -> None:
        budget = self._experiment.budget
        inherits_steps = self._experiment.spec.execution.faults.continues_without_workers
        starts_late = worker > 0 and budget.synchrony.start_after
        assignment: Assignment | None = Assignment(0, StepRange(worker, 0, int(budget.own_limits.steps[worker])))
        waited_s = 0.0
        if self._sender.is_restarted or starts_late:
            assignment, waited_s = self._request_assignment(worker, NO_COMMIT)
            has_returned = self._sender.incarnation or (starts_late and assignment and not assignment.sequence)
            if has_returned and not self._experiment.method.peering:
                self._fetched_bytes[worker] = self._traffic.on_return
        while assignment is not None:
            self.idle_states[worker] = self._restore_state(worker, assignment)
            assignment = assignment._replace(center=None, local_state=None)  # frees their memory
            sequence = self._train_windows(worker, assignment, waited_s)
            if not inherits_steps or self._has_failed.is_set():
                return
            assignment, waited_s = self._request_assignment(worker, sequence)

    def _request_assignment(self, worker: int, sequence: int) -> tuple[Assignment | None, float]:
        """Ask the server what to train on, and return the answer and the seconds waited for it."""
        asked = time.perf_counter()
        assignment = self.client.request_assignment(worker, sequence) if self._team.leads else None
        return self._team.broadcast(DECISIONS, assignment), time.perf_counter() - asked

    def _restore_state(self, worker: int, assignment: Assignment) -> WorkerState:
        """Return the state from which a worker starts: its own, or what follows from the assignment."""
        if assignment.center is None and assignment.local_state is None:
            return self.idle_states.get(worker) or self._replica.start()
        self.idle_states.pop(worker, None)
        kept = None if assignment.local_state is None else self.client.state_wire.read(assignment.local_state)
        if assignment.center is None:  # gossip in rounds keeps the whole state from before the lost window
            return self._replica.devices.own(jax.tree.map(jnp.array, kept))
        return self._replica.restart(RestartCause.REPLACEMENT, ServerView(assignment.center), kept)

    def _train_windows(self, worker: int, assignment: Assignment, waited_s: float) -> int:
        """Compute, commit and adopt until an assignment's steps are taken; return the number of the last commit."""
        step_range = assignment.step_range
        sequence = assignment.sequence
        exchange_s = waited_s
        state = self.idle_states.pop(worker)
        itinerary = Itinerary(self._experiment, step_range.owner, step_range.first_step, sequence)
        itinerary.progress = assignment.progress
        fixed_steps = step_range.steps if step_range.is_inherited else 0
        is_done = step_range.steps <= 0
        while not (is_done or self._has_failed.is_set()):
            sequence += 1
            self.client.begin_window(worker, sequence, state)
            late_reply = self.client.pending.pop(worker, None)
            began = time.perf_counter()
            with self._timers[worker].timing(lambda: max(1, itinerary.last) / self._experiment.budget.window):
                finished = self._compute_window(worker, state, itinerary, fixed_steps, late_reply)
                jax.block_until_ready(finished.measured["loss"])
            computed = time.perf_counter()

            columns = self._replica.measure_window(finished)
            if self._rule.pull:
                finished = self.client.pull(worker, sequence, finished)
            finished, outgoing = self._download(finished, columns)
            commit = self._describe_commit(worker, sequence, outgoing, itinerary, late_reply)
            waited_s = late_reply.waited_s if late_reply else 0.0
            commit = commit._replace(
                compute_s=computed - began - waited_s,
                exchange_s=exchange_s + waited_s,
                last=step_range.is_inherited or commit.last,  # an inherited window stands alone
            )
            finished = finished._replace(message=self._team.gather(finished.message))
            state, must_stop = self.client.exchange(commit, finished)
            del finished, outgoing  # the next window needs their memory
            self.latest = LatestParameters(state.params, time.perf_counter())
            if self._experiment.method.schedule or self._experiment.budget.is_shared:
                itinerary.progress = self._team.broadcast(DECISIONS, self.client.progress[worker])
            is_done = commit.last or must_stop
            exchange_s = time.perf_counter() - computed
        if not self._has_failed.is_set():
            self.client.finish(worker, sequence, state)
        self.idle_states[worker] = state
        return sequence

    def _download(self, finished: FinishedWindow, columns: dict[str, jax.Array]) -> tuple[FinishedWindow, Outgoing]:
        """Bring to the host what it needs of a window; return the window with the message that is to be sent."""
        if not self.client.sends_from_host:
            return finished, transfers.download_small(Outgoing(None, finished.measured, columns))
        outgoing = transfers.download_small(Outgoing(finished.message, finished.measured, columns))
        return finished._replace(message=outgoing.message), outgoing

    def _describe_commit(
        self,
        worker: int,
        sequence: int,
        outgoing: Outgoing,
        itinerary: Itinerary,
        late_reply: PendingReply | None,
    ) -> Delivery:
        """Return what the server is told of a window, without its message and its seconds."""
        budget = self._experiment.budget
        bytes_up, bytes_down = self._traffic.count_bytes(sequence)
        columns = fetched(outgoing.columns)
        if budget.synchrony.overlap:
            columns["hidden_s"] = late_reply.hidden_s if late_reply else 0.0
        return Delivery(
            worker=worker,
            sequence=sequence,
            message=None,
            steps=itinerary.last,
            samples=itinerary.last * budget.batch_size if self._experiment.problem.dataset else 0,
            measured={name: float(value) for name, value in outgoing.measured.items()},
            compute_s=0.0,
            exchange_s=0.0,
            bytes_up=bytes_up,
            bytes_down=bytes_down + self._fetched_bytes.pop(worker, 0),
            last=itinerary.remaining <= 0,
            columns=columns,
            incarnation=self._sender.incarnation,
            epoch=self._sender.epoch,
        )

    def _compute_window(
        self, worker: int, state: WorkerState, itinerary: Itinerary, steps: int, late_reply: PendingReply | None
    ) -> FinishedWindow:
        """Compute a worker's next window, of `steps` steps unless that is 0; the rule may end it earlier."""
        batches = itinerary.next(steps)
        if late_reply is not None:
            wait_for_reply = partial(self._timers[worker].wait_untimed, late_reply)
            return self._replica.compute_overlapped_window(state, batches, wait_for_reply)
        if isinstance(self._rule.steps.until, WhenFree):
            return self._compute_until_server_is_free(worker, state, itinerary, batches)
        finished = self._replica.compute_window(state, batches)
        if finished.ended is not None:
            itinerary.stop(int(finished.window.steps))
        return finished

    def _compute_until_server_is_free(
        self, worker: int, state: WorkerState, itinerary: Itinerary, batches: Batches
    ) -> FinishedWindow:
        progress = self._replica.open_window(state)
        batches = self._replica.devices.deal(batches)
        for steps in range(1, itinerary.last + 1):
            progress = self._replica.take_steps(state, progress, batches._replace(steps=np.int32(steps)))
            jax.block_until_ready(progress.loss)
            if self._team.broadcast(DECISIONS, self._team.leads and self.client.is_server_free(worker)):
                break
        itinerary.stop(steps)
        return self._replica.close_window(state, progress, batches)
