"""What servers do next: turns as launchers put them off, and the same as arrays for compiled programs."""

from collections.abc import Iterator, Mapping, Sequence
from typing import NamedTuple

import jax.numpy as jnp
import numpy as np

from distopt.cluster import Commit
from distopt.launchers.inprocess.vectorized.fleet import Pulls, Turns
from distopt.rules import Links
from distopt.rules.peering import Heard
from distopt.training.plan.experiment import Experiment
from distopt.training.schedule.progress import NO_PROGRESS, Progress

STRETCH = 1024  # turns taken in one go, at most


class Turn(NamedTuple):
    """What a run's server does next: an update, or it drops a commit."""

    time_s: float
    version: int  # of the center after it
    commits: tuple[Commit, ...]
    applied: bool  # False: the only commit is dropped
    answered: tuple[int, ...]  # workers that go on after it
    before: tuple[int, ...] = ()  # the turns of this stretch before which its committers pulled the center; −1: earlier
    progress: Progress = NO_PROGRESS  # after it, in a chain
    keeps_result: bool = False  # whether a chain keeps what is evaluated after it


class Stretches:
    """The turns that the servers of some runs are to take next."""

    def __init__(self, experiments: Sequence[Experiment]) -> None:
        self._workers, self._quorum = experiments[0].workers, experiments[0].budget.quorum
        self._peerings = [experiment.method.peering for experiment in experiments]
        self._rules = experiments[0].method.optimizer
        self._asked: dict[int, tuple[list[Turn], Mapping[int, int]]] = {}

    def ask(self, run: int, turns: list[Turn], early: Mapping[int, int]) -> None:
        """Request turns of a run's server; see `Pool.serve`."""
        self._asked[run] = turns, early

    def take(self) -> Iterator[tuple[Turns, dict[int, int]]]:
        """Yield all requested turns, those with equally many commits together, with their number in each run."""
        by_quorum: dict[int, list[int]] = {}
        for run, (turns, _) in self._asked.items():
            q = next((len(turn.commits) for turn in turns if turn.applied), self._quorum)
            by_quorum.setdefault(q, []).append(run)
        for q, runs in by_quorum.items():
            yield self._arrays(runs, q), {run: len(self._asked[run][0]) for run in runs}
        self._asked = {}

    def _arrays(self, runs: Sequence[int], q: int) -> Turns:
        """Return the requested turns of some runs as arrays; all others have none."""
        every, n = len(self._peerings), self._workers
        longest = max(
            max(len(turns), -(-sum(len(turn.answered) for turn in turns) // q))
            for turns, _ in map(self._asked.__getitem__, runs)
        )
        size = self.padded(longest, q)
        who, due = np.zeros((size, every, q), np.int32), np.zeros((size, every), bool)
        adopting, answers = np.full(who.size, every * n, np.int32), np.zeros(who.size, np.int32)
        filled = 0
        for run in runs:
            for i, turn in enumerate(self._asked[run][0]):
                workers = [commit.worker for commit in turn.commits]
                who[i, run], due[i, run] = workers, turn.applied
                first, some = (i * every + run) * q, slice(filled, filled + len(turn.answered))
                adopting[some] = [run * n + worker for worker in turn.answered]
                # Committers have the reply to their commit; others are held back, and get the center.
                own = workers == list(turn.answered)
                answers[some] = range(first, first + len(workers)) if own else first
                filled = some.stop
        links = self.links({run: self._asked[run][0] for run in runs}, who.shape)
        return Turns(who, due, adopting, answers, links, self._pulls(runs, who.shape))

    def _pulls(self, runs: Sequence[int], shape: tuple[int, ...]) -> Pulls | None:
        """Return when workers pull the center for their commits, if they do."""
        if not self._rules.worker.pull:
            return None
        before = np.full(shape, -1, np.int32)
        pulls = [(run * self._workers + worker, i) for run in runs for worker, i in self._asked[run][1].items()]
        for run in runs:
            for i, turn in enumerate(self._asked[run][0]):
                before[i, run] = turn.before
        size = max(before.size, len(self._peerings) * self.padded(-(-len(pulls) // len(self._peerings)), 1))
        early, turns = np.full(size, len(self._peerings) * self._workers, np.int32), np.zeros(size, np.int32)
        if pulls:
            early[: len(pulls)], turns[: len(pulls)] = np.array(pulls).T
        return Pulls(before, early, turns)

    def links(self, turns: Mapping[int, list[Turn]], shape: tuple[int, ...]) -> Links | None:
        """Return whom the committers of some runs' updates hear, if workers exchange with neighbours."""
        if self._peerings[0] is None:
            return None
        found = {run: [self._heard(run, turn) for turn in own] for run, own in turns.items()}
        width = max(heard.sources.shape[1] for each in found.values() for heard in each)
        sources, weights = np.zeros((*shape, width), np.int32), np.zeros((*shape, width), np.float32)
        for run, each in found.items():
            for i, (source, weight) in enumerate(each):
                place = i, run, slice(len(source))  # a chain's update may lack commits
                sources[*place, : source.shape[1]], weights[*place, : weight.shape[1]] = source, weight
                sources[*place, source.shape[1] :] = source[:, :1]
        return Links(jnp.asarray(sources), jnp.asarray(weights))

    def _heard(self, run: int, turn: Turn) -> Heard:
        peering = self._peerings[run]
        assert peering, "all runs of a pool exchange alike"
        return peering.heard(turn.version, [c.worker for c in turn.commits], turn.commits[0].partner)

    def padded(self, turns: int, quorum: int) -> int:
        """Return the length of a program for that many turns: 1, 8, 64, … or all that can follow each other."""
        most = min(STRETCH, self._workers // quorum)  # nobody has two of them
        if turns > most:  # but all that were held back may go on after one
            most = self._workers
        return min(most, 8 ** (-(-(turns - 1).bit_length() // 3)))
