"""The order and the virtual times of commits that go to one server, or into one all-reduce."""

from collections.abc import Iterator, Sequence
from functools import cache
from heapq import heappop, heappush
from typing import Any, NamedTuple

import numpy as np

from distopt.cluster.draws import Workload
from distopt.cluster.ports import NEVER, ColocatedPorts, Port
from distopt.cluster.settings import Cluster
from distopt.cluster.workers import Commit, Position, StepsOf, Update, Workers
from distopt.rules.windows import Judged
from distopt.training.server.admission import Admission, Verdict


def queues_pulls(cluster: Cluster, load: Workload) -> bool:
    """Return whether the center that a worker continues from is fetched by a second message after its commit.

    That has a meaning only where each commit is an update, and is answered at once with the center itself.
    """
    synchrony = load.synchrony
    at_once = synchrony.quorum == 1 and synchrony.direct and not (synchrony.overlap or synchrony.grace)
    served = not (cluster.collective or load.peering or load.regions or load.cohorts)
    center = not load.own_replies and load.bytes_center is None and not isinstance(load.until, Judged)
    return cluster.queued_pull and at_once and served and center


class _Pull:
    """A queued pull, which reaches the server."""


class _Start(NamedTuple):
    """A worker opens its window, after all else that happens at that time: then the members of its round are known."""

    worker: int


class _Answer(NamedTuple):
    """What a server sends: `reply`, `center` or `nothing`; the commit that waits for it, and whether nobody does."""

    what: str
    commit: Commit | None = None
    last: bool = False


class _Close(NamedTuple):
    """The end of the grace time of the update after this version."""

    version: int


class _Server:
    """A server's queue and processor, and how long messages occupy its ports."""

    def __init__(self, cluster: Cluster, load: Workload) -> None:
        self.sizes = {"reply": load.bytes_down, "center": load.traffic.on_return, "nothing": 0}
        self.up_s = cache(lambda size: cluster.up.split(size, cluster.shared)[1])
        self.down_s = cache(lambda size: cluster.down.split(size, cluster.shared)[1])
        self._collective = cluster.collective
        self.served = cluster.start_s

    def serve(self, arrival: float, seconds: float = 0.0) -> None:
        """Work on a commit, or look at a request, which waits its turn and takes no work; `served` is when."""
        self.served = (arrival if arrival > self.served else self.served) + seconds

    def add_up(self, commits: tuple[Commit, ...]) -> tuple[Commit, ...]:
        """Let workers add up their commits among themselves if they do; return the commits with their traffic."""
        if self._collective is None or not commits:
            return commits
        cost = self._collective.cost([commit.worker for commit in commits], commits[0].traffic[0])
        self.served += cost.seconds
        sizes = zip(commits, cost.bytes, strict=True)
        return tuple([commit._replace(traffic=(size, size + commit.fetched)) for commit, size in sizes])


def _open_ports(cluster: Cluster) -> list[Port]:
    """Return what commits pass and what replies pass; nothing if messages do not hinder each other."""
    if cluster.colocated:
        links = ColocatedPorts(cluster.servers, lambda what: isinstance(what, Commit))
        return [links, links]
    return [Port(cluster.servers), Port(cluster.servers)] if cluster.shared else []


class Simulation:
    """What happens between two updates, one handler per kind of event."""

    def __init__(self, cluster: Cluster, load: Workload, steps_of: StepsOf | None) -> None:
        self.workers = Workers(cluster, load, steps_of)
        self._server = _Server(cluster, load)
        self._ports = _open_ports(cluster)
        self._cluster, self._load, self._periodic = cluster, load, any(load.periodic)
        self._admission = Admission(load.synchrony, load.workers, np.flatnonzero(load.steps).tolist())
        self._pending: dict[int, Commit] = {}
        self._returned: set[int] = set()
        self._pulls, self._fetch = load.bytes_center is not None, load.synchrony.fetch
        self._pulled: set[int] = set()
        self._queues_pulls = queues_pulls(cluster, load)
        self._fetched: set[int] = set()  # workers that have the center, and whose commit is on its way
        self._answered = [0] * load.workers  # commits since a worker's last reply
        self._queue: list[tuple[float, int, Commit | _Answer | _Close | _Pull | _Start | str | None]] = []
        self._grace_s, self._closing = load.synchrony.grace, -1  # the last version with an end of its grace time

    def updates(self, position: Position | None = None) -> Iterator[Update]:
        """Yield the updates from the start or from a position; the simulation continues when the next is requested."""
        if position:
            yield from self._continue_from(position)
        else:
            self._begin(sorted(self._admission.active))
        yield from self._handle_events()

    def _continue_from(self, position: Position) -> Iterator[Update]:
        """Let the workers that have steps left, and are not held, start from the center at a position."""
        self._restore(position)
        yield from self._restart(sorted(self._admission.active - self._admission.held))

    def _restore(self, position: Position) -> None:
        self.workers.skip_to(position)
        self._admission = Admission(
            self._load.synchrony, self._load.workers, np.flatnonzero(self.workers.left).tolist()
        )
        self._admission.version = position.version
        if position.admission:
            self._admission.load(position.admission)
        self._answered = [commits % self._fetch for commits in position.commits]

    def _begin(self, workers: Sequence[int]) -> None:
        """Let workers open their first windows."""
        for worker in workers:
            self._start(self._cluster.start_s, worker)

    def _start(self, now: float, worker: int) -> None:
        """Let a worker open a window."""
        workers = self.workers
        if workers.rounds and workers.rounds.needs_members:
            workers.rounds.begin_round(self._admission.active.difference(workers.failures), workers.clients)
        heappush(self._queue, workers.start(worker, now))

    def _handle_events(self) -> Iterator[Update]:
        """Yield the updates until nothing is under way."""
        while (passed := self._passed()) or self._queue:
            now, worker, what = passed or heappop(self._queue)
            if isinstance(what, str):
                self._step(now, worker)
            elif what is None:
                yield from self._hear_of(now, worker)
            elif isinstance(what, _Pull):
                self._pull(now, worker, _Answer("reply"))
            elif isinstance(what, _Start):
                self._start(now, what.worker)
            elif isinstance(what, _Close):
                if what.version == self._admission.version:
                    self._server.serve(now)
                    yield from self._carry_out(self._admission.close())
            elif isinstance(what, _Answer):
                if passed:
                    self._arrive(now, worker, what)
                else:
                    self._ports[1].begin(now, worker, what, self._server.down_s(self._size_of(worker, what)))
            elif self._pulls and worker not in self._fetched:
                self._fetched.add(worker)
                self._pull(now, worker, _Answer("center", what))  # the commit follows once the worker has the center
            elif self._ports and not passed:
                self._ports[0].begin(now, worker, what, self._server.up_s(what.traffic[0]))
            else:
                yield from self._take(now, what)
            if self._admission.over:
                return

    def _hear_of(self, now: float, worker: int) -> Iterator[Update]:
        """Take the request for the center with which a worker returns, if it ever does."""
        if now < NEVER:
            self._server.serve(now)
            yield from self._restart([worker])

    def _passed(self) -> tuple[float, int, Any] | None:
        """Return the next message that has passed a port, if nothing else happens before."""
        if not self._ports:
            return None
        port = self._ports[self._ports[1].due < self._ports[0].due]
        return port.end() if port.due < NEVER and not (self._queue and self._queue[0][0] < port.due) else None

    def _take(self, arrival: float, commit: Commit) -> Iterator[Update]:
        """Take a commit that has arrived, and answer whom it releases."""
        self._fetched.discard(commit.worker)
        verdict = self._admission.commit(commit.worker, last=not self.workers.left[commit.worker])
        yield from self._carry_out(verdict, self._receive(arrival, commit, verdict))
        if self._admission.due and self._closing < self._admission.version:
            self._closing = self._admission.version
            heappush(self._queue, (self._server.served + self._grace_s, len(self._answered), _Close(self._closing)))

    def _carry_out(self, verdict: Verdict, dropped: tuple[Commit, ...] = ()) -> Iterator[Update]:
        """Make the update that is decided on, if there is one, and answer whom it releases."""
        if verdict.committers or dropped:
            yield self._update(verdict, dropped)
            yield from self._answer(verdict)

    def _receive(self, arrival: float, commit: Commit, verdict: Verdict) -> tuple[Commit, ...]:
        """Work on a commit, or return it if it is dropped."""
        if verdict.late is None:
            self._server.serve(arrival, commit.server_s)
            self._pending[commit.worker] = commit
            return ()
        self._server.serve(arrival)
        return (commit._replace(server_s=0.0, staleness=verdict.late),)

    def _step(self, now: float, worker: int) -> None:
        """Let a worker commit if the server is free or the window is full, else take another step."""
        ends = now >= self._server.served or self.workers.full(worker)
        heappush(self._queue, (self.workers.commit if ends else self.workers.go_on)(worker, now))

    def _restart(self, workers: Sequence[int]) -> Iterator[Update]:
        """Let workers start from the center: after a failure, or because they start late."""
        self._returned.update(workers)
        if self.workers.steps_of:
            yield self._update(Verdict(), ())
        self._send_center(workers)

    def _send_center(self, workers: Sequence[int]) -> None:
        for worker in workers:
            self._admission.pull(worker)
            self.workers.fetch_center(worker)
            self._send(worker, _Answer("center"))

    def _pull(self, arrival: float, worker: int, answer: _Answer) -> None:
        """Send a worker the center once the commits that arrived before its request have been served."""
        self._server.serve(arrival)
        self._admission.pull(worker)
        self._pulled.add(worker)
        self._send(worker, answer)

    def _update(self, verdict: Verdict, dropped: tuple[Commit, ...]) -> Update:
        ages = zip(verdict.committers, verdict.staleness, strict=True)
        commits = tuple([self._pending.pop(worker)._replace(staleness=age) for worker, age in ages])
        commits = self._server.add_up(commits)
        if self.workers.rounds:
            steps_by_worker = {commit.worker: commit.steps for commit in commits}
            self.workers.rounds.count_commits(steps_by_worker, sum(commit.steps for commit in dropped))
        returned, pulled = tuple(sorted(self._returned)), tuple(sorted(self._pulled))
        update = Update(self._server.served, commits, returned, pulled, dropped)
        self._returned.clear()
        self._pulled.clear()
        return update

    def _answer(self, verdict: Verdict) -> Iterator[Update]:
        """Answer the released workers, which continue unless their budget is used up, and start the late ones."""
        for worker in verdict.released:
            answer = _Answer(self._reply(worker), last=not self.workers.left[worker])
            if self._queues_pulls and answer.what == "reply" and not answer.last:
                heappush(self._queue, (self._server.served, worker, _Pull()))
            else:
                self._send(worker, answer)
        if verdict.joined:
            yield from self._restart(verdict.joined)

    def _reply(self, worker: int) -> str:
        """Return what the answer to a worker's commit carries: `reply` or `nothing`."""
        self._answered[worker] = (self._answered[worker] + 1) % self._fetch
        return "nothing" if self._answered[worker] else "reply"

    def _size_of(self, worker: int, answer: _Answer) -> int:
        """Return the bytes of an answer to a worker."""
        if self._periodic and answer.what == "reply":
            return self.workers.traffic.count_reply(self.workers.sequence[worker] - 1)
        return self._server.sizes[answer.what]

    def _send(self, worker: int, answer: _Answer) -> None:
        """Send an answer once the server is done, over its port if that is shared."""
        if self._ports:
            heappush(self._queue, (self._server.served, worker, answer))
        else:
            self._arrive(self._server.served, worker, answer)

    def _arrive(self, now: float, worker: int, answer: _Answer) -> None:
        """Let a worker go on as soon as it has an answer, which has left the server and its port."""
        there = self._cluster.collective and answer.what == "reply"  # the sum is where the workers are
        delay_s = 0.0 if there else self.workers.delay(worker, self._cluster.down, self._size_of(worker, answer))
        if answer.commit:
            up_s = self.workers.delay(worker, self._cluster.up, self._load.bytes_up)
            heappush(self._queue, (now + delay_s + up_s, worker, answer.commit))
        elif not answer.last and self.workers.rounds and self.workers.rounds.needs_members:
            heappush(self._queue, (now + delay_s, 2 * (self._load.workers + 1) + worker, _Start(worker)))
        elif not answer.last:
            heappush(self._queue, self.workers.start(worker, now + delay_s))
