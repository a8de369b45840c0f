"""Training in this process in a given commit order and on a given clock: the loop behind `sim` and `replay`."""

from collections.abc import Generator, Iterable, Mapping
from typing import Any, Protocol

import numpy as np

from distopt.cluster import Update
from distopt.launchers.inprocess.events import PendingEvents, list_losses
from distopt.launchers.inprocess.foreseen import Foreseen
from distopt.launchers.inprocess.remainder import remainder
from distopt.records import Checkpoint, Event, Interrupted, News, Outcome, Training, Watch
from distopt.rules import Params
from distopt.runs.checkpoints import Due, pack
from distopt.training.evaluation.evaluator import Evaluator
from distopt.training.evaluation.replicas import merged
from distopt.training.evaluation.targets import Targets
from distopt.training.pipeline.statistics import kept
from distopt.training.plan.experiment import Experiment
from distopt.training.plan.flops import product_rate
from distopt.training.worker import devices
from distopt.training.worker.worker_programs import Replica

Rows = list[dict[str, Any]]
Taking = Generator[News, None, Rows]
NOTHING = News([], [])  # yielded by an engine that waits for work it shares with other runs
SIGNALLED = "stopped by a signal"


class Engine(Protocol):
    """Applies updates in a given order; it may hold some back to compute them together.

    Rows may come later than their update: `flush` returns the rest.
    """

    samples: int  # in the windows of the updates taken
    diverged: str | None  # why training ended early
    events: list[Event]  # since the last update taken

    def steady(self, coming: Foreseen) -> bool:
        """Return whether a flush now would change nothing that follows."""

    @property
    def version(self) -> int:
        """Return the number of updates taken."""

    @property
    def result(self) -> Params:
        """Return what is evaluated after the updates applied so far.

        It is the optimizer's `Result`, or else the center; without a server the parameters of all workers, stacked.
        """

    def take(self, update: Update, coming: Foreseen) -> Taking:
        """Take the next update, knowing some of those after it; return the rows of earlier ones that are ready."""

    def flush(self) -> Taking:
        """Apply the updates held back; return all rows that were not returned yet."""

    def finish(self) -> None:
        """Right after a flush, when training is over, apply what the rule still keeps."""

    def save(self) -> tuple[Any, dict[str, Any]]:
        """Return the state right after a flush, for `load`: a tree of arrays, and numbers for JSON."""

    def load(self, arrays: Mapping[str, np.ndarray], numbers: Mapping[str, Any]) -> None:
        """Restore what `save` returned; the arrays are given by their paths in the tree."""


def train(
    experiment: Experiment,
    order: Iterable[Update],
    engine: Engine,
    replica: Replica,
    watch: Watch,
    interrupted: Interrupted,
    *,
    finishes: bool = True,
) -> Training:
    """Train in the order and on the clock that `order` gives, from the experiment's checkpoint if it has one.

    At the end what the rule keeps is applied, unless training diverged, or `finishes` says that the order breaks off.
    Checkpoints change nothing that is computed: they are taken where the engine is flushed anyway, or where a flush
    changes nothing that follows.
    """
    watch.enter("compile")
    judge = Judge(experiment, Evaluator(experiment, replica.model_state), watch, replica.devices)
    now, taken, cadence = 0.0, 0, experiment.cadence()
    if start := experiment.start:
        now, taken, judge.evaluated = start.time_s, start.numbers["taken"], start.numbers["evaluated"]
        judge.targets.since = start.numbers.get("since")
        engine.load(start.arrays, start.numbers["engine"])
        cadence.resume(start.update, now, judge.evaluated)
        order = remainder(order, start, experiment.optimizer.synchrony)
    else:
        yield News([], judge(engine, now))
    due = Due(experiment.config["checkpoint"], engine.version)
    pending = PendingEvents(start.rows.get("commits", 0) if start else 0)
    watch.enter("train")
    coming = Foreseen(order, experiment.workers)
    for update in coming:
        if interrupted() and not due(engine.version, stopping=True):  # else it trains on until it can be saved
            judge.reason = SIGNALLED
            break
        losses = list_losses(update, engine.version)
        rows = yield from engine.take(update, coming)
        pending.add(update, losses + engine.events)
        now, taken = update.time_s, taken + 1
        judge.reason = judge.stall = update.stalled
        counts = update.ends or bool(update.commits)  # a worker that comes or goes ends no run
        evaluates = counts and (judge.ends(engine.version, now) or cadence.due(engine.version, now))
        # Asked once: time passes while news are written. Not after a dropped commit, whose time the cadence ignores.
        keeps = due(engine.version, interrupted()) and (evaluates or (bool(update.commits) and engine.steady(coming)))
        if evaluates or keeps:
            rows += yield from engine.flush()
        events = pending.release(rows, everything=keeps and not engine.diverged)
        evals = judge(engine, now) if evaluates and not engine.diverged else []
        if rows or evals or events:
            yield News(rows, evals, events=events)
        if judge.reason or engine.diverged:
            break
        if keeps:
            arrays, numbers = engine.save()
            numbers = {"engine": numbers, "taken": taken, "evaluated": judge.evaluated, "seconds": watch.spent()}
            numbers["since"] = judge.targets.since
            yield News([], [], checkpoint=Checkpoint(engine.version, now, pack(arrays), numbers))
            del arrays
            yield News([], [])  # nobody holds the checkpoint now, whose arrays the next update donates
            due.taken(engine.version)
    rows = yield from engine.flush()
    yield News(rows, [], events=pending.release(rows, everything=not engine.diverged))
    if finishes and not engine.diverged:
        engine.finish()
    return (yield from _conclude(experiment, engine, judge, watch, now))


def _conclude(experiment: Experiment, engine: Engine, judge: "Judge", watch: Watch, now: float) -> Training:
    """Hand over the result of a run that has ended, evaluate it, and return the outcome."""
    center = kept(merged(experiment.optimizer, engine.result))
    yield News([], [], center=center)
    if not engine.diverged:
        yield News([], judge(engine, now))
    status = "interrupted" if judge.reason == SIGNALLED else "stopped" if judge.reason else "done"
    status = "failed" if status == "stopped" and not engine.version else status  # the workers never came
    phase = watch.enter("evaluate")  # others may go on training
    details = {**devices.told(), "product_flops_per_s": product_rate(experiment.precision)}  # its matrices are no peak
    watch.enter(phase)
    details["stall"] = judge.stall
    return Outcome("diverged" if engine.diverged else status, engine.diverged or judge.reason, center, details)


class Judge:
    """Evaluates the engine's result off the clock, and says when a stop criterion is met."""

    def __init__(self, experiment: Experiment, evaluate: Evaluator, watch: Watch, placed: devices.Devices) -> None:
        self.reason: str | None = None
        self.stall: str | None = None  # why nobody can train any more, though steps are left
        self._stop, self.targets = experiment.config["stop"], Targets(experiment)
        self._evaluate, self._devices = evaluate, placed
        self._watch = watch
        self.evaluated = -1  # the last update with an evaluation

    def __call__(self, engine: Engine, time_s: float) -> list[dict[str, Any]]:
        """Return the rows of an evaluation of the current result; none if this version was evaluated already."""
        if self.evaluated == engine.version:
            return []
        phase = self._watch.enter("compile" if self.evaluated < 0 else "evaluate")  # the first one is hardly more
        result = self._devices.place_evaluated(engine.result)
        rows = self._evaluate(result, update=engine.version, time_s=time_s, samples=engine.samples)
        self.evaluated = engine.version
        self.reason = self.reason or self.targets.ends(rows)
        self._watch.enter(phase)
        return rows

    def ends(self, version: int, time_s: float) -> bool:
        """Return whether training ends: `stop.updates` or `stop.seconds` is reached, or an evaluation met a target."""
        if self._stop["updates"] is not None and version >= self._stop["updates"]:
            self.reason = f"stop.updates={self._stop['updates']} reached"
        elif self._stop["seconds"] is not None and time_s >= self._stop["seconds"]:
            self.reason = f"stop.seconds={self._stop['seconds']} reached"
        return self.reason is not None
