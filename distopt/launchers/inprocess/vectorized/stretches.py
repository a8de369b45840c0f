"""The turns that some runs have put off, as the arrays that a compiled program takes; see `fleet.Turns`."""

import math
from collections.abc import Iterator, Mapping, Sequence
from typing import NamedTuple

import numpy as np

from distopt.launchers.inprocess.vectorized.fleet import Pulls, Turns
from distopt.launchers.inprocess.vectorized.turn_links import gather_links
from distopt.launchers.inprocess.vectorized.turns import STRETCH, Turn
from distopt.training.plan.experiment import Experiment

GROWTH = 8  # ratio of the lengths for which programs are compiled


class Request(NamedTuple):
    """What one run asks of its server."""

    turns: list[Turn]
    early_pulls: Mapping[int, int]  # by worker that commits only later, the turn before which it pulls the center


Requests = Mapping[int, Request]  # by run


class Stretches:
    """Collects the requests of the runs of a pool."""

    def __init__(self, experiments: Sequence[Experiment]) -> None:
        self._runs, self._workers = len(experiments), experiments[0].workers
        self._quorum = experiments[0].budget.quorum
        self._has_pulls = experiments[0].method.optimizer.worker.pull
        self._peerings = [experiment.method.peering for experiment in experiments]
        self._requests: dict[int, Request] = {}

    @property
    def _nobody(self) -> int:
        """The row after those of all workers."""
        return self._runs * self._workers

    def ask(self, run: int, turns: list[Turn], early: Mapping[int, int]) -> None:
        """Request turns of a run's server; see `Pool.serve`."""
        self._requests[run] = Request(turns, early)

    def take(self) -> Iterator[tuple[Turns, dict[int, int]]]:
        """Yield all requested turns, those with equally many commits together, with their number in each run."""
        by_quorum: dict[int, dict[int, Request]] = {}
        for run, request in self._requests.items():
            quorum = next((len(turn.commits) for turn in request.turns if turn.applied), self._quorum)
            by_quorum.setdefault(quorum, {})[run] = request
        for quorum, requests in by_quorum.items():
            lengths = {run: len(request.turns) for run, request in requests.items()}
            yield self._make_arrays(requests, quorum), lengths
        self._requests = {}

    def _make_arrays(self, requests: Requests, quorum: int) -> Turns:
        """Return the turns of some runs; all other runs have none."""
        longest = max(_count_needed_turns(request.turns, quorum) for request in requests.values())
        length = pad_length(longest, quorum, self._workers)
        who = np.zeros((length, self._runs, quorum), np.int32)
        due = np.zeros((length, self._runs), bool)
        for run, request in requests.items():
            for i, turn in enumerate(request.turns):
                who[i, run] = [commit.worker for commit in turn.commits]
                due[i, run] = turn.applied
        adopting, answers = self._route_replies(requests, who.shape)
        links = gather_links(self._peerings, {run: request.turns for run, request in requests.items()}, who.shape)
        pulls = self._locate_pulls(requests, who.shape) if self._has_pulls else None
        return Turns(who, due, adopting, answers, links, pulls)

    def _route_replies(self, requests: Requests, shape: tuple[int, ...]) -> tuple[np.ndarray, np.ndarray]:
        """Return the rows of the workers that go on, and for each the place of the commit whose reply it gets."""
        quorum = shape[-1]
        rows: list[int] = []
        places: list[int] = []
        for run, request in requests.items():
            for i, turn in enumerate(request.turns):
                first = (i * self._runs + run) * quorum
                rows += [run * self._workers + worker for worker in turn.answered]
                if [commit.worker for commit in turn.commits] == list(turn.answered):
                    places += range(first, first + len(turn.commits))
                else:  # workers were held back, and all get the center
                    places += [first] * len(turn.answered)
        size = math.prod(shape)
        return _fill_up(rows, size, self._nobody), _fill_up(places, size, 0)

    def _locate_pulls(self, requests: Requests, shape: tuple[int, ...]) -> Pulls:
        """Return when workers pull the center for their commits."""
        before = np.full(shape, -1, np.int32)
        rows: list[int] = []
        turns: list[int] = []
        for run, request in requests.items():
            for i, turn in enumerate(request.turns):
                before[i, run] = turn.before
            rows += [run * self._workers + worker for worker in request.early_pulls]
            turns += request.early_pulls.values()
        per_run = pad_length(math.ceil(len(rows) / self._runs), 1, self._workers)
        size = max(before.size, self._runs * per_run)
        return Pulls(before, _fill_up(rows, size, self._nobody), _fill_up(turns, size, 0))


def pad_length(turns: int, quorum: int, workers: int) -> int:
    """Return the length of a program for that many turns: 1, 8, 64, … or all that can follow each other."""
    most = min(STRETCH, workers // quorum)  # nobody has two of them
    if turns > most:  # but all that were held back may go on after one
        most = workers
    length = 1
    while length < turns:
        length *= GROWTH
    return min(length, most)


def _count_needed_turns(turns: Sequence[Turn], quorum: int) -> int:
    """Return the length with which a program has a place for each turn, and for each worker that goes on."""
    answered = sum(len(turn.answered) for turn in turns)
    return max(len(turns), math.ceil(answered / quorum))


def _fill_up(values: Sequence[int], size: int, filler: int) -> np.ndarray:
    array = np.full(size, filler, np.int32)
    array[: len(values)] = values
    return array
