"""The simulation of one server whose workers come and go.

The server suspends a worker when it notices the failure, and updates go on with the others. A worker that is back
fetches the center and starts from it: at once if no update would wait for that, else after the next update.

A *round* has as many commits as there are active workers: behind a barrier, one update. With client sampling a worker
is a slot, which takes an available client for each window, and is absent while it finds none.
"""

from collections.abc import Iterator, Sequence
from heapq import heappop, heappush

import numpy as np

from distopt.cluster.clients import ClientPool
from distopt.cluster.draws import Workload, find_turnover
from distopt.cluster.ports import NEVER
from distopt.cluster.served import Simulation
from distopt.cluster.settings import Cluster
from distopt.cluster.workers import Position, StepsOf, Update
from distopt.training.server.admission import Verdict


class ElasticSimulation(Simulation):
    """A simulation in which a failure is two events: the server notices it, and the worker asks for the center."""

    def __init__(self, cluster: Cluster, load: Workload, steps_of: StepsOf | None) -> None:
        super().__init__(cluster, load, steps_of)
        turnover = find_turnover(cluster, load)
        self._suspends = turnover.suspends_workers
        self._is_barrier = load.synchrony.barrier(load.workers)
        self._absent_rounds = cluster.absences if cluster.absences and cluster.absences.in_rounds else None
        self._pool = ClientPool(load.clients, load.seed, cluster.absences) if turnover.draws_clients else None
        self._round = self._commits_in_round = 0
        self._began_s: dict[int, float] = {}  # by group, when its workers last began their windows together
        self._waiting: list[tuple[float, int]] = []  # a heap of workers that are back, by the first round they may join
        self._excused: set[int] = set()  # workers that miss rounds, and have not failed
        self._alarm_s = NEVER  # when slots without a client next look for one

    def updates(self, position: Position | None = None) -> Iterator[Update]:
        """Yield the updates. Each suspension and each return is one without commits, so that their order is known."""
        yield from super().updates(position)
        while self._waiting and self._absent_rounds and not self._admission.over:  # skip the rounds that nobody is in
            following = self._pool.next_return if self._pool else self._waiting[0][0]
            if following == NEVER:
                break
            self._round, self._commits_in_round = int(following), 0
            yield from self._admit(self._pop_waiting())
            yield from self._handle_events()
        self.workers.gone.update(worker for _, worker in self._waiting)

    def _continue_from(self, position: Position) -> Iterator[Update]:
        self._round = position.version if self._is_barrier else sum(position.commits) // self._load.workers
        self._restore(position)
        if present := self._excuse_absent(sorted(self._admission.active - self._admission.held)):
            self._began_s = dict.fromkeys(map(self._group_of, present), self._server.served)
            yield from self._restart(present)
        yield from self._admit(list(position.admission["suspended"]) if position.admission else [])

    def _begin(self, workers: Sequence[int]) -> None:
        super()._begin(self._excuse_absent(workers))

    def _hear_of(self, now: float, worker: int) -> Iterator[Update]:
        self._server.serve(now)
        if worker >= self._load.workers:
            yield from self._admit(self._pop_waiting())
        elif worker in self.workers.failures:
            yield from self._notice_failure(now, worker)
        else:
            yield from self._admit([worker])

    def _notice_failure(self, now: float, worker: int) -> Iterator[Update]:
        """Stop waiting for a worker if the run goes on without it, and expect it back."""
        loss, back_s = self.workers.failures.pop(worker)
        self._release_clients([worker])
        if back_s < NEVER:
            heappush(self._queue, (max(now, back_s), worker, None))
        if self._suspends:
            verdict = self._admission.suspend(worker)
            yield Update(self._server.served, (), suspended=(loss._replace(time_s=self._server.served),), ends=False)
            if verdict.committers:
                yield self._update(verdict, ())
            if verdict != Verdict() or not self._admission.active:
                yield from self._answer(verdict)

    def _answer(self, verdict: Verdict) -> Iterator[Update]:
        if verdict.committers:
            self._began_s[self._group_of(verdict.committers[0])] = self._server.served
        self._commits_in_round += len(verdict.committers) + (verdict.late is not None)
        if self._commits_in_round >= max(1, len(self._admission.active)):
            self._round, self._commits_in_round = self._round + 1, 0
        self._release_clients(verdict.released)
        continuing = [worker for worker in (*verdict.released, *verdict.joined) if self.workers.left[worker]]
        absent = set(continuing).difference(self._excuse_absent(continuing))
        for worker in absent.intersection(verdict.released):
            self._reply(worker)  # which counts the commit as answered
        released, joined = (tuple([k for k in each if k not in absent]) for each in (verdict.released, verdict.joined))
        yield from super()._answer(verdict._replace(released=released, joined=joined))
        yield from self._admit(self._pop_waiting())

    def _restart(self, workers: Sequence[int]) -> Iterator[Update]:
        intact = tuple(sorted(self._excused.intersection(workers)))
        self._excused.difference_update(workers)
        yield Update(self._server.served, (), returned=tuple(sorted(workers)), ends=False, intact=intact)
        self._send_center(workers)

    def _admit(self, workers: list[int]) -> Iterator[Update]:
        """Restart those of some workers that are back and can join now; the others wait."""
        now, ready = self._server.served, [worker for worker in workers if self._may_join(worker)]
        starting = self._select_present(ready)
        for worker in set(workers).difference(starting):
            heappush(self._waiting, (self._find_first_round(worker), worker))
        if self._pool and not self._absent_rounds and len(starting) < len(ready):
            self._set_alarm(self._pool.next_return)
        if starting:
            self._began_s |= dict.fromkeys(map(self._group_of, starting), now)
            yield from self._restart(starting)

    def _set_alarm(self, time_s: float) -> None:
        if time_s != self._alarm_s and time_s < NEVER:
            self._alarm_s = time_s
            heappush(self._queue, (time_s, self._load.workers + 1, None))

    def _may_join(self, worker: int) -> bool:
        begins_now = self._began_s.get(self._group_of(worker)) == self._server.served
        return not self._suspends or begins_now or not self._admission.would_delay(worker)

    def _pop_waiting(self) -> list[int]:
        """Return the workers that are back and need not wait for a later round, and forget them."""
        workers = []
        while self._waiting and self._waiting[0][0] <= self._round:
            workers.append(heappop(self._waiting)[1])
        return workers

    def _excuse_absent(self, workers: Sequence[int]) -> list[int]:
        """Return those of some workers that can start a window; the others give notice."""
        present = self._select_present(workers)
        for worker in sorted(set(workers).difference(present)):
            now = self._server.served
            heappush(self._queue, self.workers.fail(worker, now, now, now))
            if not self._pool:  # a slot returns with another client
                self._excused.add(worker)
        return present

    def _select_present(self, workers: Sequence[int]) -> list[int]:
        """Return those of some workers that are present in this round; slots get their clients."""
        if not (self._pool and self._load.cohorts and workers):
            return [worker for worker in workers if self._find_first_round(worker) == self._round]
        now = self._round if self._absent_rounds else self._server.served
        planned = self._load.cohorts.list_clients(self._round) if self._is_barrier else np.zeros(0, np.int32)
        clients = self._pool.draw(len(workers), now, planned)
        self.workers.clients.update(zip(workers, clients, strict=False))
        return list(workers[: len(clients)])

    def _release_clients(self, workers: Sequence[int]) -> None:
        if self._pool:
            clients = self.workers.clients
            self._pool.release([clients.pop(worker) for worker in workers if worker in clients])

    def _find_first_round(self, worker: int) -> float:
        """Return the first round from this one on in which a worker is present."""
        if self._pool or not self._absent_rounds:
            return self._round
        start, end = self._absent_rounds.find_next(worker, self._round)
        return end if start <= self._round else self._round

    def _group_of(self, worker: int) -> int:
        return self._load.synchrony.group_of(worker, self._load.workers)
