"""The registry of workers that exchange with neighbours: it gives turns and records. No message passes through it."""

import time
from collections.abc import Iterable, Mapping, Sequence
from typing import Any, NamedTuple, cast

import jax
import jax.numpy as jnp
import numpy as np

from distopt.launchers.ray.control.backend import Backend, Ending
from distopt.launchers.ray.control.controller import Controller
from distopt.launchers.ray.control.membership import Place, Start
from distopt.launchers.ray.modes.gossip.peers import Home, Places, outlives, whereabouts
from distopt.launchers.ray.transport.shared_memory import DOWN, KEPT, UP, Slots, Wire
from distopt.records import Checkpoint
from distopt.rules import Params
from distopt.training.building import peered
from distopt.training.ledger import Turn, ledger
from distopt.training.messages import Applied, Delivery
from distopt.training.replicas import mean_replica
from distopt.training.shapes import Shapes
from distopt.training.worker import Position
from distopt.windows import count


class Permit(NamedTuple):
    """The answer to a worker."""

    stop: bool
    turn: Turn | None = None
    where: Mapping[int, Any] = {}  # by worker, actors that have what it cannot read in shared memory; None: this one
    evaluated: bool = False  # whether the worker sends its parameters after this round


class Registry(Backend):
    """Counts commits with a `Ledger`, and gives turns."""

    control: Controller

    def prepare(self, layout: Shapes, kept: Any) -> str:
        """Reserve the slots, with room for what is `kept` of workers; return their path."""
        control = self.control
        self._window, self._loss = control.config["optimizer"]["window"], control.config["launcher"]["on_worker_loss"]
        windows = [count(None, self._window, 1.0, int(steps)) for steps in control.budget]
        peering = peered(control.config, control.rules, control.workers)
        assert peering, "else there is a server"
        if (updates := self.stop["updates"]) is not None and not peering.meetings:
            windows = [min(each, updates) for each in windows]
        center = jax.tree.map(lambda p: np.zeros(p.shape, p.dtype), layout.params)
        self.server = self._ledger = ledger(control.rules, center, peering, windows)
        self._meets, self._whole, self._places = peering.meetings, Wire(layout.params), Places(peering, layout)
        sizes = (control.workers, *self._places.sizes(Wire(kept)))
        self._homes: dict[int, Home] = {}
        self._path = Slots.create(*sizes)
        self._slots = Slots(self._path, *sizes)
        return self._path

    def start(self, center: Params) -> None:
        """Take the initial parameters."""
        Slots.forget(self._path)
        self._replicas: list[dict[int, Params]] = [{0: center} for _ in range(self.control.workers)]  # by round
        self._due: dict[int, tuple[float, int]] = {}  # rounds to be evaluated: their time and samples
        self._stopping: Ending | None = None  # how training ends, once all have got to one round
        self._starts: dict[tuple[int, int], Start] = {}  # by worker and incarnation, where it went on
        self._away: set[int] = set()  # lost workers that nobody has replaced yet
        self._vanished: set[int] = set()  # those that left before they handed in what they had after their last commit
        self._resumed: dict[int, Start] = {}  # by worker, where it is at the checkpoint that was restored
        for worker in range(self.control.workers) if self._meets else ():
            self._whole.write(center, self._slots.get(DOWN, worker, 0))

    def enrol(self, workers: Sequence[int], actor: Any, opens: bool) -> None:
        """Note the actor that hosts some workers, and whether it can open the shared memory."""
        self._homes |= dict.fromkeys(workers, Home(workers[0], actor, opens))

    async def exchange(self, head: Delivery, kept: np.ndarray | None = None) -> Permit:
        """Take a commit without its message, wait until it has its turn, and return that.

        Args:
            head: what the worker says about its window.
            kept: what is kept of the worker, by value; None: it is in the slot.
        """
        control, worker = self.control, head.worker
        kept = self._slots.get(KEPT, worker, head.sequence) if kept is None else kept
        if not await control.accepts(head, kept) or head.sequence > self._ledger.ends[worker]:  # the others stop before
            return Permit(stop=True)
        if self._ledger.turn(worker, head.sequence) is None:
            await control.deliver(head)
        if (turn := self._ledger.turn(worker, head.sequence)) is None or self._broken_off:
            return Permit(stop=True)
        if self._meets:
            return Permit(stop=False, turn=turn)
        where = whereabouts(self._homes, worker, turn.workers, outlive=outlives(control.config, self._ledger.peering))
        evaluated = control.cadence.due(turn.sequence, control.clock())
        return Permit(turn.sequence >= self._ledger.ends[worker], turn, where, evaluated)

    @property
    def _broken_off(self) -> bool:
        """Whether training has ended wherever each worker was."""
        ended = self.control.ended
        return ended is not None and (self._meets or ended[0] == "diverged")

    def published(self, applied: Applied | None = None) -> None:
        """Carry out whatever is due by now."""
        began = time.perf_counter()
        if not self._broken_off and (applied := self._ledger.advance()) is not None:
            self.control.publish(applied, began)

    def met(self, worker: int, sequence: int, incarnation: int, epoch: int) -> Permit:
        """Note that the meeting after a worker's commit is over: both values are written."""
        control = self.control
        if control.ended is not None or control.members.refused(worker, incarnation, epoch):
            return Permit(stop=True)
        control.read()
        began = time.perf_counter()
        if (applied := self._ledger.met(worker, sequence)) is not None:
            control.publish(applied, began)
        return Permit(control.ended is not None or self.server.applied[worker] >= self._ledger.ends[worker])

    def message(self, worker: int, place: int) -> np.ndarray:
        """Return a message, or a value, to a process that cannot open the shared memory."""
        return np.array(self._places.get(self._slots, worker, place))

    def put(
        self, worker: int, sequence: int, incarnation: int, epoch: int, parts: Sequence[tuple[int, int, np.ndarray]]
    ) -> None:
        """Lay messages, or values, in workers' places for a process that cannot open the shared memory.

        A late copy of a call changes nothing: its commit has been counted, and the place may have been used again.
        """
        if not self.control.members.refused(worker, incarnation, epoch) and sequence > self.server.applied[worker]:
            for owner, place, payload in parts:
                self._places.get(self._slots, owner, place)[:] = payload

    def hand_in(self, worker: int, number: int, payload: np.ndarray) -> None:
        """Take a worker's parameters after a round."""
        if number not in self._replicas[worker]:
            self._replicas[worker][number] = self._whole.read(np.array(payload))
        self._look()
        if self._has_last(worker):
            self._ledger.done.add(worker)
            self.published()

    def _has_last(self, worker: int) -> bool:
        """Return whether a worker is done; if it exchanges in rounds, whether its last parameters are here."""
        last = self._ledger.ends[worker]
        return self.server.applied[worker] >= last and (self._meets or last in self._replicas[worker])

    def _look(self) -> None:
        """Keep the replicas of rounds that all workers have handed in theirs of."""
        for number in sorted(self._due):
            found = [self._replica(k, number) for k in range(self.control.workers) if not self._missing(k, number)]
            if not found or any(replica is None for replica in found):
                return
            stacked = jax.tree.map(lambda *leaves: jnp.stack(leaves), *found)
            self.control.snapshots.add(number, *self._due.pop(number), stacked)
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

    def snapshot(self) -> None:
        """Keep the values after a meeting, or the replicas after a round once all are there."""
        if self._meets:
            values = map(self._value, range(self.control.workers))
            self.control.keep(jax.tree.map(lambda *leaves: jnp.stack(leaves), *values))
        else:
            self._due[self.version] = self.control.time_s, self.control.samples
            self._look()

    def over(self) -> Ending | None:
        """Return how training ends, once every worker has done what it may do."""
        return None if self.server.active else self._stopping

    def wind_down(self, ending: Ending) -> None:
        """End training: in rounds after the one that the furthest worker is in, so that all get there."""
        if self._meets:
            self.control.halt(*ending)
        elif self.control.ended is None:
            first, self._stopping = self._stopping is None, self._stopping or ending
            if ending[0] == "failed":  # nobody comes back
                self._part_with(self._away)
            if first:
                self._ledger.stop_after()
            self.published()
            self.control.end_if_over()

    def lose(self, workers: list[int], lost: list[int]) -> bool:
        """Let the others go on without lost workers that nobody replaces; return whether they leave work undone."""
        leave_work = self.control.ended is None and not all(map(self._has_last, workers))
        self._away.update(lost)
        if (self._loss != "replace" or self.control.ended is not None) and not self._broken_off:
            self._part_with(lost)
        self.published()
        return leave_work

    def _part_with(self, lost: Iterable[int]) -> None:
        """Let the others go on without lost workers, or end training if they no longer reach each other."""
        gone = [worker for worker in lost if not self._has_last(worker) and worker not in self.server.gone]
        if not gone:
            return
        for worker in gone:
            last = self.server.applied[worker]
            if not self._meets and last not in self._replicas[worker]:
                self._vanished.add(worker)
            update = None if self._meets else last  # it may be ahead of the others
            self.control.members.note(worker, "orphaned", update=update, kept=worker not in self._vanished)
        self.server.lose(gone)
        self._look()
        left, graph = sorted(self.server.active), self._ledger.peering.topology
        if self._loss == "continue" and left and not graph.connected(left):
            which = f"worker {gone[0]}" if len(gone) == 1 else f"workers {', '.join(map(str, gone))}"
            why = f"{which} left: without it topology={graph.name} is disconnected"
            self.control.end("failed", f"{why}; launcher.on_worker_loss=replace keeps it connected")

    def final(self, snapshot: Any) -> Params:
        """Return the mean of the replicas."""
        return jax.tree.map(np.asarray, mean_replica(snapshot))

    def go_on(self, worker: int, sequence: int, incarnation: int, epoch: int) -> Start | None:
        """Return where a worker continues whose process was replaced; None: it stops. Asked again, the same."""
        if self.control.ended is not None or sequence >= 0 or self.control.members.refused(worker, incarnation, epoch):
            return None
        if worker in self._ledger.gone or self._has_last(worker):
            return None
        if (worker, incarnation) not in self._starts:
            self._starts[worker, incarnation] = self._start_again(worker, replaced=incarnation > 0)
            self._away.discard(worker)
        return self._starts[worker, incarnation]

    def _start_again(self, worker: int, *, replaced: bool) -> Start:
        counted, members = self.server.applied[worker], self.control.members
        if (start := self._resumed.get(worker)) is None or start.sequence != counted:
            kept = self.control.local_states.get(worker, counted) if counted else None
            again = 0 if self._meets or not counted else 1  # a round's window is taken again: its message is the same
            start = self._at(worker, counted - again, kept)
        if replaced:
            members.note(worker, "replaced", kept=start.kept is not None)
        elif self._meets:  # in rounds a restored worker is exactly where it was
            members.note(worker, "returned", "its server was restored", kept=start.kept is not None)
        return start

    def _at(self, worker: int, sequence: int, kept: np.ndarray | None) -> Start:
        budget = int(self.control.budget[worker])
        center = self._value(worker) if self._meets else None
        return Start(sequence, Place(worker, min(sequence * self._window, budget), budget), center, kept)

    def _value(self, worker: int) -> Params:
        return self._whole.read(self.message(worker, self._ledger.places[worker]))

    async def quiesce(self) -> Sequence[Checkpoint]:
        """Let the meetings under way end, or all workers reach the furthest round and send where they are after it."""
        self._cut, control = max(self.server.applied), self.control
        control.checkpoints.pause()

        def reached(worker: int) -> bool:
            if self._meets:
                return not self._ledger.under_way(worker)
            if self._ledger.ends[worker] > self._cut:
                return control.local_states.get(worker, self._cut + 1) is not None
            return worker in self._ledger.gone or self._has_last(worker)

        await control.checkpoints.until(lambda: all(map(reached, range(control.workers))))
        return ()

    def holds(self, head: Delivery) -> bool:
        """Return whether a commit is of a later round, or of a meeting that is not under way."""
        return not self._ledger.under_way(head.worker) if self._meets else head.sequence > self._cut

    def kept_with(self) -> Sequence[int]:
        """Return the commits that brought the workers' states: in rounds it comes with the next one."""
        return [applied + (not self._meets) for applied in self.server.applied]

    def like(self, numbers: Mapping[str, Any]) -> dict[str, Any]:
        """Return the shapes of what `save` returned."""
        return self.save()[0] | {"replicas": dict.fromkeys(numbers["replicas"], self.server.center)}

    def save(self) -> tuple[dict[str, Any], dict[str, Any]]:
        """Return the parameters that no worker's state holds, and the messages that are heard in later rounds."""
        everyone, ends = range(self.control.workers), self._ledger.ends
        if self._meets:
            replicas = {str(k): self._value(k) for k in everyone}
        else:
            replicas = {str(k): self._replicas[k][ends[k]] for k in everyone if self._has_last(k)}
        mail = [self._slots.get(UP, k, 0) for k in everyone if self._ledger.peering.lag]
        numbers = {"server": self.server.save()[1], "replicas": [*replicas], "vanished": sorted(self._vanished)}
        return {"replicas": replicas, "mail": mail}, numbers

    def load(self, arrays: Mapping[str, Any], numbers: Mapping[str, Any]) -> None:
        """Restore what `save` returned."""
        self.server.load({}, numbers["server"])
        self._vanished = set(numbers["vanished"])
        for worker, messages in enumerate(arrays["mail"]):
            self._slots.get(UP, worker, 0)[:] = messages
        for worker, params in ((int(name), params) for name, params in arrays["replicas"].items()):
            if self._meets:
                self._whole.write(params, self._slots.get(DOWN, worker, 0))
            else:
                self._replicas[worker] = {self._ledger.ends[worker]: params}
                self._ledger.done.add(worker)

    def restart(self) -> None:
        """Let workers in rounds continue from their saved positions."""
        states, number = self.control.local_states, self.version
        for name, position in ({} if self._meets else states.save(self.kept_with())).items():
            worker, saved = int(name), cast(Position, position)
            self._replicas[worker] = {number: saved.params}
            self._resumed[worker] = self._at(worker, number, states.get(worker, number + 1))

    def describe(self) -> dict[str, Any]:
        """Return what `run.json` says: the topology."""
        hood = self._ledger.peering
        return {"topology": {"name": hood.topology.name, "directed": hood.topology.directed}}
