"""Servers of regions, and the one above them, whose workers they are."""

from collections.abc import Callable, Mapping, Sequence
from typing import Any, NamedTuple

import jax
import numpy as np

from distopt.errors import ResultsError
from distopt.records import WIDE, Row
from distopt.rules import Above, DistributedOptimizer, Evaluated, Params, Reply, State, Window
from distopt.training.pipeline.trial import trial_commit
from distopt.training.schedule.progress import Progress
from distopt.training.server.messages import Applied, Delivery, Diverged
from distopt.training.server.server import Server
from distopt.training.server.trips import Trip, Trips
from distopt.training.server.update import Folded
from distopt.trees import tree_bytes

#: fields of a `Region` by their names in checkpoints: arrays, and numbers
SAVED = {"starts": "start", "states": "state", "sent": "sent"}, {"steps": "steps", "sequence": "sequence"}


class Programs(NamedTuple):
    """What the server of a region does as a worker of the one above."""

    commit: Callable[[Params, Params, Any, State, Any], tuple[Any, State]]  # center after the last reply, and now
    adopt: Callable[[Reply, Params, Params, Any, State], tuple[Params, State]]

    @classmethod
    def of(cls, above: Above) -> "Programs":
        """Compile the worker's half of the rules above."""
        rule = above.rules.worker

        def commit(start: Params, end: Params, steps: Any, state: State, statistics: Any) -> tuple[Any, State]:
            return rule.commit(Window(start, end, steps, statistics=statistics), state)

        def adopt(reply: Reply, start: Params, end: Params, steps: Any, state: State) -> tuple[Params, State]:
            return rule.adopt(reply, Window(start, end, steps), state)

        return cls(jax.jit(commit), jax.jit(adopt))


def members_of(optimizer: DistributedOptimizer, workers: int) -> list[list[int]]:
    """Return the workers of each region."""
    found: dict[int, list[int]] = {}
    for worker in range(workers):
        found.setdefault(optimizer.synchrony.group_of(worker, workers), []).append(worker)
    return [*found.values()]


class Region:
    """The server of a region as a worker of the global one: the same state machine in every launcher.

    Args:
        number: of the region.
        server: its own, at the center that all begin with.
        above: the global rules.
        programs: compiled from them.
        trips: counts its updates.
    """

    def __init__(self, number: int, server: Server, above: Above, programs: Programs, trips: Trips) -> None:
        self.number = number
        self.server = server
        self.trips = trips
        self._waits = above.waits
        self._programs = programs
        self.start = server.center  # when it last adopted a reply
        self.state = above.rules.worker.init(server.center)
        self.sent, _ = trial_commit(above.rules, server.center)  # its last commit
        self.steps = self.sequence = 0  # updates in that commit, and its number
        self.held: list[int] = []  # workers that wait for the reply

    def updated(self, applied: Applied) -> tuple[Applied, bool]:
        """Count an update, and commit if it is time to; return whether it did.

        The update is returned with its region's columns, and without the replies that are held back.
        """
        commits = self.trips.updated(self.number, done=not self.server.active)
        if commits:
            self.commit()
        q = len(applied.deliveries)
        applied = self.server.measure(applied)
        last = (np.arange(q) == q - 1) * commits  # its row has what is exchanged with the global server
        wide = {name: last * tree_bytes(tree) for name, tree in zip(WIDE, (self.sent, self.start), strict=True)}
        applied = applied._replace(measured={**applied.measured, "region": np.full(q, self.number), **wide})
        if commits and self._waits:
            self.held = sorted(applied.replies)
            applied = applied._replace(replies={})
        return applied, commits

    def commit(self) -> None:
        """Make a commit of what the region has learnt since it last adopted a reply."""
        self.steps = self.trips.since[self.number]
        self.sequence = self.sequence + 1
        server, steps = self.server, np.int32(self.steps)
        statistics = server.optimizer.carried and server.optimizer.carried.of(server.state)
        self.sent, self.state = self._programs.commit(self.start, server.center, steps, self.state, statistics)

    @property
    def delivery(self) -> Delivery:
        """The last commit."""
        sent = (self.number, self.sequence, self.sent, self.steps)
        last = not self.server.active
        return Delivery(*sent, 0, {}, 0.0, 0.0, tree_bytes(self.sent), last)

    def merge(self, reply: Reply) -> dict[int, Reply]:
        """Adopt the reply to the last commit; return the replies to the workers that waited for it."""
        server = self.server
        steps = np.int32(self.trips.since[self.number])
        server.center, self.state = self._programs.adopt(reply, self.start, server.center, steps, self.state)
        self.start = server.center
        held = self.held
        self.held = []
        self.trips.merged(self.number)
        for worker in held:
            server.replies[worker] = server.pull(worker)
        return dict.fromkeys(held, server.center)


def late(above: Server, since: Sequence[int]) -> list[int]:
    """Return the regions that still have to commit when training is over, ordered.

    Args:
        above: the server above; no message to or from it is under way.
        since: updates of each region that its server has not sent.
    """
    found = [region for region, updates in enumerate(since) if updates]
    if above.pending or (found and above.optimizer.synchrony.quorum > 1):
        return sorted(above.active - above.pending.keys())  # a quorum needs them all
    return found


class Regions:
    """One server for each region and one above, with what launchers ask of a `Server`.

    Versions count the updates of all regions, and staleness those of a worker's own. `travel` carries out what the
    servers exchange among themselves.

    Args:
        optimizer: one that has `above`.
        center: where all begin.
        workers: n.
        program: what `compile_fold` made of the optimizer.
        above: the same for the rules above.
        guarded: as for a `Server`.
    """

    def __init__(
        self,
        optimizer: DistributedOptimizer,
        center: Params,
        workers: int,
        program: Callable[..., Folded],
        above: Callable[..., Folded],
        *,
        guarded: bool = False,
    ) -> None:
        assert optimizer.above, "else all workers have the same server"
        rules = optimizer.above
        members = members_of(optimizer, workers)
        self._trips = Trips(len(members), rules.period)
        programs = Programs.of(rules)
        servers = [Server(optimizer, center, workers, program, guarded=guarded, members=own) for own in members]
        self._regions = [Region(i, server, rules, programs, self._trips) for i, server in enumerate(servers)]
        self._of = {worker: region for region, own in zip(self._regions, members, strict=True) for worker in own}
        self._servers = servers
        self._above = Server(rules.rules, center, len(members), above)
        self._replies: list[Reply] = [center] * len(members)
        self._reached: set[int] = set()  # regions under way whose commit has reached the server above
        self._answered: set[int] = set()  # of these, those that it has answered
        self.version = 0
        self._known = 0  # the version of the server above at the last update of a region

    @property
    def result(self) -> Params | Evaluated:
        """Return what is evaluated and kept: that of the server above."""
        return self._above.result

    @property
    def progress(self) -> Progress:
        """Return the updates and the local steps of all regions."""
        return Progress(self.version, sum(server.progress.used_steps for server in self._servers))

    @property
    def known_progress(self) -> dict[int, Progress]:
        """Return for each worker the progress of its own region at its last commit or pull."""
        return {worker: region.server.known_progress[worker] for worker, region in self._of.items()}

    @property
    def pending(self) -> dict[int, Delivery]:
        """Return the commits of workers that wait for their quorum."""
        return {worker: each for server in self._servers for worker, each in server.pending.items()}

    @property
    def refused(self) -> set[int]:
        """Return the workers whose last commit was refused."""
        return set().union(*(server.refused for server in self._servers))

    def warm_up(self, message: Any) -> None:
        """Compile the updates; changes nothing."""
        self._servers[0].warm_up(message)  # for regions of all sizes
        self._above.warm_up(self._regions[0].sent)

    def find_server(self, worker: int) -> Server:
        """Return the server of a worker's region."""
        return self._of[worker].server

    def pull(self, worker: int) -> Params:
        """Note that a worker pulls the center of its region, and return it."""
        return self.find_server(worker).pull(worker)

    def deliver(self, delivery: Delivery) -> Applied | None:
        """Take a worker's commit; see `Server.deliver`. Workers of a region that now waits are answered later.

        Raises:
            ResultsError: its region is waiting, which only an order that was made elsewhere can overlook.
        """
        region = self._of[delivery.worker]
        if region.held:
            early = f"worker {delivery.worker} commits while the server of its region waits for the global one"
            raise ResultsError(f"launcher.trace: {early}; take the order of a run")
        if (applied := region.server.deliver(delivery)) is None:
            return None
        self.version += 1
        self._known = self._above.version
        return region.updated(applied)[0]._replace(version=self.version, before=self._above.center)

    def travel(self, trip: Trip) -> Applied | None:
        """Carry out a step of an exchange above; return the replies to workers that have waited for it."""
        kind, region = trip
        if kind == "reached":
            self._reached.add(region)
            self._arrive(region)
            return None
        replies = self._regions[region].merge(self._replies[region])
        self._reached.discard(region)
        self._answered.discard(region)
        return Applied(self.version, self._above.center, [], [], None, replies, {}) if replies else None

    def coming(self) -> list[Trip]:
        """Return the next steps of the exchanges under way, for orders that do not tell when they happen."""
        if sent := sorted(self._trips.under_way - self._reached):
            return [Trip("reached", region) for region in sent]
        return [Trip("merged", region) for region in sorted(self._answered)]

    def finish(self) -> None:
        """Let the server above have what the regions have computed since they last committed."""
        self._settle()
        for region in late(self._above, self._trips.since):
            self._trips.under_way.add(region)
            self._regions[region].commit()
        self._settle()
        self.version += self._above.version > self._known

    def save(self) -> tuple[dict[str, Any], dict[str, Any]]:
        """Return the state between two updates for `load`: arrays, and numbers that JSON can hold."""
        servers = [server.save() for server in (*self._servers, self._above)]
        arrays, lists = ({name: [getattr(r, field) for r in self._regions] for name, field in f.items()} for f in SAVED)
        return arrays | {"replies": [*self._replies], "servers": [tree for tree, _ in servers]}, lists | {
            "servers": [numbers for _, numbers in servers],
            "trips": self._trips.save(),
            "version": self.version,
            "known": self._known,
            "held": [[region.number, *region.held] for region in self._regions if region.held],
            "reached": sorted(self._reached),
            "answered": sorted(self._answered),
        }

    def load(self, arrays: Mapping[str, Any], numbers: Mapping[str, Any]) -> None:
        """Restore what `save` returned."""
        for server, *saved in zip((*self._servers, self._above), arrays["servers"], numbers["servers"], strict=True):
            server.load(*saved)
        held = {region: workers for region, *workers in numbers["held"]}
        for i, region in enumerate(self._regions):
            region.held = held.get(i, [])
            for given, fields in zip((arrays, numbers), SAVED, strict=True):
                vars(region).update({field: given[name][i] for name, field in fields.items()})
        self._replies = [*arrays["replies"]]
        self._reached = set(numbers["reached"])
        self._answered = set(numbers["answered"])
        self._trips.load(numbers["trips"])
        self.version = numbers["version"]
        self._known = numbers["known"]
        for number in sorted(self._reached - self._answered):  # they wait for their quorum again
            self._arrive(number)

    def measure(self, applied: Applied) -> Applied:
        """Return an update, which is measured already, or replies that nobody waited for."""
        return self._servers[0].measure(applied)

    def rows(self, applied: Applied, time_s: float) -> list[Row]:
        """Return the rows of an update's commits; see `Server.rows`."""
        try:
            return self._servers[0].rows(applied, time_s)
        except Diverged:
            self.version = applied.version - 1
            self._above.center = applied.before
            raise

    def _arrive(self, region: int) -> None:
        """Deliver the last commit of a region to the server above."""
        applied = self._above.deliver(self._regions[region].delivery)
        for each, reply in applied.replies.items() if applied else ():
            self._replies[each] = reply
            self._answered.add(each)

    def _settle(self) -> None:
        """Let all exchanges under way come to their end, as far as none waits for a quorum."""
        while trips := self.coming():
            for trip in trips:
                self.travel(trip)
