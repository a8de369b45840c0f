"""The engine for long runs of cheap windows: it puts updates off, and takes hundreds in one compiled call.

A window is computed when its commit is due, inside that call. Nothing is padded and a replica stays in the cache, so
this is faster than vectorizing wherever a window costs no more than a few calls from Python.
"""

from collections.abc import Generator
from typing import Any

from distopt.cluster import Commit, Update
from distopt.launchers.inprocess.engine import WAITING, Rows, Taking
from distopt.launchers.inprocess.foreseen import Foreseen
from distopt.launchers.inprocess.vectorized.pool import Pool
from distopt.launchers.inprocess.vectorized.records import Recorded
from distopt.launchers.inprocess.vectorized.refusals import take_guarded
from distopt.launchers.inprocess.vectorized.run import Batched, unsupported
from distopt.launchers.inprocess.vectorized.turns import Turn
from distopt.records import News
from distopt.training.plan.experiment import Experiment
from distopt.training.plan.sizes import ROWS


def chainable(experiment: Experiment) -> bool:
    """Return whether this engine can do a run: every commit is applied and answered at once, with one exchange."""
    rules = experiment.method.optimizer
    plain = rules.synchrony.direct and not rules.worker.pull and unsupported(experiment) is None
    return plain and experiment.sizes.resident and (experiment.sizes.rows <= ROWS or experiment.sizes.shares_programs)


class Chained(Batched):
    """The only run of a pool. Between calls no window is under way, so every worker is idle."""

    def __init__(self, experiment: Experiment, pool: Pool, run: int) -> None:
        super().__init__(experiment, pool, run)
        self._shape = pool.chain_shape
        self._chained_steps = self._chained_results = 0  # of the turns put off

    def keep_result(self) -> bool:
        """Let the chain keep the result of its last update so far, if it has room; see `Engine.keep_result`."""
        if not self._turns or not self._shape.results:
            return False
        self._turns[-1] = self._turns[-1]._replace(keeps_result=True)
        self._chained_results += 1
        return True

    def can_flush(self, coming: Foreseen) -> bool:
        """Return True: where a chain ends changes no bit."""
        return True

    def save(self) -> tuple[Any, dict[str, Any]]:
        """Return the state, with the mark by which a resumed run chooses this engine."""
        arrays, numbers = super().save()
        return arrays, numbers | {"chained": True}

    def _fits_chain(self, commits: tuple[Commit, ...]) -> bool:
        """Return whether the program of chains can apply an update. A rule needs a program for each size of update."""
        is_even = self._shape.is_masked or all(commit.steps == commits[0].steps for commit in commits)
        return is_even and len(commits) == self._shape.quorum

    def _is_full(self, steps: int) -> bool:
        """Return whether the chain lacks room for another update with so many steps, or for its result."""
        shape = self._shape
        lacks_slot = 0 < shape.results == self._chained_results
        return lacks_slot or len(self._turns) == shape.updates or self._chained_steps + steps > shape.steps

    def _put_off(
        self, update: Update, commits: tuple[Commit, ...], coming: Foreseen, *, applied: bool = True
    ) -> Taking:
        """Add an update to the chain, or take it at once if it does not fit; return rows of earlier ones."""
        rows: Rows = []
        fits, steps = self._fits_chain(commits), sum([commit.steps for commit in commits])
        if not fits or self._is_full(steps):
            rows = self._read()
            yield from self._apply()
        self._count_turn(commits, applied=True)
        turn = Turn(update.time_s, self.version, commits, True, self._answered(commits), (), self.progress)
        self._turns.append(turn)
        if fits:
            self._chained_steps += steps
        else:
            rows += self._read()
            if not self.diverged:
                yield from self._close_windows(turn)
            yield from super()._apply()
        return rows

    def _close_windows(self, turn: Turn) -> Generator[News]:
        """Compute the windows of an update, and leave their commits to `Pool.serve`."""
        if self._shape.is_masked:
            self._pool.chain([turn._replace(keeps_result=False)], self._itineraries, applies=False)
            return
        windows = [(self._itineraries[commit.worker], commit.steps) for commit in turn.commits]
        self._pool.request_windows(self._run, windows)
        while self._pool.has_requests(self._run):
            yield WAITING
        for commit in turn.commits:
            self._itineraries[commit.worker].progress = turn.progress

    def _apply(self) -> Taking:
        """Take the chain; its rows are read later."""
        if not self._turns or self.diverged:
            return []
        turns, self._turns = self._turns, []
        self._chained_steps = self._chained_results = 0
        if self._is_guarded:
            taking = take_guarded(self._pool, self._run, turns, self._itineraries, self._chain, self._close_windows)
            self._unread = turns, (yield from taking)
        else:
            self._unread = turns, (yield from self._chain(turns))
        return []

    def _chain(self, turns: list[Turn]) -> Generator[News, None, Recorded]:
        yield from ()  # makes this a generator; it never waits for other runs
        return self._pool.chain(turns, self._itineraries)
