"""The registry of workers that exchange with neighbours: it gives turns and records. No message passes through it."""

import time
from collections.abc import Iterable, Mapping, Sequence
from typing import Any, NamedTuple

import jax
import numpy as np

from distopt.launchers.ray.control.backend import Backend
from distopt.launchers.ray.control.controller import Controller
from distopt.launchers.ray.control.membership import Place, Start
from distopt.launchers.ray.modes.gossip.peers import Home, Places
from distopt.launchers.ray.transport.shared_memory import KEPT, UP, Files, Slots, Wire
from distopt.rules import Params
from distopt.rules.windows import count
from distopt.runs.stops import Cause, Stop
from distopt.training.building import peered
from distopt.training.evaluation.replicas import mean_replica
from distopt.training.plan.shapes import Shapes
from distopt.training.server.ledger import Turn, ledger
from distopt.training.server.messages import Applied, Delivery


class Permit(NamedTuple):
    """The answer to a worker."""

    stop: bool
    turn: Turn | None = None
    where: Mapping[int, Any] = {}  # by worker, actors that have what it cannot read in shared memory; None: this one
    evaluated: bool = False  # whether the worker sends its parameters after this round


class Registry(Backend):
    """Counts commits with a `Ledger`, and gives turns: in `Rounds` or in `Meetings`."""

    control: Controller

    def prepare(self, layout: Shapes, kept: Any) -> Files:
        """Reserve the slots, with room for what is `kept` of workers; return their path."""
        control = self.control
        self._window, self._loss = control.config["optimizer"]["window"], control.config["launcher"]["on_worker_loss"]
        peering = peered(control.config, control.rules, control.workers)
        assert peering, "else there is a server"
        center = jax.tree.map(lambda p: np.zeros(p.shape, p.dtype), layout.params)
        self.server = self._ledger = ledger(control.rules, center, peering, self._windows())
        self._whole, self._places = Wire(layout.params), Places(peering, layout)
        sizes = (control.workers, *self._places.sizes(Wire(kept)))
        self._homes: dict[int, Home] = {}
        self._path = Slots.create(*sizes)
        self._slots = Slots(self._path, *sizes)
        return self._path

    def _windows(self) -> list[int]:
        """Return the number of each worker's last commit."""
        return [count(None, self._window, 1.0, int(steps)) for steps in self.control.budget]

    def start(self, center: Params) -> None:
        """Take the initial parameters."""
        Slots.forget(self._path)
        self._starts: dict[tuple[int, int], Start] = {}  # by worker and incarnation, where it went on
        self._away: set[int] = set()  # lost workers that nobody has replaced yet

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
        return self._permit(worker, turn)

    def _permit(self, worker: int, turn: Turn) -> Permit:
        """Return the answer that gives a worker its turn."""
        raise NotImplementedError

    @property
    def _broken_off(self) -> bool:
        """Whether training has ended wherever each worker was."""
        return self.control.ended is not None

    def published(self, applied: Applied | None = None) -> None:
        """Carry out whatever is due by now."""
        began = time.perf_counter()
        if not self._broken_off and (applied := self._ledger.advance()) is not None:
            self.control.publish(applied, began)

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

    def _has_last(self, worker: int) -> bool:
        """Return whether a worker is done."""
        return self.server.applied[worker] >= self._ledger.ends[worker]

    def over(self) -> Stop | None:
        """Return None: training is over when all workers have stopped."""
        return None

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
        self._orphan(gone)
        left, graph = sorted(self.server.active), self._ledger.peering.topology
        if self._loss == "continue" and left and not graph.connected(left):
            which = f"worker {gone[0]}" if len(gone) == 1 else f"workers {', '.join(map(str, gone))}"
            why = f"{which} left: without it topology={graph.name} is disconnected"
            self.control.end(Stop(Cause.FAILURE, f"{why}; launcher.on_worker_loss=replace keeps it connected"))

    def _orphan(self, gone: list[int]) -> None:
        """Note the loss of workers for good."""
        raise NotImplementedError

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
        """Return where a worker continues that was replaced or restored, and note the event."""
        raise NotImplementedError

    def _at(self, worker: int, sequence: int, center: Params | None, kept: np.ndarray | None) -> Start:
        budget = int(self.control.budget[worker])
        return Start(sequence, Place(worker, min(sequence * self._window, budget), budget), center, kept)

    def _kept(self, worker: int) -> np.ndarray | None:
        """Return the local state that came with a worker's last commit."""
        counted = self.server.applied[worker]
        return self.control.local_states.get(worker, counted) if counted else None

    def like(self, numbers: Mapping[str, Any]) -> dict[str, Any]:
        """Return the shapes of what `save` returned."""
        return self.save()[0] | {"replicas": dict.fromkeys(numbers["replicas"], self.server.center)}

    def _saved(self, replicas: Mapping[int, Params], vanished: Iterable[int]) -> tuple[dict[str, Any], dict[str, Any]]:
        """Return what `save` does, given the parameters that no worker's state holds."""
        mail = [self._slots.get(UP, k, 0) for k in range(self.control.workers) if self._ledger.peering.lag]
        named = {str(worker): params for worker, params in replicas.items()}
        numbers = {"server": self.server.save()[1], "replicas": [*named], "vanished": sorted(vanished)}
        return {"replicas": named, "mail": mail}, numbers

    def load(self, arrays: Mapping[str, Any], numbers: Mapping[str, Any]) -> None:
        """Restore the counts, and the messages that are heard in later rounds."""
        self.server.load({}, numbers["server"])
        for worker, messages in enumerate(arrays["mail"]):
            self._slots.get(UP, worker, 0)[:] = messages

    def restart(self) -> None:
        """Leave it to `go_on` where workers continue."""

    def describe(self) -> dict[str, Any]:
        """Return what `run.json` says: the topology."""
        hood = self._ledger.peering
        return {"topology": {"name": hood.topology.name, "directed": hood.topology.directed}}
