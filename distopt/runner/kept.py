"""What is kept of one run: its folder, what `run.json` says, and the trackers that follow it."""

import math
import os
import shutil
from collections.abc import Mapping
from contextlib import ExitStack, suppress
from functools import partial
from pathlib import Path
from typing import TYPE_CHECKING, Any

import jax
import numpy as np
from rich.console import Console

from distopt import config as configuration
from distopt import plugins
from distopt.datasets import encoding
from distopt.datasets.absences import read_absences
from distopt.errors import LACK_OF_ROOM, listed, unwritten
from distopt.launchers import disk, forecast
from distopt.launchers.workload import pulls_apart
from distopt.migrations.settings import completed
from distopt.optimizers import read_own_title
from distopt.optimizers.robust import attackers
from distopt.records import ANSWERED, CLIENTS, FINISHED, SHOWN, Checkpoint, News, Outcome
from distopt.runner.client_table import client_table
from distopt.runner.contents import hash_built
from distopt.runner.extension import copy_beginning, count_margin, find_last_stable_clock
from distopt.runner.resume import Cut
from distopt.runner.trackers import Tracking
from distopt.runs import checkpoints, code, environment, trust
from distopt.runs.checkpoint_plan import plan_checkpoints
from distopt.runs.provenance import code_of, list_distributions, peak_memory, provenance
from distopt.runs.recorder import Recorder, list_nonfinite, make_folder
from distopt.system.extras import optional
from distopt.system.files import hub
from distopt.system.files.atomic import replacing, write_atomically
from distopt.system.files.lock import Lock
from distopt.system.files.rescue import make_refuge, retry_write
from distopt.system.files.untrusted import BROKEN, read_mapping
from distopt.tasks.module_call import UNRESOLVED
from distopt.training.checks.schedule_fit import ScheduleWatch
from distopt.training.evaluation.constant_loss import compute_constant_loss
from distopt.training.evaluation.optimum import known
from distopt.training.evaluation.saving import with_state
from distopt.training.plan import per_client, weights
from distopt.training.plan.experiment import Experiment
from distopt.training.plan.flops import step_flops
from distopt.training.plan.shapes import count_gradients
from distopt.training.plan.step_time import step_seconds
from distopt.training.plan.weights import list_infinite
from distopt.training.worker.worker_programs import draw_initial_values
from distopt.trees import unnamed

if TYPE_CHECKING:
    from distopt.runs.results import Run


class ActiveRun:
    """The runner's one object for a run: its experiment, its warnings, its folder, its trackers and its outcome."""

    def __init__(
        self, experiment: Experiment, clock: str, together: int, console: Console, cut: Cut | None, said: set[str]
    ) -> None:
        self.experiment = experiment
        self._console, self._said = console, said
        self._cut = cut
        self.outcome: Outcome | None = None  # once the launcher has reported it
        self.result: Run | None = None  # once its folder is complete
        self._new_folder: Path | None = None
        self._has_unwritten_rows = False  # whether a table has ever failed to grow
        self._move: str | None = None  # why and where the run has moved, if its folder became unusable
        self._skips_checkpoints = False  # whether the last one could not be written
        self._asks_for_checkpoints = experiment.spec.limits.checkpoints.is_asked
        self._margin, self._nears_end = count_margin(experiment.budget), not self._asks_for_checkpoints
        self._last_stable_clock = math.inf if self._nears_end else find_last_stable_clock(experiment)
        self._schedule = ScheduleWatch(experiment)
        self._info = self._conceal(_info(experiment, clock)) | (cut.info if cut else {})
        with optional("no count of a local step's operations", self.warn):
            self._info["step_flops"] = count_gradients(experiment) * step_flops(experiment)
        with optional("no loss of a constant prediction", self.warn):
            self._info["constant_loss"] = compute_constant_loss(experiment)
        if together > 1:
            self._info["trained_together"] = together

    @property
    def resumed_samples(self) -> int:
        """The samples that were trained on before the checkpoint from which the run resumes."""
        return self._cut.samples if self._cut else 0

    def warn(self, warning: str) -> None:
        """Keep a warning for `run.json` and show it, unless an earlier run has."""
        warning = self._conceal(warning)
        self._info["warnings"].append(warning)
        if warning not in self._said:
            self._said.add(warning)
            self._print(f"warning: {warning}", "yellow")

    def _conceal(self, value: Any) -> Any:
        return environment.conceal_messages(value, self.experiment.config)

    def _print(self, line: str, style: str | None = None) -> None:
        with suppress(OSError):  # the output may be a file on a full disk
            self._console.print(line, style=style, markup=False, soft_wrap=True, highlight=False)

    def open(self, locks: ExitStack) -> None:
        """Make the folder, or open the one of the run to resume; it stays locked until `locks` closes at most."""
        config, cut = self.experiment.config, self._cut
        if cut and not cut.is_extended:
            folder, lock = cut.folder, cut.lock
            self._asks_for_checkpoints |= _has_asked_for_checkpoints(folder)
        else:
            config = {**config, "resume": None}
            self._new_folder = folder = make_folder(config, self._info)
            lock = Lock(folder)
        locks.callback(lock.release)
        if cut and cut.is_extended:
            if cut.start:
                copy_beginning(cut.folder, folder, cut.start, self._info)
            cut.lock.release()
        self._tracking = Tracking(config, self._info, folder, self.experiment.evaluation.every, self.warn)
        for problem in cut.problems if cut else ():
            self.warn(problem)
        self._keep_inputs(folder)
        model_bytes, infinite = disk.count_model_bytes(self.experiment), list_infinite(self.experiment.problem.model)
        self._recorder = Recorder(folder, self._info, lock, cut and cut.start, model_bytes, infinite)
        if cut and (cut.start or not cut.is_extended):
            self._undo(cut.reason, **cut.change)

    def discard_new_folder(self) -> None:
        """Remove the folder that `open` has made, since the run does not start."""
        if self._new_folder and os.path.exists(self._new_folder):
            with suppress(OSError):
                retry_write(partial(shutil.rmtree, self._new_folder))

    def _keep_inputs(self, folder: Path) -> None:
        """Store the preprocessing and the user's code."""
        if (data := self.experiment.problem.dataset) and data.encoding.storable:
            with replacing(folder / encoding.FILE) as file:
                np.savez(file, allow_pickle=False, **data.encoding.arrays)
        if bundles := plugins.bundles(self.experiment.config):
            trust.keep_code(folder, self.experiment.config, bundles)
        for name, each in bundles.items():
            if why := code.refusal(each):
                way = "only this process can resume or replay the run, unless you move the code into a file"
                self.warn(f"{plugins.short(name)}: the run's folder gets no copy of it ({why}); {way}")

    def _undo(self, reason: str | None, **notes: Any) -> None:
        lost = retry_write(partial(self._recorder.undo, self._conceal(reason), **notes))
        self._tracking.undo(lost["update"])
        words = "resumes after update {update}; {lost_updates} later updates ({lost_commits} commits) are undone"
        self._print(f"{f'{reason}: ' if reason else ''}{words.format(**lost)}")

    def write(self, news: News) -> None:
        """Record news. Rows that cannot be written stay in memory, and training goes on."""
        for warning in news.warnings:
            self.warn(warning)
        self._schedule.read_commits(news.commits)
        self._note_progress(news)
        try:
            self._recorder.write(news)
        except OSError as error:
            if not self._has_unwritten_rows:
                self.warn(f"{error.filename}: {error.strerror}; training goes on, and the write is retried")
            self._has_unwritten_rows = True
        if news.checkpoint:
            self._write_checkpoint(news.checkpoint)
        if news.undone:
            try:
                self._undo(news.undone)
            except OSError as error:
                self._move_folder(error)
                self._undo(news.undone)
        self._tracking.log(news)
        self.outcome = news.outcome or self.outcome

    def _write_checkpoint(self, checkpoint: Checkpoint) -> None:
        """Write a checkpoint, or warn of the first one in a row that fails."""
        try:
            self._recorder.write_checkpoint(
                checkpoint, is_spared=not self._nears_end, leaves_room=not self._asks_for_checkpoints
            )
        except OSError as error:
            if not self._skips_checkpoints:
                self.warn(checkpoints.describe_failure(unwritten(error)))
            self._skips_checkpoints = True
        else:
            self._skips_checkpoints = False

    def _note_progress(self, news: News) -> None:
        """Note a worker's last window or decay: a longer run can continue from the last checkpoint before these."""
        budget, window = self.experiment.budget.own_limits.steps, self.experiment.budget.window
        uncut_updates = self.experiment.budget.uncut_steps / (len(budget) * window)
        self._nears_end = self._nears_end or any(
            row["sequence"] * window + self._margin > budget[row["worker"]]
            or row["update"] > uncut_updates
            or (row.get("clock") or 0) > self._last_stable_clock
            for row in news.commits
        )

    def finish(self, outcome: Outcome, seconds: Mapping[str, float]) -> "Run":
        """Close everything and return the results."""
        for warning in self._schedule.list_warnings() if outcome.status in FINISHED else ():
            self.warn(warning)
        details = {**outcome.details, "peak_memory_bytes": peak_memory()}
        rules = self.experiment.method.optimizer
        center, whole = outcome.center, False
        with optional("model.npz lacks the model state, which `distopt.load` recomputes from the data", self.warn):
            center, whole = center and with_state(self.experiment, center), True
        if spoilt := list_nonfinite(center or {}, list_infinite(self.experiment.problem.model)):
            self.warn(f"model.npz is not saved: the final {rules.evaluated_words} is not finite in {listed(spoilt, 3)}")
        told = outcome._replace(
            reason=self._conceal(outcome.reason), center=center, details=details | {"saves_state": whole}
        )
        finished = self._record_end(told, seconds)
        self._remove_automatic_checkpoints(finished.status)
        recorded = len(self._info["warnings"])
        with optional(f"no {SHOWN}", self.warn):
            self._show(told)
        if center and whole and per_client.wanted(self.experiment.spec, rules):
            with optional(f"no {CLIENTS}", self.warn):
                write_atomically(finished.folder / CLIENTS, client_table(self.experiment, center))
        self._tracking.finish(finished.status, finished.summary)
        self._recorder.add_warnings(finished, self._info["warnings"][recorded:])
        self.result = finished
        return finished

    def _remove_automatic_checkpoints(self, status: str) -> None:
        """Remove the checkpoints that nobody has asked for, if the run has reached an end of its own."""
        if status in ANSWERED and not self._asks_for_checkpoints:
            shutil.rmtree(self._recorder.folder / checkpoints.FOLDER, ignore_errors=True)

    def _record_end(self, outcome: Outcome, seconds: Mapping[str, float]) -> "Run":
        """Complete the folder, or another one if it stays unusable. The run has then failed, and says where it is."""
        rules = self.experiment.method.optimizer
        finish = partial(
            self._recorder.finish,
            pulls=pulls_apart(self.experiment),
            fetch=rules.synchrony.fetch,
            evaluated=rules.evaluated_words,
        )

        def finish_in_place() -> "Run":
            try:
                return finish(outcome, seconds, may_lose=False)
            except OSError as error:
                if error.errno in LACK_OF_ROOM:
                    self._remove_automatic_checkpoints(outcome.status)
                raise

        if not self._move:
            try:
                return retry_write(finish_in_place)
            except OSError as error:
                self._move_folder(error)
        if self._move:
            outcome = outcome._replace(status="failed", reason="; ".join(filter(None, [outcome.reason, self._move])))
        return finish(outcome, seconds)

    def _move_folder(self, error: OSError) -> None:
        """Continue in a temporary folder, if one has room for the model."""
        with optional("no other folder takes the run", self.warn):
            place = make_refuge(disk.count_model_bytes(self.experiment))
            settings = {"resume": None, "output": str(place), "name": self._recorder.folder.name}
            folder = make_folder({**self.experiment.config, **settings}, self._info)
            self._keep_inputs(folder)
            self._move = f"{error.filename}: {error.strerror}; the run and its model are saved in {folder}"
            self._recorder.move(folder, self._move)

    def _show(self, outcome: Outcome) -> None:
        """Write what the task shows of the final parameters, beside the other results."""
        experiment = self.experiment
        task, result = experiment.problem.model, experiment.method.optimizer.result
        if task.show is None or outcome.center is None or (result and result.members):
            return
        params, state = task.initial
        if jax.tree.leaves(state):  # else shapes suffice; drawing a large model takes several copies of it
            state = draw_initial_values(experiment)[1]
            if not experiment.spec.recipe.has_local_statistics:  # which have an axis of workers
                _, state = weights.applied(outcome.center, params, state)
        text = task.show(unnamed(outcome.center, params), state, jax.random.key(experiment.seed))
        if text is not None:
            write_atomically(self._recorder.folder / SHOWN, text.encode())


def _has_asked_for_checkpoints(folder: Path) -> bool:
    """Return whether a stored run began with checkpoints of the user's, which a command without these must keep."""
    try:
        return plan_checkpoints(completed(read_mapping(folder / "config.yaml"))).is_asked
    except BROKEN:
        return True


def _info(experiment: Experiment, clock: str) -> dict[str, Any]:
    """Return what `run.json` holds from the start."""
    data, model = experiment.problem.dataset, experiment.problem.model
    clipping = experiment.method.optimizer.clipping
    # A pretrained model is converted in another process, so this one has not imported them.
    frameworks = (
        hub.PACKAGES if experiment.config["model"]["name"] == "hf" else ["torch"] if model.backend.execution else []
    )
    return {
        "fingerprint": configuration.fingerprint(experiment.config),
        "workload": configuration.workload(experiment.config),
        "contents": hash_built(experiment.config, data),
        environment.HASHES: environment.hash_values(experiment.config),
        "teacher": _teacher(experiment),
        "code": code_of(experiment.config),
        "seed": experiment.seed,
        "clock": clock,
        "launcher": experiment.config["launcher"]["name"],
        "mode": experiment.mode,
        "workers": experiment.workers,
        "clients": experiment.budget.clients,
        "attackers": [*attackers(experiment.config["attack"], experiment.budget.clients)],
        "title": read_own_title(experiment.config["optimizer"]["name"]),
        "parameters": experiment.problem.parameters,
        "converted": model.backend.execution is not None,
        "execution": model.backend.execution,
        "state_dict": model.backend.outline_weights(experiment.config["model"]),
        "evaluated": experiment.method.optimizer.evaluated_words,
        "peering": experiment.method.peering.told if experiment.method.peering else None,
        "pulls": experiment.method.optimizer.worker.pull,
        "step_flops": None,
        "step_s": step_seconds(experiment) if experiment.spec.execution.is_simulated else None,
        "train_samples": data.size if data else None,
        "classes": data.classes if data else None,
        "kind": data.kind if data else None,
        "shape": list(data.shape) if data else None,
        "data": list(data.told) if data else [],
        "adapter": dict(experiment.problem.model.notes),
        "call": (model.call or UNRESOLVED)._asdict(),
        "detected": dict(data.detected) if data else {},
        "metrics": [metric._asdict() for metric in experiment.evaluation.metrics],
        "optimum": known(experiment).optimum.value if experiment.problem.model.optimum else None,
        "constant_loss": None,
        "shard_sizes": [len(shard) for shard in experiment.problem.shards] if data else None,
        "local_steps": int(experiment.budget.steps.sum()) if experiment.budget.limited else None,
        "worker_steps": experiment.budget.steps.tolist() if _can_finish_early(experiment) else None,
        **forecast.describe_fit(experiment.clock),
        "after_loss": experiment.method.optimizer.after_loss,
        "clipping": clipping and clipping._replace(limit=float(clipping.limit))._asdict(),
        **_describe_trace(experiment.config),
        "warnings": [],
        **provenance(list_distributions(experiment.config, frameworks)),
    }


def _can_finish_early(experiment: Experiment) -> bool:
    """Return whether some workers may use up their own local steps while others train on."""
    budget = experiment.budget
    return budget.limited and budget.workers > 1 and experiment.config["budget"] == "per_worker"


def _describe_trace(config: Mapping[str, Any]) -> dict[str, Any]:
    """Return when a simulation's trace of absences has its first and its last event."""
    path = config["cluster"]["failures"].get("trace")
    if not path or config["launcher"]["name"] != "sim":
        return {}
    absences = read_absences(path)
    span = absences.find_span()
    return {"trace_rounds" if absences.in_rounds else "trace_s": list(span)} if span else {}


def _teacher(experiment: Experiment) -> dict[str, Any] | None:
    """Return what tells in `run.json` who teaches: optimizer, seed, and a hash of all settings but the seed."""
    if not (experiment.problem.dataset and experiment.problem.dataset.teacher):
        return None
    config = experiment.problem.dataset.teacher.config
    name, settings = config["optimizer"]["name"], configuration.fingerprint({**config, "seed": None})
    return {"optimizer": name, "seed": config["seed"], "settings": settings}
