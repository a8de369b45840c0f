"""The order and the virtual times of commits where each region of workers has a server, and one is above these.

Workers use the cluster's links inside a region (`local`), and their servers those between regions (`up`, `down`). With
`network.shared` messages under way share the ports of their server, see `distopt.cluster.ports`. The server above works
as long on a region's commit as the others on a worker's, without their variation.
"""

from collections.abc import Callable, Iterator, Sequence
from functools import partial
from heapq import heappop, heappush
from typing import Any, NamedTuple

from distopt.cluster.draws import Regions, Workload
from distopt.cluster.links import Link
from distopt.cluster.ports import NEVER, Port
from distopt.cluster.settings import Cluster
from distopt.cluster.workers import Commit, Update, Workers
from distopt.training.server.admission import Admission
from distopt.training.server.trips import Trip, Trips

Then = Callable[[float], None]  # what happens to a message next, at a time


def schedule(cluster: Cluster, load: Workload, regions: Regions) -> Iterator[Update]:
    """Return the updates of a run with regions; see `distopt.cluster.schedule.schedule`.

    An update is one of a region's center. Those without commits tell what servers have exchanged, or who has returned.
    """
    simulation = _Simulation(cluster, load, regions)
    return simulation.workers.add_losses(simulation.updates())


class _Server:
    """A server's ports, one each way, and its processor, which serves first what came first."""

    def __init__(self, up: Link, down: Link, sizes: tuple[int, int], cluster: Cluster) -> None:
        self.ports = Port(), Port()
        (self.up_s, self._in_s), (self._down_s, self._out_s) = (
            link.split(size, cluster.shared) for link, size in zip((up, down), sizes, strict=True)
        )
        self._served = cluster.start_s

    def receive(self, now: float, who: int, then: Then) -> None:
        """Let a message pass that has reached the port."""
        self.ports[0].begin(now, who, then, self._in_s)

    def serve(self, now: float, seconds: float) -> float:
        """Work on a message; return when that is done."""
        self._served = max(now, self._served) + seconds
        return self._served

    def send(self, now: float, who: int, then: Then) -> None:
        """Send a message; `then` gets the time when it arrives."""
        self.ports[1].begin(now, who, lambda passed: then(passed + self._down_s), self._out_s)


class _Served(NamedTuple):
    """The server of a region has worked on a commit."""

    commit: Commit


class _Simulation:
    """A queue of events; those of a region r of G have r − G in place of a worker, so that they come first."""

    def __init__(self, cluster: Cluster, load: Workload, regions: Regions) -> None:
        n, groups = load.workers, range(regions.number)
        up, down = (cluster.local, cluster.local) if cluster.local else (cluster.up, cluster.down)
        self.workers = Workers(cluster._replace(up=up, down=down), load, None)
        self._regions = regions.number
        self._region = [load.synchrony.group_of(worker, n) for worker in range(n)]
        active = [[k for k in range(n) if self._region[k] == region and load.steps[k]] for region in groups]
        self._admissions = [Admission(load.synchrony, n, own) for own in active]
        self._servers = [_Server(up, down, (load.bytes_up, load.bytes_down), cluster) for _ in groups]
        self._above = Admission(regions.synchrony, regions.number, [r for r in groups if active[r]])
        self._server_above = _Server(cluster.up, cluster.down, (regions.bytes_up, regions.bytes_down), cluster)
        self._ports = [port for server in (*self._servers, self._server_above) for port in server.ports]
        self._trips, self._waits = Trips(regions.number, regions.period), regions.waits
        self._work_s, self._start_s = cluster.server.seconds, cluster.start_s
        self._pending: dict[int, Commit] = {}
        self._held: dict[int, Sequence[int]] = {}  # workers of regions that wait for the server above
        self._queue: list[tuple[float, int, int, Any]] = []
        self._number = 0  # of events, so that equal ones keep their order

    def updates(self) -> Iterator[Update]:
        """Yield the updates, and what happens between them."""
        for admission in self._admissions:
            for worker in sorted(admission.active):
                self._begin(worker, self._start_s)
        while True:
            port = min(self._ports, key=lambda port: port.due)
            if port.due < NEVER and not (self._queue and self._queue[0][0] < port.due):
                passed, _, then = port.end()
                then(passed)
                continue
            if not self._queue or self._queue[0][0] == NEVER:
                return
            now, who, _, what = heappop(self._queue)
            if who < 0:
                yield from self._travel(now, who + self._regions, what)
            elif isinstance(what, _Served):
                yield from self._serve(now, self._region[who], what.commit)
            elif what is None:
                self._admissions[self._region[who]].pull(who)
                self.workers.fetch_center(who)
                yield Update(now, (), returned=(who,), trips=())
                self._answer(self._region[who], (who,), now)
            else:
                self._servers[self._region[who]].receive(now, who, partial(self._work, what))

    def _push(self, time_s: float, who: int, what: Any) -> None:
        self._number += 1
        heappush(self._queue, (time_s, who, self._number, what))

    def _begin(self, worker: int, now: float) -> None:
        """Let a worker open a window, unless its budget is used up."""
        if self.workers.left[worker]:
            self._push(*self.workers.start(worker, now))

    def _work(self, commit: Commit, now: float) -> None:
        """Let the server of its region work on a commit."""
        server = self._servers[self._region[commit.worker]]
        self._push(server.serve(now, commit.server_s), commit.worker, _Served(commit))

    def _answer(self, region: int, workers: Sequence[int], now: float) -> None:
        """Let the server of a region answer workers, which then continue."""
        for worker in workers:
            self._servers[region].send(now, worker, partial(self._begin, worker))

    def _serve(self, now: float, region: int, commit: Commit) -> Iterator[Update]:
        """Let a region's server make an update if the quorum is complete, and commit if it is time to."""
        admission = self._admissions[region]
        self._pending[commit.worker] = commit
        verdict = admission.commit(commit.worker, last=not self.workers.left[commit.worker])
        if not verdict.committers:
            return
        ages = zip(verdict.committers, verdict.staleness, strict=True)
        yield Update(now, tuple(self._pending.pop(k)._replace(staleness=age) for k, age in ages), trips=())
        commits = self._trips.updated(region, done=not admission.active)
        if commits:
            self._push(now + self._server_above.up_s, region - self._regions, None)
        if commits and self._waits:
            self._held[region] = verdict.released
        else:
            self._answer(region, verdict.released, now)

    def _travel(self, now: float, region: int, what: Trip | None) -> Iterator[Update]:
        """Take what happens between the server of a region and the one above."""
        if what is None:  # its commit comes to the port of the server above
            self._server_above.receive(now, region, partial(self._work_above, region))
            return
        yield Update(now, (), trips=(what,))
        if what.kind == "reached":
            for each in self._above.commit(region, last=not self._admissions[region].active).released:
                self._server_above.send(now, each, partial(self._note, Trip("merged", each)))
        else:
            self._trips.merged(region)
            self._answer(region, self._held.pop(region, ()), now)

    def _work_above(self, region: int, now: float) -> None:
        """Let the server above work on the commit of a region."""
        self._note(Trip("reached", region), self._server_above.serve(now, self._work_s))

    def _note(self, trip: Trip, now: float) -> None:
        """Let a step of an exchange above happen at some time."""
        self._push(now, trip.region - self._regions, trip)
