"""Evaluations of the center on Ray actors, seen from the driver: during training if wanted, the rest after it."""

import math
import time
from collections.abc import Callable, Generator, Sequence
from contextlib import suppress
from typing import NamedTuple

from distopt.launchers.ray.control.mode import Mode
from distopt.launchers.ray.evaluators import Evaluators
from distopt.launchers.ray.hosts.calls import Stopped, wait_while_alive
from distopt.launchers.ray.protocol import EvaluatorApi
from distopt.launchers.ray.remote import Pending, wait_for_all
from distopt.launchers.ray.transport.link import Lost
from distopt.launchers.saved_state import LoopState
from distopt.records import Interrupted, News, Row
from distopt.runs.stops import Cause, Stop
from distopt.training.evaluation.evaluation_budget import has_partial_validation
from distopt.training.evaluation.stopping import StopPolicy

SLICE_S = 0.5  # for which the driver waits for evaluations before it looks after the workers again
ATTEMPTS = 3  # evaluators that may be lost in a row


class EvaluationJob(NamedTuple):
    """An evaluation under way."""

    actor: EvaluatorApi
    rows: Pending[list[Row]]
    began: float


class Evaluation:
    """Lets actors evaluate the servers' snapshots.

    Args:
        mode: whose servers have the snapshots.
        evaluator: evaluates during training; None: nothing is evaluated before its end.
        create_evaluator: makes a replacement.
    """

    def __init__(
        self, mode: Mode, evaluator: EvaluatorApi | None, create_evaluator: Callable[[], EvaluatorApi]
    ) -> None:
        experiment = mode.experiment
        self.evaluator = evaluator
        self.policy = StopPolicy(experiment.spec.limits.stop, experiment.evaluation.goals)
        self.evaluated_snapshots = 0
        self.last_update = -1  # that was evaluated
        self.limit_s = math.inf  # after which an evaluation counts as lost
        self._mode = mode
        self._create_evaluator = create_evaluator
        self._timeout_s = experiment.spec.execution.faults.timeout_s
        self._jobs: dict[int, EvaluationJob] = {}  # by snapshot, from the first that is not evaluated
        self._losses = 0  # of evaluators in a row
        if checkpoint := experiment.start:
            saved = LoopState.read(checkpoint)
            self.policy.held_since = saved.held_since
            if saved.evaluated == checkpoint.update:  # the servers' first snapshot was evaluated before the checkpoint
                self.evaluated_snapshots = 1
                self.last_update = checkpoint.update

    def catch_up(self, snapshots: int, interrupted: Interrupted, *, wait: bool) -> list[Row]:
        """Evaluate the available snapshots, if that is wanted during training; return the new rows.

        Without `wait` this returns after `SLICE_S`, and an evaluation under way goes on. Once the run is interrupted
        nothing is waited for: it is saved first, and `finish` evaluates the rest.

        Raises:
            Lost: a server is gone.
        """
        new_rows: list[Row] = []
        deadline = time.monotonic() + SLICE_S
        while self.evaluator is not None and self.evaluated_snapshots < snapshots and not interrupted():
            self._deal_jobs([self.evaluator], snapshots)
            if not (self._poll_job(deadline) or wait):
                break
            try:
                rows = self._complete_job(interrupted)
            except Stopped:
                break
            except Lost as error:
                self._mode.ping_servers()
                self._replace_evaluator(self.evaluator, error)
                continue
            self._losses = 0
            new_rows += rows
            if stop := self.policy.check_evaluation(rows):
                self._mode.first_server.request_stop(stop)
        return new_rows

    def catch_up_on(self, worker: EvaluatorApi, snapshots: int, interrupted: Interrupted) -> list[Row]:
        """Let a worker evaluate the available snapshots while training pauses; `finish` gets those that it leaves.

        Raises:
            Lost: a server is gone.
        """
        new_rows: list[Row] = []
        try:
            while self.evaluated_snapshots < snapshots and not interrupted():
                self._deal_jobs([worker], snapshots)
                new_rows += self._complete_job(interrupted)
        except Lost, Stopped:
            self._mode.ping_servers()
        return new_rows

    def finish(self, workers: Sequence[EvaluatorApi], use_gpus: bool, has_finished: bool) -> Generator[News]:
        """Take the last snapshot, and evaluate all that are left, on several actors at once. Rows come in order.

        If training `has_finished` with a curve on a part of the validation set, the last is repeated on all of it.

        Raises:
            Lost: no actor can evaluate, not even a new one; or a server is gone.
        """
        snapshots = len(self._mode.close())
        actors = Evaluators(self._mode, self.evaluator, workers, self._renew_evaluator, use_gpus)
        yield from self._evaluate_remaining(actors, snapshots)
        if has_finished and has_partial_validation(self._mode.experiment):
            self.evaluated_snapshots -= 1
            yield from self._evaluate_remaining(actors, snapshots, is_last=True)

    def _evaluate_remaining(self, actors: Evaluators, snapshots: int, is_last: bool = False) -> Generator[News]:
        while self.evaluated_snapshots < snapshots:
            self._deal_jobs(actors.choose(snapshots - self.evaluated_snapshots), snapshots, is_last)
            job = self._jobs[self.evaluated_snapshots]
            try:
                rows = self._complete_job()
            except Lost as error:
                self._mode.ping_servers()
                actors.give_up(job.actor, error)
                self._drop_jobs()
                continue
            actors.note_evaluation(job.actor, time.monotonic() - job.began)
            self.policy.check_evaluation(rows)  # training is over, but a resumed run needs `held_since`
            yield News(evals=rows, replaces_evals=is_last)

    def _deal_jobs(self, actors: Sequence[EvaluatorApi], snapshots: int, is_last: bool = False) -> None:
        """Give each idle actor the next snapshot that nobody has."""
        busy = [job.actor for job in self._jobs.values()]
        idle = [actor for actor in actors if actor not in busy]
        undealt = range(self.evaluated_snapshots + len(self._jobs), snapshots)
        for actor, index in zip(idle, undealt, strict=False):
            rows = self._mode.request_evaluation(actor, index, self.evaluated_snapshots, is_last)
            self._jobs[index] = EvaluationJob(actor, rows, time.monotonic())

    def _drop_jobs(self) -> None:
        """Let the evaluations after a lost one end, and forget them: an actor has memory for one at a time."""
        for job in self._jobs.values():
            with suppress(Lost):
                self._wait_for_rows(job)
        self._jobs.clear()

    def _poll_job(self, deadline: float) -> bool:
        """Return whether the next evaluation ends by a deadline, or is so late that its actor is suspect."""
        job = self._jobs[self.evaluated_snapshots]
        now = time.monotonic()
        if now >= deadline:
            return False
        return wait_for_all([job.rows], deadline - now) or now - job.began > self._timeout_s

    def _complete_job(self, interrupted: Interrupted = lambda: False) -> list[Row]:
        """Return the rows of the next evaluation; raises Lost, or Stopped if the run is interrupted first."""
        rows = self._wait_for_rows(self._jobs.pop(self.evaluated_snapshots), interrupted)
        self.evaluated_snapshots += 1
        self.last_update = rows[-1]["update"]
        return rows

    def _wait_for_rows(self, job: EvaluationJob, interrupted: Interrupted = lambda: False) -> list[Row]:
        actors = [job.actor, *self._mode.servers]
        return wait_while_alive(job.rows, actors, self._timeout_s, interrupted, self.limit_s)

    def _replace_evaluator(self, lost: EvaluatorApi, error: Lost) -> None:
        """Make another evaluator; end training if more than `ATTEMPTS` were lost in a row."""
        lost.kill()
        self._losses += 1
        if self._losses <= ATTEMPTS:
            self.evaluator = self._create_evaluator()
            return
        self.evaluator = None
        self._mode.first_server.request_stop(Stop(Cause.FAILURE, f"the center cannot be evaluated: {error}"))

    def _renew_evaluator(self) -> EvaluatorApi:
        if self.evaluator is not None:
            self.evaluator.kill()
        self.evaluator = self._create_evaluator()
        return self.evaluator
