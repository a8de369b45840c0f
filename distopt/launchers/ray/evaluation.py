"""Evaluations of the center on Ray actors, seen from the driver: during training if wanted, the rest after it."""

import time
from collections.abc import Generator, Iterator, Sequence
from typing import Any

from distopt.launchers.ray.actors import Actors
from distopt.launchers.ray.control.mode import Mode
from distopt.launchers.ray.hosts.calls import Lost, Stopped
from distopt.records import Interrupted, News
from distopt.runs.stops import Cause, Stop
from distopt.training.evaluation.stopping import StopPolicy

SLICE_S = 0.5  # for which the driver waits for evaluations before it looks after the workers again
ATTEMPTS = 3  # evaluators that may be lost in a row


class Evaluation:
    """Lets actors evaluate the server's snapshots, one after the other.

    Args:
        ray: the module.
        actors: makes evaluators.
        mode: whose actors have the snapshots.
        policy: says which evaluation ends training.
        timeout: seconds in which servers hand out a snapshot.
    """

    def __init__(self, ray: Any, actors: Actors, mode: Mode, policy: StopPolicy, timeout: float) -> None:
        self.done = 0  # snapshots evaluated
        self.last = -1  # the update of the latest of them
        self.actor: Any = None  # that evaluates during training
        self._begun: tuple[Any, float, list[Any]] | None = None  # the answer to come, since when, and of which parts
        self._ray = ray
        self._actors = actors
        self._mode = mode
        self.policy = policy
        self._lost, self._timeout = 0, timeout  # evaluators lost in a row

    def follow(self, snapshots: int, interrupted: Interrupted, *, wait: bool) -> list[dict[str, Any]]:
        """Evaluate the available snapshots, if that is wanted during training; return the new rows.

        Without `wait` this returns after `SLICE_S`, and an evaluation under way goes on. Once the run is interrupted
        nothing is waited for: it is saved first, and `finish` evaluates the rest.

        Raises:
            Lost: the server is gone.
        """
        found: list[dict[str, Any]] = []
        until = time.monotonic() + SLICE_S
        while self.actor is not None and self.done < snapshots and not interrupted():
            if not (self._ready(until) or wait):
                break
            try:
                rows = self._next(self.actor, interrupted)
            except Stopped:
                break
            except Lost as error:
                self._mode.check()
                self._replace(error)
                continue
            self._lost = 0
            found += rows
            if stop := self.policy.check_evaluation(rows):
                self._mode.first("end", stop)
        return found

    def _ready(self, until: float) -> bool:
        """Begin the next evaluation; return whether it ends by a time, or is so late that its actor needs checking."""
        now = time.monotonic()
        if self._begun is None:
            parts = self._mode.snapshot(self.done)
            self._begun = self.actor.call.remote("evaluate", *parts), now, parts
        answer, since, _ = self._begun
        return now < until and (bool(self._ray.wait([answer], timeout=until - now)[0]) or now - since > self._timeout)

    def finish(self, workers: Sequence[Any]) -> Generator[News, None, None]:
        """Take the last snapshot, and evaluate all that are left on the first actor that can.

        Raises:
            Lost: no actor can, not even a new one; or the server is gone.
        """
        snapshots = self._mode.close()
        candidates = self._candidates(workers)
        actor = next(candidates)
        while self.done < snapshots:
            try:
                rows = self._next(actor)
                self.policy.check_evaluation(rows)  # training is over, but a resumed run needs `held_since`
                yield News(evals=rows)
            except Lost as error:
                if (other := next(candidates, None)) is None:
                    raise Lost(f"the center cannot be evaluated: {error}") from None
                actor = other

    def _next(self, actor: Any, interrupted: Interrupted = lambda: False) -> list[dict[str, Any]]:
        """Evaluate the next snapshot on an actor; raises Stopped if the run is interrupted first."""
        parts = self._begun[2] if self._begun else self._mode.snapshot(self.done)
        if self._ray.wait(parts, num_returns=len(parts), timeout=self._timeout)[1]:
            raise Lost(f"the server was silent for launcher.timeout={self._timeout:g} seconds")
        begun, self._begun = self._begun and self._begun[0], None
        rows = self._mode.ask(actor, "evaluate", *parts, until=interrupted, begun=begun)
        self.done, self.last = self.done + 1, rows[-1]["update"]
        return rows

    def _replace(self, error: Lost) -> None:
        """Make another evaluator; end training if more than `ATTEMPTS` were lost in a row."""
        self._ray.kill(self.actor)
        self._lost += 1
        if self._lost <= ATTEMPTS:
            self.actor = self._actors.evaluator()
            return
        self.actor = None
        self._mode.first("end", Stop(Cause.FAILURE, f"the center cannot be evaluated: {error}"))

    def _candidates(self, workers: Sequence[Any]) -> Iterator[Any]:
        """Yield the actors that may evaluate: the existing ones, then a new one."""
        yield from [actor for actor in (self.actor, *workers) if actor is not None]
        if self.actor is not None:
            self._ray.kill(self.actor)
        self.actor = self._actors.evaluator()
        yield self.actor
