"""Which commits of workers that exchange with neighbours count, and whom each worker may hear: counts, no messages.

On real processes messages go from worker to worker. What must be decided in one place a ledger decides. To the process
that keeps it, it is a server: workers tell it of their commits, it lets each go on once those that it hears have
committed, and it orders what is recorded.
"""

from collections.abc import Mapping, Sequence
from typing import Any, NamedTuple

import numpy as np

from distopt.rules import DistributedOptimizer, Params
from distopt.rules.peering import Gone, Heard, Peering
from distopt.training.schedule.progress import NO_PROGRESS
from distopt.training.server.admission import Admission
from distopt.training.server.messages import Applied, Delivery
from distopt.training.server.server import Server

PLACES = 3  # messages of a worker that are kept for those that hear it, besides those that are late anyway


class Turn(NamedTuple):
    """The answer to a commit in a round: its worker hears the messages of `workers`, itself first."""

    sequence: int  # of the commit
    workers: tuple[int, ...]
    weights: tuple[float, ...]


def make_turn(number: int, heard: Heard, worker: int) -> Turn:
    """Return a worker's turn in a round, given whom all workers hear in it."""
    row = int(np.searchsorted(heard.sources[:, 0], worker))
    sources = heard.sources[row].tolist()
    weights = heard.weights[row].tolist()
    heard_of = [(k, w) for i, (k, w) in enumerate(zip(sources, weights, strict=True)) if i == 0 or k != worker]
    return Turn(number, tuple(k for k, _ in heard_of), tuple(w for _, w in heard_of))


def list_committers(number: int, ends: Sequence[int]) -> tuple[int, ...]:
    """Return the workers that commit in a round, given the last round of each."""
    return tuple(worker for worker, end in enumerate(ends) if number <= end)


class Ledger(Server):
    """What both ways of exchanging have in common.

    Args:
        optimizer: the rules.
        center: the initial parameters.
        peering: who exchanges with whom.
        windows: commits in each worker's budget.
    """

    peering: Peering

    def __init__(
        self, optimizer: DistributedOptimizer, center: Params, peering: Peering, windows: Sequence[int]
    ) -> None:
        self._windows = list(windows)
        super().__init__(optimizer, center, len(windows), peering=peering)

    def reset(self, center: Params, workers: int) -> None:
        """Start over, at version 0."""
        self.center = center
        self.state = ()
        self.admission = Admission(self.optimizer.synchrony, workers)
        self.applied = [0] * workers
        self.progress = NO_PROGRESS  # only meetings count it: rounds have equal limits
        self.known_progress = [NO_PROGRESS] * workers
        self.pending: dict[int, Delivery] = {}  # commits whose workers wait for their turn
        self.refused: set[int] = set()
        self.ends = list(self._windows)  # the number of each worker's last commit
        self.gone: dict[int, Gone] = {}  # workers that were lost for good
        self.turns: dict[int, Turn] = {}  # the last one of each worker

    @property
    def active(self) -> set[int]:
        """Return the workers whose budget is not used up."""
        return {worker for worker, end in enumerate(self.ends) if self.applied[worker] < end}

    def save(self) -> tuple[dict[str, Any], dict[str, Any]]:
        """Return no arrays, and the counts at a point where no commit is under way."""
        gone = [[worker, *each] for worker, each in self.gone.items()]
        return {}, {"admission": self.admission.save(), "applied": [*self.applied], "gone": gone}

    def load(self, arrays: Mapping[str, Any], numbers: Mapping[str, Any]) -> None:
        """Restore what `save` returned."""
        self.admission.load(numbers["admission"])
        self.applied = [*numbers["applied"]]
        self.gone = {worker: Gone(*each) for worker, *each in numbers["gone"]}
        for worker, each in self.gone.items():
            self.ends[worker] = each.last

    def turn(self, worker: int, sequence: int) -> Turn | None:
        """Return the answer to a worker's commit; None: it has to wait."""
        turn = self.turns.get(worker)
        return turn if turn and turn.sequence == sequence else None

    def stop_after(self) -> int:
        """Let no worker go further than the furthest one is; return the number of that commit."""
        last = max(self.applied)
        self.ends = [min(end, max(last, applied)) for end, applied in zip(self.ends, self.applied, strict=True)]
        return last

    def deliver(self, delivery: Delivery) -> Applied | None:
        """Take a commit; return its effect, None if it has none yet. One that was taken before changes nothing."""
        worker = delivery.worker
        if delivery.sequence <= self.applied[worker] or worker in self.pending:
            return None
        self.pending[worker] = self._take(delivery)
        return self.advance()

    def lose(self, workers: Sequence[int]) -> list[Applied]:
        """Continue without lost workers; `advance` tells what waited only for them."""
        for worker in workers:
            self.forget(worker)
            self.pending.pop(worker, None)
            self.gone[worker] = Gone(self.applied[worker], self.ends[worker])
            self.ends[worker] = self.applied[worker]
        return []

    def _take(self, delivery: Delivery) -> Delivery:
        """Note a commit."""
        raise NotImplementedError

    def advance(self) -> Applied | None:
        """Give turns to those that need not wait any longer, and complete an update if one is due; None: nothing is.

        What `deliver` and others return may be followed by more.
        """
        raise NotImplementedError

    def _effect(self, committed: list[Delivery], staleness: list[int], heard: Heard | None, turns: list[Turn]) -> Any:
        """Return what happened: an update of some commits, turns of some workers."""
        if not (committed or turns):
            return None
        told = {turn.workers[0]: turn for turn in turns}
        self.turns |= told
        norms = np.array([d.columns["commit_norm"] for d in committed])
        heads = [d._replace(columns={k: v for k, v in d.columns.items() if k != "commit_norm"}) for d in committed]
        if heard:
            counts = zip(*(count.tolist() for count in self.peering.messages(heard)), strict=True)
            heads = [
                d._replace(bytes_up=d.bytes_up * sent, bytes_down=d.bytes_up * received)
                for d, (sent, received) in zip(heads, counts, strict=True)
            ]
        measured = {"commit_norm": norms, "distance": np.zeros(len(heads))}
        return Applied(self.version, self.center, heads, staleness, None, told, measured)


class RoundLedger(Ledger):
    """Rounds: a worker goes on once all those that it hears have committed.

    Its messages lie in `PLACES` places in turn, and in V more. A worker gets its turn only when the place of its next
    message is free: when those that hear it have read what lies there.
    """

    def reset(self, center: Params, workers: int) -> None:
        """Start over, at version 0."""
        super().reset(center, workers)
        self._taken: dict[int, dict[int, Delivery]] = {}  # commits of rounds that are not complete
        self._known: dict[int, tuple[tuple[int, ...], Heard]] = {}
        self.done: set[int] = set()  # workers that have heard what they were to hear after their last commit

    @property
    def places(self) -> int:
        """Return how many messages of each worker are kept."""
        return PLACES + self.peering.lag

    def _take(self, delivery: Delivery) -> Delivery:
        self.applied[delivery.worker] = delivery.sequence
        self._taken.setdefault(delivery.sequence, {})[delivery.worker] = delivery
        return delivery

    def forget(self, worker: int) -> None:
        """Do nothing: what a lost worker has sent counts."""

    def lose(self, workers: Sequence[int]) -> list[Applied]:
        """Continue without lost workers; `advance` tells what waited only for them."""
        self._known.clear()
        return super().lose(workers)

    def advance(self) -> Applied | None:
        """Give turns, and complete the next round if all have committed."""
        turns = [turn for worker in sorted(self.pending) if (turn := self._due(worker))]
        for turn in turns:
            del self.pending[turn.workers[0]]
        number = self.version + 1
        there = list_committers(number, self.ends)
        if not there or min(self.applied[k] for k in there) < number:
            return self._effect([], [], None, turns)
        self.admission.version = number
        taken = self._taken.pop(number)
        for old in [known for known in self._known if known < number - self.places]:
            del self._known[old]
        committed = [taken[k] for k in there if k in taken]
        return self._effect(committed, [0] * len(committed), self._heard_in(number)[1], turns)

    def _due(self, worker: int) -> Turn | None:
        """Return a worker's turn, or None if it has to wait."""
        number = self.applied[worker]
        turn = make_turn(number, self._heard_in(number)[1], worker)
        if any(self.applied[k] < number - self.peering.lag for k in turn.workers[1:]):
            return None
        if number < self.ends[worker] and not self._room(worker, number + 1):
            return None
        return turn

    def _room(self, worker: int, number: int) -> bool:
        """Return whether the place of a worker's message of some round is free."""
        before = number - self.places  # the round whose message lies there
        if before < 1:
            return True
        there, heard = self._heard_in(before + self.peering.lag)
        read = before + self.peering.lag + 1  # who commits in this round has read it
        hearers = [k for k, sources in zip(there, heard.sources, strict=True) if k != worker and worker in sources]
        return all(self.applied[k] >= read or k in self.done or k in self.gone for k in hearers)

    def _heard_in(self, number: int) -> tuple[tuple[int, ...], Heard]:
        """Return who commits in a round, and whom they hear."""
        if number not in self._known:
            there = list_committers(number, self.ends)
            self._known[number] = there, self.peering.heard(number, there, gone=self.gone)
        return self._known[number]


class ReportLedger(RoundLedger):
    """Rounds without turns: workers report each round once they have mixed it, and go on.

    A commit counts only once its whole round is reported. So training can end at the present version at any time.
    """

    def deliver(self, delivery: Delivery) -> None:
        """Keep a report for `advance`. Reports may arrive in any order, and more than once."""
        if delivery.sequence > self.version:
            self._taken.setdefault(delivery.sequence, {})[delivery.worker] = delivery

    def lose(self, workers: Sequence[int]) -> list[Applied]:
        """End training at the present version: nobody knows who has mixed the later messages of lost workers."""
        super().lose(workers)
        self.stop_after()
        return []

    def advance(self) -> Applied | None:
        """Complete the next round if all have reported it."""
        number = self.version + 1
        committers = list_committers(number, self.ends)
        if not self._taken.get(number, {}).keys() >= set(committers):
            return None
        for worker in committers:
            self.applied[worker] = number
        return super().advance()


class MeetingLedger(Ledger):
    """Meetings of two. Each commit is an update at once, whose delivery names the partner."""

    def _take(self, delivery: Delivery) -> Delivery:
        partner = self.peering.partner(delivery.worker, delivery.sequence, self.active)
        return delivery._replace(partner=partner)

    def forget(self, worker: int) -> None:
        """Drop nothing, since no commit waits."""

    def advance(self) -> Applied | None:
        """Count the commit that was just delivered."""
        if not self.pending:
            return None
        worker, delivery = self.pending.popitem()
        self.applied[worker] = delivery.sequence
        verdict = self.admission.commit(worker, delivery.sequence >= self.ends[worker], delivery.partner)
        self.progress = self.known_progress[worker] = self.progress.add_update({worker: delivery.steps})
        heard = self.peering.heard(self.version, [worker], delivery.partner)
        return self._effect([delivery], list(verdict.staleness), heard, [])


def ledger(optimizer: DistributedOptimizer, center: Params, peering: Peering, windows: Sequence[int]) -> Any:
    """Return the ledger for how the workers of an optimizer exchange."""
    return (MeetingLedger if peering.meetings else RoundLedger)(optimizer, center, peering, windows)
