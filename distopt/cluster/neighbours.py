"""The order and the virtual times of exchanges between neighbours, without a server.

A message leaves its sender's port after those before it, takes the slower of the cluster's ways, and passes the
receiver's port. With `network.shared=false` ports carry any number of messages at a time, else one each way. The
seconds of the server are those of a worker's own work on what it heard.
"""

from collections.abc import Iterator, Sequence
from heapq import heappop, heappush
from typing import Any, NamedTuple

import numpy as np

from distopt.cluster.draws import Draws, Workload
from distopt.cluster.links import Link, WorkerLinks
from distopt.cluster.ports import NEVER
from distopt.cluster.settings import Cluster, slower
from distopt.cluster.workers import Commit, Update, Workers
from distopt.rules.peering import Peering
from distopt.rules.windows import count
from distopt.training.server.admission import Admission


def schedule(cluster: Cluster, load: Workload, peering: Peering) -> Iterator[Update]:
    """Return the updates of a run whose workers exchange with neighbours; see `distopt.cluster.schedule.schedule`.

    In rounds, an update is a round, at the time at which the last worker has heard its neighbours; others may then be
    rounds ahead. Else it is one meeting. A worker that fails loses the window it is in, and takes it again.
    """
    simulation = (_Meetings if peering.meetings else _Rounds)(cluster, load, peering)
    return simulation.workers.add_losses(simulation.updates())


class _Ports:
    """Every worker's port, out and in."""

    def __init__(self, cluster: Cluster, load: Workload) -> None:
        lines = [cluster.links.of(k, slower(cluster.up, cluster.down)) for k in range(load.workers)]
        self._latency_s = [line.latency_s for line in lines]
        self._message_s = [load.bytes_up / line.bytes_per_s for line in lines]
        self.shared = cluster.shared
        self._out, self._in = [cluster.start_s] * load.workers, [cluster.start_s] * load.workers

    def latency_s(self, worker: int, other: int) -> float:
        """Return the latency between two workers."""
        return max(self._latency_s[worker], self._latency_s[other])

    def send(self, worker: int, to: int, now: float) -> float:
        """Send a message at time `now`; return when it arrives, unless the port that it arrives at is busy."""
        message_s = max(self._message_s[worker], self._message_s[to])
        if not self.shared:
            return now + message_s + self.latency_s(worker, to)
        self._out[worker] = max(self._out[worker], now) + message_s
        return self._out[worker] + self.latency_s(worker, to)

    def receive(self, worker: int, arrival: float) -> float:
        """Return when a message has passed the port that it arrives at."""
        if self.shared:
            arrival = self._in[worker] = max(arrival, self._in[worker] + self._message_s[worker])
        return arrival


class _Simulation:
    """What both ways of exchanging have in common: workers that compute, and a queue of events."""

    def __init__(self, cluster: Cluster, load: Workload, peering: Peering) -> None:
        self.workers = Workers(cluster._replace(up=Link(), down=Link(), links=WorkerLinks()), load, None)
        self.ports, self.peering = _Ports(cluster, load), peering
        self.returned: set[int] = set()
        self._queue: list[tuple[float, int, int, Any]] = []
        self._number = 0  # of events, so that equal ones keep their order
        self._load, self._start_s = load, cluster.start_s

    def push(self, time_s: float, worker: int, what: Any) -> None:
        """Note what happens to a worker later."""
        self._number += 1
        heappush(self._queue, (time_s, worker, self._number, what))

    def begin(self, worker: int, now: float) -> None:
        """Let a worker open a window, if its budget has steps left."""
        if self.workers.left[worker]:
            time_s, _, what = self.workers.start(worker, now)
            self.push(time_s, worker, what)

    def updates(self) -> Iterator[Update]:
        """Yield the updates."""
        for worker in np.flatnonzero(self._load.steps).tolist():
            self.begin(worker, self._start_s)
        while self._queue and self._queue[0][0] < NEVER:
            now, worker, _, what = heappop(self._queue)
            if what is None:
                self.returned.add(worker)
                self.begin(worker, now)
                continue
            for update in self.happen(now, worker, what):
                yield update._replace(returned=tuple(sorted(self.returned)))
                self.returned.clear()

    def traffic(self, number: int, workers: Sequence[int], partner: int | None = None) -> list[tuple[int, int]]:
        """Return the bytes that each committer of an update sends and receives."""
        sent, received = self.peering.messages(self.peering.heard(number, workers, partner))
        size = self._load.bytes_up
        return [(size * up, size * down) for up, down in zip(sent.tolist(), received.tolist(), strict=True)]

    def happen(self, now: float, worker: int, what: Any) -> Iterator[Update]:
        """Take what happens to a worker."""
        raise NotImplementedError


class _Round:
    """A round: what its workers have heard so far."""

    def __init__(self, workers: tuple[int, ...], missing: dict[int, int]) -> None:
        self.commits: dict[int, Commit] = {}
        self.workers = workers
        self.missing = missing  # messages that each of them still waits for, its own among them
        self.heard_s = dict.fromkeys(workers, 0.0)  # when it heard the last one so far
        self.ended_s = 0.0  # when the last worker that is done with the round was
        self.open = len(workers)


class _Rounds(_Simulation):
    """Rounds in which a worker waits for its own neighbours alone."""

    def __init__(self, cluster: Cluster, load: Workload, peering: Peering) -> None:
        super().__init__(cluster, load, peering)
        speeds, steps = Draws(cluster, load).speeds, load.steps.tolist()
        self._last = [count(load.until, load.window, speeds[k], steps[k]) for k in range(load.workers)]
        self._ends = sorted(set(self._last))  # rounds after which some worker is done
        self._present: dict[int, tuple[int, ...]] = {}
        self._rounds: dict[int, _Round] = {}
        self._hearers: dict[int, dict[int, list[int]]] = {}
        self._done = [0] * load.workers  # rounds of which each worker has sent its message
        self._told, self._told_s = 0, cluster.start_s  # the last round that was an update, and when

    def happen(self, now: float, worker: int, what: Any) -> Iterator[Update]:
        """Send a commit to its hearers, or receive one."""
        if isinstance(what, int):
            yield from self._hear(worker, what, self.ports.receive(worker, now))
            return
        self._done[worker] += 1
        number = self._done[worker]
        self._round(number).commits[worker] = what
        heard_in = number + self.peering.lag
        for hearer in self._sent(number).get(worker, ()):
            arrival = self.ports.send(worker, hearer, now)
            if self.ports.shared:
                self.push(arrival, hearer, heard_in)
            else:
                yield from self._hear(hearer, heard_in, arrival)
        yield from self._hear(worker, number, now)

    def _hear(self, worker: int, number: int, now: float) -> Iterator[Update]:
        """Note that a worker has one more message of a round; with the last one it goes on."""
        found = self._round(number)
        found.missing[worker] -= 1
        found.heard_s[worker] = max(found.heard_s[worker], now)
        if found.missing[worker]:
            return
        ready = found.heard_s[worker] + found.commits[worker].server_s
        self.begin(worker, ready)
        found.ended_s, found.open = max(found.ended_s, ready), found.open - 1
        if not found.open:
            self._hearers.pop(number - self.peering.lag, None)
            yield from self._over()

    def _over(self) -> Iterator[Update]:
        """Yield the rounds that are over, in order: those who have most windows may be done with later ones first."""
        while (found := self._rounds.get(self._told + 1)) and not found.open:
            self._told += 1
            self._told_s = max(self._told_s, found.ended_s)
            del self._rounds[self._told]
            traffic = self.traffic(self._told, found.workers)
            commits = [found.commits[k]._replace(traffic=each) for k, each in zip(found.workers, traffic, strict=True)]
            yield Update(self._told_s, tuple(commits))

    def _round(self, number: int) -> _Round:
        if number not in self._rounds:
            workers = self._there(number)
            missing = dict.fromkeys(workers, 1)
            if number > self.peering.lag:
                for hearers in self._sent(number - self.peering.lag).values():
                    for hearer in hearers:
                        missing[hearer] += 1
            self._rounds[number] = _Round(workers, missing)
        return self._rounds[number]

    def _sent(self, number: int) -> dict[int, list[int]]:
        """Return for each worker whom its message of a round goes to: to those who are there to hear it."""
        if number not in self._hearers:
            there = self._there(number + self.peering.lag)
            self._hearers[number] = self.peering.hearers(number, there) if there else {}
        return self._hearers[number]

    def _there(self, number: int) -> tuple[int, ...]:
        """Return the workers that have a window of that number in their budget."""
        ends = next((end for end in self._ends if end >= number), None)
        if ends is None:
            return ()
        if ends not in self._present:
            self._present = {ends: tuple(k for k, last in enumerate(self._last) if last >= ends)}
        return self._present[ends]


class _Request(NamedTuple):
    """A committer asks another worker for its value."""

    commit: Commit


class _Met(NamedTuple):
    """A committer has worked on both values."""

    commit: Commit


class _Meetings(_Simulation):
    """Meetings of two: one has finished its window, and the other does not stop computing.

    The other's value comes to the committer, which works on both and sends it back; meanwhile nobody else may have
    either of them.
    """

    def __init__(self, cluster: Cluster, load: Workload, peering: Peering) -> None:
        super().__init__(cluster, load, peering)
        self._admission = Admission(load.synchrony, load.workers, np.flatnonzero(load.steps).tolist())
        self._sequence = [0] * load.workers
        self._free = [cluster.start_s] * load.workers  # when each worker's value is next free

    def happen(self, now: float, worker: int, what: Any) -> Iterator[Update]:
        """Find a partner, meet it, or go on after a meeting."""
        if isinstance(what, _Met):
            commit = what.commit
            verdict = self._admission.commit(worker, last=not self.workers.left[worker], partner=commit.partner)
            [traffic] = self.traffic(self._admission.version, (worker,), commit.partner)
            yield Update(now, (commit._replace(staleness=verdict.staleness[0], traffic=traffic),))
            self.begin(worker, now)
        elif isinstance(what, _Request):
            self.push(self._meet(now, worker, what.commit), worker, _Met(what.commit))
        else:
            self._sequence[worker] += 1
            present = self._admission.active
            commit = what._replace(partner=self.peering.partner(worker, self._sequence[worker], present))
            asking_s = self.ports.latency_s(worker, commit.partner) if commit.partner >= 0 else 0.0
            self.push(now + asking_s, worker, _Request(commit))

    def _meet(self, now: float, worker: int, commit: Commit) -> float:
        """Return when a committer that asked for another's value has worked on both."""
        other = worker if commit.partner is None or commit.partner < 0 else commit.partner
        begins = max(now, self._free[worker], self._free[other])
        if other == worker:
            return begins + commit.server_s
        done = self.ports.receive(worker, self.ports.send(other, worker, begins)) + commit.server_s
        self._free[worker] = done
        self._free[other] = self.ports.receive(other, self.ports.send(worker, other, done))
        return done
