"""The registry of workers that exchange with neighbours: it gives turns and records. No message passes through it."""

import time
from collections.abc import Iterable, Sequence
from typing import Any

import jax
import jax.numpy as jnp
import numpy as np

from distopt.launchers.ray.local_state import Keepsakes
from distopt.launchers.ray.membership import Members, Place, Start
from distopt.launchers.ray.peers import Home, Places, whereabouts
from distopt.launchers.ray.server_actor import Ack, ParameterServer
from distopt.launchers.ray.shared_memory import DOWN, KEPT, Slots, Wire
from distopt.launchers.ray.snapshots import Snapshots
from distopt.records import Checkpoint
from distopt.rules import Params
from distopt.training.building import peered
from distopt.training.cadence import Cadence
from distopt.training.ledger import MeetingLedger, Turn, ledger
from distopt.training.messages import Applied, Delivery
from distopt.training.replicas import mean_replica
from distopt.training.shapes import Shapes
from distopt.windows import count


class Registry(ParameterServer):
    """What the parameter server is to other workers, without a center: it counts commits, and gives turns."""

    def prepare(self, layout: Shapes, kept: Any = ()) -> str:
        """Reserve the slots, with room for what is `kept` of workers; return their path."""
        windows = [count(None, self._window, 1.0, int(steps)) for steps in self._budget]
        peering = peered(self._config, self._optimizer, self._workers)
        assert peering, "else there is a server"
        if (updates := self._stop["updates"]) is not None and not peering.meetings:
            windows = [min(each, updates) for each in windows]
        center = jax.tree.map(lambda p: np.zeros(p.shape, p.dtype), layout.params)
        self._server = self._ledger = ledger(self._optimizer, center, peering, windows)
        self._whole = Wire(layout.params)
        self._keepsakes = Keepsakes(kept, self._workers)
        self._places = Places(peering, layout)
        sizes = (self._workers, *self._places.sizes(Wire(kept)))
        self._homes: dict[int, Home] = {}
        self._path = Slots.create(*sizes)
        self._slots = Slots(self._path, *sizes)
        return self._path

    def start(self, center: Params, cadence: Cadence, saved: Checkpoint | None = None) -> None:
        """Take the initial parameters, and start the clock; every actor must have opened the slots."""
        assert saved is None, "refused before training"
        self._cadence = cadence
        Slots.forget(self._path)
        self._server.reset(center, self._workers)
        self._members = Members(self._server, self._budget, self._window, self._epoch, self._clock)
        self._replicas: list[dict[int, Params]] = [{0: center} for _ in range(self._workers)]  # by round
        self._due: dict[int, tuple[float, int]] = {0: (0.0, 0)}  # rounds to be evaluated: their time and samples
        self._stopping: tuple[str, str | None] | None = None  # how training ends, once all have got to one round
        self._starts: dict[tuple[int, int], Start] = {}  # by worker and incarnation, where it went on
        self._away: set[int] = set()  # lost workers that nobody has replaced yet
        self._vanished: set[int] = set()  # those that left before they handed in what they had after their last commit
        if self._meets:
            for worker in range(self._workers):
                self._whole.write(center, self._slots.get(DOWN, worker, 0))
        self._snapshots = Snapshots()
        self._look()
        self._began = time.perf_counter()

    @property
    def _meets(self) -> bool:
        return isinstance(self._server, MeetingLedger)

    def enrol(self, workers: Sequence[int], actor: Any, opens: bool) -> None:
        """Note the actor that hosts some workers, and whether it can open the shared memory."""
        self._homes |= dict.fromkeys(workers, Home(workers[0], actor, opens))

    async def exchange(self, head: Delivery, payload: np.ndarray | None, kept: np.ndarray | None = None) -> Ack:
        """Take what a worker tells of its commit, wait until it has its turn, and return that.

        Args:
            head: what the worker says about its window.
            payload: nothing: the message stays where it is.
            kept: what is kept of the worker, by value; None: it is in the slot.
        """
        self._exchanges += 1
        worker = head.worker
        if self._members.refused(worker, head.incarnation, head.epoch):
            return Ack(stop=True)
        if head.sequence > self._ledger.ends[worker]:  # the others stop before
            return Ack(stop=True)
        if head.sequence > self._server.applied[worker]:
            kept = self._slots.get(KEPT, worker, head.sequence) if kept is None else kept
            self._keepsakes.put(worker, head.sequence, kept)
        turn = self._ledger.turn(worker, head.sequence)
        if turn is None and self._ended is None:
            await self._deliver(head)
            turn = self._ledger.turn(worker, head.sequence)
        return self._ack(worker, turn)

    @property
    def _broken_off(self) -> bool:
        """Whether training has ended wherever each worker was."""
        return self._ended is not None and (self._meets or self._ended[0] == "diverged")

    def _ack(self, worker: int, turn: Turn | None) -> Ack:
        if turn is None or self._broken_off:
            return Ack(stop=True)
        if self._meets:
            return Ack(stop=False, turn=turn)
        where = whereabouts(self._homes, worker, turn.workers, outlive=self._loss != "fail")
        evaluated = self._cadence.due(turn.sequence, self._clock())
        return Ack(turn.sequence >= self._ledger.ends[worker], turn=turn, where=where, evaluated=evaluated)

    def _reply(self, applied: Applied) -> None:
        """Do nothing: a turn is the reply."""

    def _answer(self, applied: Applied, began: float) -> None:
        super()._answer(applied, began)
        self._catch_up()

    def _catch_up(self) -> None:
        """Carry out whatever is due by now."""
        began = time.perf_counter()
        while not self._broken_off and (applied := self._ledger.advance()) is not None:
            self._read()
            super()._answer(applied, began)

    def met(self, worker: int, sequence: int, incarnation: int, epoch: int) -> Ack:
        """Note that the meeting after a worker's commit is over: both values are written."""
        if self._ended is not None or self._members.refused(worker, incarnation, epoch):
            return Ack(stop=True)
        self._read()
        began = time.perf_counter()
        if (applied := self._ledger.met(worker, sequence)) is not None:
            self._answer(applied, began)
        return Ack(self._ended is not None or self._server.applied[worker] >= self._ledger.ends[worker])

    def message(self, worker: int, place: int) -> np.ndarray:
        """Return a message, or a value, to a process that cannot open the shared memory."""
        return np.array(self._places.get(self._slots, worker, place))

    def put(
        self, worker: int, sequence: int, incarnation: int, epoch: int, parts: Sequence[tuple[int, int, np.ndarray]]
    ) -> None:
        """Lay messages, or values, in workers' places for a process that cannot open the shared memory.

        A late copy of a call changes nothing: its commit has been counted, and the place may have been used again.
        """
        if not self._members.refused(worker, incarnation, epoch) and sequence > self._server.applied[worker]:
            for owner, place, payload in parts:
                self._places.get(self._slots, owner, place)[:] = payload

    def hand_in(self, worker: int, number: int, payload: np.ndarray) -> None:
        """Take a worker's parameters after a round."""
        if number not in self._replicas[worker]:
            self._replicas[worker][number] = self._whole.read(np.array(payload))
        self._look()
        if self._has_last(worker):
            self._ledger.done.add(worker)
            self._catch_up()

    def _has_last(self, worker: int) -> bool:
        """Return whether a worker is done; if it exchanges in rounds, whether its last parameters are here."""
        last = self._ledger.ends[worker]
        return self._server.applied[worker] >= last and (self._meets or last in self._replicas[worker])

    def _look(self) -> None:
        """Keep the replicas of rounds that all workers have handed in theirs of."""
        for number in sorted(self._due):
            found = [self._replica(k, number) for k in range(self._workers) if not self._missing(k, number)]
            if not found or any(replica is None for replica in found):
                return
            stacked = jax.tree.map(lambda *leaves: jnp.stack(leaves), *found)
            self._snapshots.add(number, *self._due.pop(number), stacked)
            for held in self._replicas:
                for old in [known for known in held if known < number and known != max(held)]:
                    del held[old]

    def _missing(self, worker: int, number: int) -> bool:
        """Return whether a lost worker has no parameters to evaluate after a round."""
        gone = self._ledger.gone.get(worker)
        return gone is not None and (number > gone.last or (number == gone.last and worker in self._vanished))

    def _replica(self, worker: int, number: int) -> Params | None:
        """Return a worker's parameters after a round, or after its last one; None: they are not there yet."""
        return self._replicas[worker].get(min(number, self._ledger.ends[worker]))

    def _keep(self, version: int) -> None:
        if self._meets:
            values = [self._whole.read(self.message(k, place)) for k, place in enumerate(self._ledger.places)]
            stacked = jax.tree.map(lambda *leaves: jnp.stack(leaves), *values)
            self._snapshots.add(version, self._updated, self._samples, stacked)
        else:
            self._due[version] = self._updated, self._samples
            self._look()

    def _end_if_over(self) -> None:
        """End training once every worker has done what it may do."""
        if self._stopping is not None and not self._server.active:
            self._read()  # else a divergence in the last round would not be reported
            self._end(*self._stopping)

    def end(self, status: str, reason: str | None) -> None:
        """End training: in rounds after the one that the furthest worker is in, so that all get there."""
        self._read()
        if self._meets:
            self._end(status, reason)
        elif self._ended is None:
            first = self._stopping is None
            self._stopping = self._stopping or (status, reason)
            if status == "failed":  # nobody comes back
                self._part_with(self._away)
            if first:
                self._ledger.stop_after()
            self._catch_up()
            self._end_if_over()

    def lose(self, workers: list[int], incarnation: int, reason: str) -> bool:
        """Give up an incarnation of lost workers; return whether they leave work undone.

        If nobody replaces them, the others go on without them.
        """
        self._read()
        leave_work = self._ended is None and not all(map(self._has_last, workers))
        lost = self._members.lose(workers, incarnation, reason)
        self._wake(lost)
        self._away.update(lost)
        if (self._loss != "replace" or self._ended is not None) and not self._broken_off:
            self._part_with(lost)
        self._catch_up()
        return leave_work

    def _part_with(self, lost: Iterable[int]) -> None:
        """Let the others go on without lost workers, or end training if they no longer reach each other."""
        gone = [worker for worker in lost if not self._has_last(worker) and worker not in self._server.gone]
        if not gone:
            return
        for worker in gone:
            last = self._server.applied[worker]
            if not self._meets and last not in self._replicas[worker]:
                self._vanished.add(worker)
            update = None if self._meets else last  # it may be ahead of the others
            self._members.note(worker, "orphaned", update=update, kept=worker not in self._vanished)
        self._server.lose(gone)
        self._look()
        left, graph = sorted(self._server.active), self._ledger.peering.topology
        if self._loss == "continue" and left and not graph.connected(left):
            which = f"worker {gone[0]}" if len(gone) == 1 else f"workers {', '.join(map(str, gone))}"
            why = f"{which} left: without it topology={graph.name} is disconnected"
            self.end("failed", f"{why}; launcher.on_worker_loss=replace keeps it connected")

    def final(self, index: int = -1) -> Params:
        """Return the mean of the last replicas."""
        return jax.tree.map(np.asarray, mean_replica(self._snapshots.peek(index)))

    async def go_on(self, worker: int, sequence: int, incarnation: int, epoch: int) -> Start | None:
        """Return where a worker continues whose process was replaced; None: it stops. Asked again, the same."""
        if self._ended is not None or sequence >= 0 or self._members.refused(worker, incarnation, epoch):
            return None
        if worker in self._ledger.gone:
            return None
        if (worker, incarnation) not in self._starts:
            self._starts[worker, incarnation] = self._start_again(worker)
            self._away.discard(worker)
        return self._starts[worker, incarnation]

    def _start_again(self, worker: int) -> Start:
        counted = self._server.applied[worker]
        kept = self._keepsakes.get(worker, counted) if counted else None
        again = 0 if self._meets or not counted else 1  # a round's window is taken again: its message is the same
        self._members.note(worker, "replaced", kept=kept is not None)
        center = self._whole.read(self.message(worker, self._ledger.places[worker])) if self._meets else None
        budget = int(self._budget[worker])
        first = min((counted - again) * self._window, budget)
        return Start(counted - again, Place(worker, first, budget), center, kept)

    def describe(self) -> dict[str, Any]:
        """Return what `run.json` says: the calls, and the topology."""
        hood = self._ledger.peering
        return {**super().describe(), "topology": {"name": hood.topology.name, "directed": hood.topology.directed}}
