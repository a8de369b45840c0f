"""An engine that computes each window by itself, with the programs of a real worker: bit-identical on the same machine.

Only rows wait for results, and they are read a few updates later: while the device computes, Python prepares the next
windows.
"""

import math
from collections import deque
from collections.abc import Mapping, Sequence
from itertools import chain
from typing import Any

import jax
import jax.numpy as jnp
import numpy as np

from distopt.cluster import Commit, Update
from distopt.launchers.inprocess.events import describe_return
from distopt.launchers.inprocess.foreseen import Foreseen
from distopt.launchers.inprocess.loop import Rows, Taking
from distopt.launchers.inprocess.windows import Windows
from distopt.launchers.workload import queued
from distopt.records import Event
from distopt.rules import Params, Reply, Rounds
from distopt.rules.alignment import align_state
from distopt.rules.peering import Gone
from distopt.runs.checkpoints import unpack
from distopt.training.pipeline import debugging
from distopt.training.plan.experiment import Experiment
from distopt.training.plan.program_cache import shared
from distopt.training.plan.shapes import Shapes, shapes, traffic
from distopt.training.server.messages import Applied, Delivery, Diverged
from distopt.training.server.regions import Regions
from distopt.training.server.server import Server
from distopt.training.server.trips import Trip
from distopt.training.server.update import compile_fold, fold_program
from distopt.training.worker.batches import Itinerary
from distopt.training.worker.worker import Flight, Kept, Position
from distopt.training.worker.worker_programs import Replica
from distopt.trees import LARGE, tree_bytes

UNREAD = 4  # updates whose rows have not been read; each keeps the center before it alive


class Single:
    """Takes one window after the other; see `distopt.launchers.inprocess.loop.Engine`."""

    _foreseen = True  # whether it is known where windows open before their commits are due

    def __init__(self, experiment: Experiment, replica: Replica) -> None:
        self.samples = 0
        self.diverged: str | None = None
        self.events: list[Event] = []
        self.queued = self._foreseen and queued(experiment)  # then a flight waits for its worker's pull
        self._experiment = experiment
        self._replica = replica
        self._program = fold_program(experiment)
        layout = shapes(experiment)
        self._rules = experiment.optimizer
        self._server: Server | Regions = self._serve()
        self._rule, self._synchrony = experiment.optimizer.worker, experiment.optimizer.synchrony
        self._traffic = traffic(layout, self._synchrony)
        debugged = debugging.is_on(experiment.config)
        if not debugged:  # else the rules would show made-up values, and stop at their NaNs
            self._warm_up_servers(layout)
            replica.warm_up()
        replica.release()  # the server has them until every worker has begun
        self.windows = Windows(experiment, replica, self._position, foreseen=self._foreseen and not debugged)
        self._positions: list[Position | None] = [None] * experiment.workers
        self._flights: dict[int, Flight] = {}
        self._fetched: dict[int, Params] = {}  # centers that workers pulled for their next commit
        self._sequence = [0] * experiment.workers
        self._away: set[int] = set()  # lost workers, whose parameters are evaluated no more
        self._kept: set[int] = set()  # workers that will return with the local state of their last commit
        self._unread: deque[tuple[float, Applied]] = deque()  # with their times
        self._lag = UNREAD if tree_bytes(layout.params) < LARGE else 0

    def _serve(self) -> Server | Regions:
        """Return the server, or those of regions."""
        run, above = self._experiment, self._rules.above
        served = self._rules, self._replica.params, run.workers, self._program
        if above:
            folding = shared(run, "above", lambda: compile_fold(above.rules))
            return Regions(*served, debugging.bind(run.config, folding), guarded=run.guarded)
        return Server(*served, guarded=run.guarded, peering=run.peering)

    def _warm_up_servers(self, layout: Shapes) -> None:
        """Compile the updates."""
        self._server.warm_up(layout.message)

    @property
    def version(self) -> int:
        """Return the number of updates taken."""
        return self._server.version

    @property
    def result(self) -> Params:
        """Return what is evaluated after the updates taken; see `Engine.result`."""
        if self._rules.peers is None or self._rules.result is not None:
            return self._server.result
        left = [each for worker, each in enumerate(self._positions) if worker not in self._away]
        whole, initial = self._replica.devices.whole, self._replica.params

        def stack(trees: list[Any]) -> Any:
            return jax.tree.map(lambda *leaves: jnp.stack(leaves), *trees)

        return self._rules.evaluate_replicas(
            stack([initial if each is None else whole(each.params) for each in left]),
            lambda: stack([self._rule.init(initial) if each is None else whole(each.rule) for each in left]),
        )

    def steady(self, coming: Foreseen) -> bool:
        """Return whether no commit waits for its quorum."""
        return not self._server.pending

    def save(self) -> tuple[Any, dict[str, Any]]:
        """Return the server, the workers and their places in their budgets."""
        server, numbers = self._server.save()
        ahead, told = self.windows.save()
        flying = ahead.keys() | self._flights.keys()  # their positions were donated
        begun = {k: position for k, position in enumerate(self._positions) if position and k not in flying}
        workers = {"begun": begun, "fetched": self._fetched, "ahead": ahead, "flights": self._flights}
        workers |= {"late": self.windows.late} if self.windows.late else {}
        return workers | {"server": server}, {
            "server": numbers,
            "workers": {name: list(each) for name, each in workers.items()},
            **told,
            "samples": self.samples,
            "sequence": list(self._sequence),
            "kept": sorted(self._kept),
        }

    def load(self, arrays: Mapping[str, np.ndarray], numbers: Mapping[str, Any]) -> None:
        """Restore what `save` returned."""
        begin = jax.eval_shape(self._replica.begin, shapes(self._experiment).params)
        flight = self._replica.traced().out_info
        made = jax.eval_shape(self._replica.commit, flight, begin.params) if self._rule.pull else flight
        likes = {"begun": begin, "fetched": begin.params, "ahead": flight, "flights": made}
        likes["late"] = shapes(self._experiment).reply
        like = {name: dict.fromkeys(workers, likes[name]) for name, workers in numbers["workers"].items()}
        latest = {"latest": likes["late"]} if numbers["server"].get("has_latest") else {}
        tree = unpack(like | {"server": self._server.save()[0] | latest}, arrays)
        self._server.load(tree["server"], numbers["server"])
        own = self._replica.devices.own
        for worker, position in tree["begun"].items():
            self._positions[worker] = own(position)
        self._fetched, self._flights = tree["fetched"], own(tree["flights"])
        self.windows.load(own(tree["ahead"]), numbers)
        self.windows.late = tree.get("late", {})
        self.samples, self._sequence = numbers["samples"], list(numbers["sequence"])
        self._kept = set(numbers["kept"])

    def flush(self) -> Taking:
        """Return the rows of all updates that have not been read.

        Windows ahead are finished first: what follows, such as an evaluation, has all cores and its own time.
        """
        yield from ()  # makes this a generator; it never waits for other runs
        self.windows.settle()
        return self._read(0)

    def take(self, update: Update, coming: Foreseen) -> Taking:
        """Compute the windows of an update's commits, deliver them, and let the answered workers continue."""
        yield from ()  # see above
        self.events = []
        rows = self._read(self._lag)
        if self.diverged:  # what happened later is no part of the run
            return rows
        due = self.version + 1
        try:
            self._carry_out(update, coming)
        except debugging.NotFinite as error:
            rows += self._read(0)
            self.diverged = self.diverged or f"update {due}: {error}"
        return rows

    def _carry_out(self, update: Update, coming: Foreseen) -> None:
        """Let everything happen that an update of the order tells, in its sequence."""
        for commit in update.dropped:
            self._deliver(update, commit)  # before workers return: one that has just pulled is not late
        for worker in update.returned:  # its window is lost; it starts over from the current center
            self._positions[worker] = self._return(worker)
            self.windows.lose(worker)
            itinerary, sequence = self.windows.itineraries[worker], self._sequence[worker]
            rules, kept = self._experiment.optimizer, worker in self._kept
            self.events.append(describe_return(rules, update, self.version, itinerary, sequence, kept=kept))
        for trip in update.trips or ():
            self._travel(update, trip)
        if isinstance(self._server, Server):
            self._lose(update, self._server)
        for worker in update.pulled:
            if not self.queued:
                self._fetched[worker] = self._server.pull(worker)
            elif worker in self._flights:  # else it has just started, or returned
                self._adopt(worker, self._server.pull(worker))
        for i, commit in enumerate(update.commits):
            self._foresee(update.commits[i:], coming)
            self._deliver(update, commit)
        if update.commits and update.ends and isinstance(self._server, Server) and (applied := self._server.close()):
            self._land(update, applied)
        if self._in_rounds:
            for worker in update.vanished:
                self._part_with(update, worker)
        while update.trips is None and isinstance(self._server, Regions) and (trips := self._server.coming()):
            for trip in trips:
                self._travel(update, trip)

    def _travel(self, update: Update, trip: Trip) -> None:
        """Let the server of a region exchange with the one above, and the workers that waited for it continue."""
        assert isinstance(self._server, Regions), "else there is one server"
        self.events.append(Event(self.version, update.time_s, -1, trip.kind, owner=trip.region))
        if applied := self._server.travel(trip):
            self._land(update, applied)

    def _lose(self, update: Update, server: Server) -> None:
        """Go on without lost workers, and let others take over what is left of their budgets."""
        for worker in update.left:
            if worker not in self._away:
                self._part_with(update, worker, kept=self._in_rounds)
            server.gone[worker] = Gone(self._sequence[worker], self._experiment.windows[worker])
        suspensions = [server.suspend(loss.worker) for loss in update.suspended]
        for applied in (*server.lose(update.left), *filter(None, suspensions)):
            self._land(update, applied)
        for worker, owner, first in update.joined:
            server.join(worker)
            self._note(update, worker, "taken over", owner, first)

    @property
    def _in_rounds(self) -> bool:
        return isinstance(self._rules.peers, Rounds)

    def _part_with(self, update: Update, worker: int, *, kept: bool = False) -> None:
        """Leave the parameters of a lost worker out of evaluations from here on."""
        self._away.add(worker)
        self._note(update, worker, "orphaned", worker, self.windows.itineraries[worker].step, kept=kept)

    def _note(self, update: Update, worker: int, kind: str, owner: int, first_step: int, *, kept: bool = False) -> None:
        """Record an event of the order."""
        told = (self.version, update.time_s, worker, kind, "", 0, self._sequence[worker], owner, first_step)
        self.events.append(Event(*told, int(kept)))

    def _return(self, worker: int) -> Position:
        """Let a worker start over from the current center, with the local state of its last commit if kept.

        Where workers exchange in rounds it is where it was after its last one, and takes the same window again.
        """
        if self._in_rounds:
            return self._positions[worker] or self._replica.begin()
        center, position = self._pull(worker), self._positions[worker]
        flight = self._flights.pop(worker, None) if self.queued or worker in self._kept else None
        if worker not in self._kept:
            position = self._replica.begin(center)
            return position._replace(rule=align_state(position.rule, self.version))
        if flight:
            return self._replica.begin(center, flight.kept)
        assert position, "it has returned before, with no commit since"
        return self._replica.begin(center, Kept(*position[1:]))

    def _pull(self, worker: int) -> Params:
        return self._server.pull(worker)

    def finish(self) -> None:
        """Apply what the rule still keeps."""
        self._server.finish()

    def _foresee(self, due: Sequence[Commit], coming: Foreseen) -> None:
        """Let other cores compute the windows of next commits, as far as it is known where they open."""
        updates = (self._experiment.config["stop"]["updates"] or math.inf) - self.version - 1
        self.windows.foresee(chain(due, coming.commits(updates)), self._flights)

    def _deliver(self, update: Update, commit: Commit) -> None:
        """Deliver a commit; the order may give the commits of an update together or one by one."""
        applied = self._server.deliver(self._delivery(commit))
        if applied is not None:
            self._land(update, applied)

    def _land(self, update: Update, applied: Applied) -> None:
        """Let the answered workers continue, and keep what is to be recorded."""
        for worker, reply in applied.replies.items():
            if self._synchrony.overlap and worker not in self._kept:
                self._positions[worker] = self._replica.stay(self._flights.pop(worker))
                self.windows.late[worker] = reply
            elif worker not in self._kept and not (self.queued and self._synchrony.answered(self._sequence[worker])):
                self._adopt(worker, reply)
        self.samples += applied.samples
        self._stay(applied)
        self._unread.append((update.time_s, self._server.measure(applied)))

    def _adopt(self, worker: int, reply: Reply) -> None:
        """Let a worker continue from the reply to its commit."""
        go_on = self._replica.start_over if worker in self._server.refused else self._replica.land
        self._positions[worker] = go_on(reply, self._flights.pop(worker))

    def _stay(self, applied: Applied) -> None:
        """Let committers that get no reply go on from the end of their windows."""
        for d in applied.deliveries:
            if not self._synchrony.answered(d.sequence) and d.worker not in self._server.refused | self._kept:
                self._positions[d.worker] = self._replica.stay(self._flights.pop(d.worker))

    def _read(self, most: int) -> Rows:
        """Return the rows of the oldest updates until at most `most` are unread; stop at one that diverged."""
        rows: Rows = []
        while len(self._unread) > most and not self.diverged:
            time_s, applied = self._unread.popleft()
            try:
                rows += self._server.rows(applied, time_s)
            except Diverged as error:
                self.diverged = str(error)
                break
        return rows

    def _delivery(self, commit: Commit) -> Delivery:
        """Compute a worker's next window and wrap its commit."""
        worker, itinerary = commit.worker, self.windows.itineraries[commit.worker]
        keeps = commit.kept and not self._in_rounds
        (self._kept.add if keeps else self._kept.discard)(worker)
        if commit.share is not None:
            itinerary = Itinerary(self._experiment, *commit.share)
        flight = self.windows.take(worker, itinerary, commit.steps)
        if self._rule.pull:  # an order without pulls means a pull right before each commit
            center = self._fetched.pop(worker, None)
            flight = self._replica.commit(flight, self._server.pull(worker) if center is None else center)
        self._flights[worker] = flight
        self._sequence[worker] += 1
        sequence = self._sequence[worker]
        up, down = commit.traffic or (self._traffic.sent(sequence), self._traffic.down(sequence))
        hidden = {"hidden_s": commit.hidden_s} if self._synchrony.overlap else {}
        return Delivery(
            worker=worker,
            sequence=sequence,
            message=self._replica.devices.whole(flight.message),
            steps=itinerary.last,
            samples=itinerary.last * self._experiment.batch_size if self._experiment.dataset else 0,
            measured=flight.measured,
            compute_s=commit.compute_s,
            exchange_s=commit.exchange_s,
            bytes_up=up,
            bytes_down=down,
            server_s=commit.server_s,
            last=itinerary.remaining <= 0 or commit.share is not None,
            partner=commit.partner,
            columns=self._replica.columns(flight) | hidden,
        )

    def _position(self, worker: int) -> Position:
        """Return where a worker's next window opens."""
        return self._positions[worker] or self._replica.begin()
