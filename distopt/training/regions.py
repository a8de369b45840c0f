"""Servers of regions, and the one above them, whose workers they are."""

from collections.abc import Callable, Mapping, Sequence
from typing import Any, NamedTuple

import jax
import numpy as np

from distopt.errors import ResultsError
from distopt.records import WIDE, Row
from distopt.rules import Above, DistributedOptimizer, Evaluated, Params, Reply, State, Window
from distopt.training.messages import Applied, Delivery, Diverged
from distopt.training.server import Server
from distopt.training.trial import trial_commit
from distopt.training.trips import Trip, Trips
from distopt.training.update import Folded
from distopt.trees import tree_bytes


class Programs(NamedTuple):
    """What the server of a region does as a worker of the one above."""

    commit: Callable[[Params, Params, Any, State], tuple[Any, State]]  # center after the last reply, and now
    adopt: Callable[[Reply, Params, Params, Any, State], tuple[Params, State]]

    @classmethod
    def of(cls, above: Above) -> "Programs":
        """Compile the worker's half of the rules above."""
        rule = above.rules.worker

        def commit(start: Params, end: Params, steps: Any, state: State) -> tuple[Any, State]:
            return rule.commit(Window(start, end, steps), state)

        def adopt(reply: Reply, start: Params, end: Params, steps: Any, state: State) -> tuple[Params, State]:
            return rule.adopt(reply, Window(start, end, steps), state)

        return cls(jax.jit(commit), jax.jit(adopt))


def columns(region: int, q: int, sizes: tuple[int, int]) -> dict[str, np.ndarray]:
    """Return what the q rows of an update tell of its region; the last one has what is exchanged above after it.

    Args:
        region: its number.
        q: commits of the update.
        sizes: bytes of the commit of the region's server, and of the reply; 0 if it does not commit.
    """
    last = np.arange(q) == q - 1
    return {"region": np.full(q, region), **{name: size * last for name, size in zip(WIDE, sizes, strict=True)}}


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
        self._rules, groups = optimizer.above, optimizer.synchrony.groups or 1
        self._region = [optimizer.synchrony.group_of(worker, workers) for worker in range(workers)]
        members = [[k for k, own in enumerate(self._region) if own == region] for region in range(groups)]
        self._regions = [Server(optimizer, center, workers, program, guarded=guarded, members=own) for own in members]
        self._above = Server(self._rules.rules, center, groups, above)
        self._programs = Programs.of(self._rules)
        self._trips = Trips(groups, self._rules.period)
        self._starts = [center] * groups  # each center when its server last adopted a reply
        self._states = [self._rules.rules.worker.init(center)] * groups
        message, _ = trial_commit(self._rules.rules, center)
        self._sent = [message] * groups  # each region's last commit
        self._replies: list[Reply] = [center] * groups
        self._steps, self._sequence = [0] * groups, [0] * groups  # updates in that commit, and its number
        self._reached: set[int] = set()  # regions under way whose commit has reached the server above
        self._answered: set[int] = set()  # of these, those that it has answered
        self._held: dict[int, list[int]] = {}  # workers of regions that wait
        self._bytes = tree_bytes(message), tree_bytes(center)
        self.version = 0
        self._known = 0  # the version of the server above at the last update of a region

    @property
    def result(self) -> Params | Evaluated:
        """Return what is evaluated and kept: that of the server above."""
        return self._above.result

    @property
    def pending(self) -> dict[int, Delivery]:
        """Return the commits of workers that wait for their quorum."""
        return {worker: each for server in self._regions for worker, each in server.pending.items()}

    @property
    def refused(self) -> set[int]:
        """Return the workers whose last commit was refused."""
        return set().union(*(server.refused for server in self._regions))

    def warm_up(self, message: Any) -> None:
        """Compile the updates; changes nothing."""
        self._regions[0].warm_up(message)  # for regions of all sizes
        self._above.warm_up(self._sent[0])

    def pull(self, worker: int) -> Params:
        """Note that a worker pulls the center of its region, and return it."""
        return self._regions[self._region[worker]].pull(worker)

    def deliver(self, delivery: Delivery) -> Applied | None:
        """Take a worker's commit; see `Server.deliver`. Workers of a region that now waits are answered later.

        Raises:
            ResultsError: its region is waiting, which only an order that was made elsewhere can overlook.
        """
        region = self._region[delivery.worker]
        if region in self._held:
            early = f"worker {delivery.worker} commits while the server of its region waits for the global one"
            raise ResultsError(f"launcher.trace: {early}; take the order of a run")
        server = self._regions[region]
        applied = server.deliver(delivery)
        if applied is None:
            return None
        self.version += 1
        self._known = self._above.version
        commits = self._trips.updated(region, done=not server.active)
        if commits:
            self._send(region)
        applied = server.measure(applied)
        told = columns(region, len(applied.deliveries), self._bytes if commits else (0, 0))
        measured = {**applied.measured, **told}
        applied = applied._replace(version=self.version, before=self._above.center, measured=measured)
        if commits and self._rules.waits:
            self._held[region] = sorted(applied.replies)
            applied = applied._replace(replies={})
        return applied

    def travel(self, trip: Trip) -> Applied | None:
        """Carry out a step of an exchange above; return the replies to workers that have waited for it."""
        kind, region = trip
        if kind == "reached":
            self._reached.add(region)
            self._arrive(region)
            return None
        server, steps = self._regions[region], np.int32(self._trips.since[region])
        window = self._starts[region], server.center, steps, self._states[region]
        server.center, self._states[region] = self._programs.adopt(self._replies[region], *window)
        self._starts[region] = server.center
        self._trips.merged(region)
        self._reached.discard(region)
        self._answered.discard(region)
        replies = {worker: server.pull(worker) for worker in self._held.pop(region, ())}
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
            self._send(region)
        self._settle()
        self.version += self._above.version > self._known

    def save(self) -> tuple[dict[str, Any], dict[str, Any]]:
        """Return the state between two updates for `load`: arrays, and numbers that JSON can hold."""
        servers = [server.save() for server in (*self._regions, self._above)]
        arrays = {"starts": self._starts, "states": self._states, "sent": self._sent, "replies": self._replies}
        lists = {"steps": self._steps, "sequence": self._sequence}
        sets = {"reached": self._reached, "answered": self._answered}
        return {name: [*each] for name, each in arrays.items()} | {"servers": [tree for tree, _ in servers]}, {
            "servers": [numbers for _, numbers in servers],
            "trips": self._trips.save(),
            "version": self.version,
            "known": self._known,
            "held": [[region, *workers] for region, workers in self._held.items()],
            **{name: [*each] for name, each in lists.items()},
            **{name: sorted(each) for name, each in sets.items()},
        }

    def load(self, arrays: Mapping[str, Any], numbers: Mapping[str, Any]) -> None:
        """Restore what `save` returned."""
        for server, tree, told in zip(
            (*self._regions, self._above), arrays["servers"], numbers["servers"], strict=True
        ):
            server.load(tree, told)
        self._starts, self._states, self._sent, self._replies = (
            [*arrays[name]] for name in ("starts", "states", "sent", "replies")
        )
        self._steps, self._sequence = [*numbers["steps"]], [*numbers["sequence"]]
        self._reached, self._answered = set(numbers["reached"]), set(numbers["answered"])
        self._held = {region: workers for region, *workers in numbers["held"]}
        self._trips.load(numbers["trips"])
        self.version, self._known = numbers["version"], numbers["known"]
        for region in sorted(self._reached - self._answered):  # they wait for their quorum again
            self._arrive(region)

    def measure(self, applied: Applied) -> Applied:
        """Return an update, which is measured already, or replies that nobody waited for."""
        return self._regions[0].measure(applied)

    def rows(self, applied: Applied, time_s: float) -> list[Row]:
        """Return the rows of an update's commits; see `Server.rows`."""
        try:
            return self._regions[0].rows(applied, time_s)
        except Diverged:
            self.version, self._above.center = applied.version - 1, applied.before
            raise

    def _send(self, region: int) -> None:
        """Let the server of a region commit."""
        self._steps[region] = self._trips.since[region]
        self._sequence[region] += 1
        window = self._starts[region], self._regions[region].center, np.int32(self._steps[region])
        self._sent[region], self._states[region] = self._programs.commit(*window, self._states[region])

    def _arrive(self, region: int) -> None:
        """Deliver the last commit of a region to the server above."""
        applied = self._above.deliver(
            Delivery(
                worker=region,
                sequence=self._sequence[region],
                message=self._sent[region],
                steps=self._steps[region],
                samples=0,
                measured={},
                compute_s=0.0,
                exchange_s=0.0,
                bytes_up=self._bytes[0],
                last=not self._regions[region].active,
            )
        )
        for each, reply in applied.replies.items() if applied else ():
            self._replies[each] = reply
            self._answered.add(each)

    def _settle(self) -> None:
        """Let all exchanges under way come to their end, as far as none waits for a quorum."""
        while trips := self.coming():
            for trip in trips:
                self.travel(trip)
