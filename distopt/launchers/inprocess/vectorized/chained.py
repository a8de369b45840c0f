"""The engine for long runs of cheap windows: it puts updates off, and takes hundreds in one compiled call.

A window is computed when its commit is due, inside that call. Nothing is padded and a replica stays in the cache, so
this is faster than vectorizing wherever a window costs no more than a few calls from Python.
"""

from typing import Any

from distopt.cluster import Commit, Update
from distopt.launchers.inprocess.engine import WAITING, Rows, Taking
from distopt.launchers.inprocess.foreseen import Foreseen
from distopt.launchers.inprocess.vectorized.chain import length
from distopt.launchers.inprocess.vectorized.pool import Pool
from distopt.launchers.inprocess.vectorized.run import Batched, unsupported
from distopt.launchers.inprocess.vectorized.turns import Turn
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
        self._quorum, self._length = experiment.budget.quorum, length(experiment.budget.quorum, experiment.sizes.rows)

    def can_flush(self, coming: Foreseen) -> bool:
        """Return True: where a chain ends changes no bit."""
        return True

    def save(self) -> tuple[Any, dict[str, Any]]:
        """Return the state, with the mark by which a resumed run chooses this engine."""
        arrays, numbers = super().save()
        return arrays, numbers | {"chained": True}

    def _regular(self, commits: tuple[Commit, ...]) -> bool:
        """Return whether an update fits the program of chains; the last ones of unequal budgets do not."""
        return len(commits) == self._quorum and all(commit.steps == commits[0].steps for commit in commits[1:])

    def _put_off(
        self, update: Update, commits: tuple[Commit, ...], coming: Foreseen, *, applied: bool = True
    ) -> Taking:
        """Add an update to the chain, or take it at once if it does not fit; return rows of earlier ones."""
        rows: Rows = []
        regular = self._regular(commits)
        if not regular or len(self._turns) == self._length:
            rows = self._read()
            yield from self._apply()
        self._count_turn(commits, applied=True)
        self._turns.append(Turn(update.time_s, self.version, commits, True, self._answered(commits), (), self.progress))
        if not regular:
            rows += self._read()
            windows = [(self._itineraries[commit.worker], commit.steps) for commit in commits]
            self._pool.request_windows(self._run, windows)
            while self._pool.has_requests(self._run):
                yield WAITING
            self._share_progress(commit.worker for commit in commits)
            yield from super()._apply()
        return rows

    def _apply(self) -> Taking:
        """Take the chain; its rows are read later."""
        yield from ()  # makes this a generator; it never waits for other runs
        if self._turns and not self.diverged:
            self._unread = self._turns, self._pool.chain(self._turns, self._itineraries)
            self._turns = []
        return []
