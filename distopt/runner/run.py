"""One run from its configuration to its folder: the only place where launchers, recorder and display meet."""

from collections.abc import Mapping, Sequence
from contextlib import ExitStack, suppress
from typing import TYPE_CHECKING, Any

import jax
from omegaconf import DictConfig
from rich.console import Console

from distopt import config as configuration
from distopt import plugins
from distopt.errors import ConfigError, DistoptError, listed, out_of_memory, unwritten
from distopt.launchers.failures import is_own_failure
from distopt.launchers.interface import is_virtual, load_launcher
from distopt.launchers.saved_state import LoopState
from distopt.optimizers.robust import attackers
from distopt.records import News, Watch
from distopt.runner.display import Display, RunProgress
from distopt.runner.kept import ActiveRun
from distopt.runner.late_changes import make_room
from distopt.runner.preparation import BuiltRun, build_runs, check, take_devices, validate_run
from distopt.runner.resume import earlier_attempt, kept_code
from distopt.runner.shares import TimeShares
from distopt.runner.title import describe_runs
from distopt.runs.stops import ABORTED, Cause, Stop
from distopt.system import garbage, gpus, model_errors
from distopt.system.signals import CallersInterrupt, Interrupt
from distopt.training.checks import probes
from distopt.training.evaluation.evaluation_budget import describe_bounds
from distopt.training.pipeline import debugging
from distopt.training.plan.experiment import Experiment
from distopt.training.plan.layout import describe_muon
from distopt.training.spec.resolve import resolve_devices
from distopt.training.worker import devices

if TYPE_CHECKING:
    from distopt.runs.results import Run


def run(
    config: DictConfig | Mapping[str, Any],
    console: Console | None = None,
    watch: Watch | None = None,
    *,
    signals: bool = False,
) -> "Run":
    """Run one experiment and return its results.

    Args:
        config: as composed by Hydra (`distopt.config.compose`), or the same as plain containers.
        console: where progress is shown; None: nowhere.
        watch: started with the command; None: starts now.
        signals: take the `STOP_SIGNALS` as requests to stop, which end the run as `interrupted`. Without it
            they are the caller's, and Ctrl-C raises KeyboardInterrupt once the run has stopped in order.

    Raises:
        ConfigError: anything wrong with the configuration, before anything starts.
        DistoptError: a failure that left no folder, or whose folder says what happened.
    """
    composed = config if isinstance(config, DictConfig) else configuration.from_plain(config)
    if composed.get("seeds") is not None:
        raise ConfigError(f"seeds={composed.seeds} are several runs: use `distopt run`, or `distopt.sweep` in Python")
    console = console or Console(quiet=True)
    with gpus.withheld(), plugins.frozen(kept_code(composed, console)):
        validated = configuration.validate(composed)
        take_devices(validated)  # before the search for an earlier attempt, which may compute
        if folder := earlier_attempt(validated, console):
            composed = configuration.continuing(composed, folder)
        interrupt = Interrupt(listens=True) if signals else CallersInterrupt()
        (result,) = run_together([composed], console, watch, interrupt=interrupt)
    if interrupt.requested and not signals:
        raise KeyboardInterrupt
    return result


@plugins.frozen()
def run_together(
    configs: Sequence[DictConfig | dict[str, Any]],
    console: Console | None = None,
    watch: Watch | None = None,
    *,
    interrupt: Interrupt | None = None,
    said: set[str] | None = None,
) -> list["Run"]:
    """Run experiments that differ only in seed and hyperparameters; several must be simulated. See `run`.

    Each leaves the same folder as if it had run alone; complete as soon as it ends, with its share of the seconds.
    What earlier runs have `said` in a sweep, of their data or as a warning, is not shown again. Plain containers
    must be what `validate` has returned.
    """
    watch = watch or Watch()
    console = console or Console(quiet=True)
    interrupt = interrupt or Interrupt(listens=False)
    shows_title = said is None  # a sweep has its own line for each run
    said = set() if said is None else said

    validated = [validate_run(config) for config in configs]
    take_devices(validated[0])
    device_request = resolve_devices(validated[0])
    with (
        devices.use_matmul_precision(device_request),
        devices.use_default_device(device_request),
        ExitStack() as resources,
    ):
        built = build_runs(validated, resources, console)
        runs = _check_runs(built, console, said)
        with interrupt:
            _open_folders(runs, watch, resources)
            shares = TimeShares(watch, len(runs))
            with _make_display(runs, console, shows_title=shows_title) as display:
                early_stop = _train_runs(runs, watch, shares, display, interrupt)
            results = _save_runs(runs, early_stop, watch, shares)
    garbage.look_if_grown(lambda: sum(array.nbytes for array in jax.live_arrays()))
    if early_stop and early_stop.cause is Cause.ABORT and not interrupt.listens:
        raise KeyboardInterrupt
    for index, active in enumerate(runs):
        if again := make_room(active.experiment.config, results[index].folder, results[index].info.get("reason")):
            (results[index],) = run_together([again], console, Watch(), interrupt=interrupt, said=said)
    return results


def _check_runs(built: Sequence[BuiltRun], console: Console, said: set[str]) -> list[ActiveRun]:
    """Check runs, and show what was inferred and what is doubtful; raises DistoptError if they cannot run."""
    first = built[0].experiment
    with debugging.muted(first.spec.recipe):
        warnings_by_run = check([experiment for experiment, _ in built])
    device_warnings = first.problem.model.backend.place(first.config) if is_virtual(first.config) else []
    _show_inferences(first, console, said)
    clock = load_launcher(first.config).CLOCK
    runs = []
    for (experiment, resumed), warnings in zip(built, warnings_by_run, strict=True):
        active = ActiveRun(experiment, clock, len(built), console, resumed, said)
        for warning in warnings + device_warnings:
            active.warn(warning)
        runs.append(active)
    return runs


def _show_inferences(experiment: Experiment, console: Console, said: set[str]) -> None:
    """Print how the user's data and model were understood, unless an earlier run has."""
    for line in list_inferences(experiment):
        if line not in said:
            console.print(line, markup=False, soft_wrap=True, highlight=False)
            said.add(line)


def list_inferences(experiment: Experiment) -> list[str]:
    """Return lines that say how the user's data and model were understood."""
    dataset = experiment.problem.dataset
    lines = list(dataset.told) if dataset else []
    lines += probes.told(experiment)
    lines += describe_muon(experiment)
    lines += describe_bounds(experiment)
    lines += _describe_workers(experiment)
    return lines


def _describe_workers(experiment: Experiment) -> list[str]:
    """Return a line if only some of the workers train, and one if some attack."""
    recipe, clients = experiment.spec.recipe, experiment.budget.clients
    lines = []
    if clients < recipe.clients.total:
        lines.append(f"{recipe.optimizer.label} uses {experiment.workers} of the {recipe.clients.total} workers")
    if attacking := attackers(recipe.attack, clients):
        lines.append(
            f"{recipe.attack.label}: {len(attacking)} of {clients} workers attack ({listed(map(str, attacking), 10)})"
        )
    return lines


def _open_folders(runs: Sequence[ActiveRun], watch: Watch, resources: ExitStack) -> None:
    try:
        for active in runs:
            active.open(resources)
    except DistoptError, OSError:
        for active in runs:
            active.discard_new_folder()
        raise
    for active in runs:
        if checkpoint := active.experiment.start:
            watch.add(LoopState.read(checkpoint).seconds)


def _make_display(runs: Sequence[ActiveRun], console: Console, *, shows_title: bool) -> Display:
    experiment = runs[0].experiment
    data, limit_s = experiment.problem.dataset, experiment.spec.limits.stop.seconds
    return Display(
        console,
        describe_runs([active.experiment for active in runs]) if shows_title else None,
        [
            RunProgress(active.experiment.budget.expected_updates, active.resumed_samples, limit_s=limit_s)
            for active in runs
        ],
        experiment.problem.train_samples,
        experiment.problem.model.metrics,
        live=not debugging.is_eager(experiment.spec.recipe),  # it would overwrite the debugger's prompt
        sample_tokens=data.shape[0] if data and data.kind == "tokens" else None,
    )


def _train_runs(
    runs: Sequence[ActiveRun], watch: Watch, shares: TimeShares, display: Display, interrupt: Interrupt
) -> Stop | None:
    """Let the launcher train while its news are recorded and shown; return the stop if an exception cuts it short."""
    garbage.look_as_usual()
    experiments = [active.experiment for active in runs]
    training = load_launcher(experiments[0].config).launch(experiments, watch, interrupt)
    try:
        for news in training:
            shares.note_begun(news.run)
            runs[news.run].write(_share_checkpoint_seconds(news, shares) if runs[1:] else news)
            with suppress(OSError):  # the output may be a file on a full disk
                display.update(news)
            if news.outcome and _is_worth_finishing_now(runs):
                phase = watch.enter("evaluate")
                runs[news.run].finish(news.outcome, shares.take_share(news.run))
                watch.enter(phase)
    except DistoptError as error:
        is_own = is_virtual(experiments[0].config) and is_own_failure(error)  # Ray refuses for what its nodes lack
        return Stop(Cause.FAILURE, str(error), is_own=is_own)
    except OSError as error:  # of the run's folder, or of folders that libraries use
        return Stop(Cause.FAILURE, unwritten(error))
    except (MemoryError, RuntimeError, ValueError) as error:
        reason = model_errors.describe_error(error) or out_of_memory(error)
        if reason is None:
            raise
        return ABORTED if model_errors.is_interrupt(error) else Stop(Cause.FAILURE, reason)
    except KeyboardInterrupt:
        return ABORTED
    finally:
        training.close()
    return None


def _share_checkpoint_seconds(news: News, shares: TimeShares) -> News:
    """Return news whose checkpoint has the seconds of its own run, and not those of all that train with it."""
    if news.checkpoint is None:
        return news
    state = LoopState.read(news.checkpoint)._replace(seconds=shares.measure_share(news.run))
    return news._replace(checkpoint=state.add_to(news.checkpoint))


def _is_worth_finishing_now(runs: Sequence[ActiveRun]) -> bool:
    """Return whether the launcher has more to do after an outcome. A simulation that has not first frees its memory."""
    return not is_virtual(runs[0].experiment.config) or any(active.outcome is None for active in runs)


def _save_runs(runs: Sequence[ActiveRun], early_stop: Stop | None, watch: Watch, shares: TimeShares) -> list["Run"]:
    """Complete the remaining folders. A run that the launcher did not finish gets the `early_stop` as its outcome."""
    watch.enter("evaluate")
    unfinished = early_stop or Stop(Cause.FAILURE, "the launcher ended without an outcome")
    seconds = {index: shares.take_share(index) for index, active in enumerate(runs) if active.result is None}
    return [
        active.result or active.finish(active.outcome or unfinished.make_outcome(), seconds[index])
        for index, active in enumerate(runs)
    ]
