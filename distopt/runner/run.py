"""One run from its configuration to its folder: the only place where launchers, recorder and display meet."""

from collections.abc import Mapping, Sequence
from contextlib import ExitStack
from typing import TYPE_CHECKING, Any

import jax
from omegaconf import DictConfig
from rich.console import Console

from distopt import config as configuration
from distopt import plugins
from distopt.config.recorded import adopt_stored_run
from distopt.errors import ConfigError, DistoptError, out_of_memory, unwritten
from distopt.launchers import launcher as launcher_of
from distopt.records import Outcome, Watch
from distopt.runner.display import Display
from distopt.runner.kept import Records
from distopt.runner.resume import Cut, earlier_attempt, extend, kept_code, pick_up, require_same_inputs
from distopt.runs.checkpoints import wanted
from distopt.system import garbage, gpus, model_errors
from distopt.system.signals import Interrupt
from distopt.training import building
from distopt.training.checks import contract, probes
from distopt.training.checks.runnable import require_runnable
from distopt.training.checks.warnings import warnings_of
from distopt.training.pipeline import debugging
from distopt.training.plan import module_device
from distopt.training.plan.experiment import Experiment
from distopt.training.plan.layout import describe_muon
from distopt.training.plan.loaded_weights import refresh_model
from distopt.training.worker import devices

if TYPE_CHECKING:
    from distopt.runs.results import Run


ABORTED = "aborted"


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
            they are the caller's; a KeyboardInterrupt is raised again once the run has kept what there is.

    Raises:
        ConfigError: anything wrong with the configuration, before anything starts.
        DistoptError: a failure that left no folder, or whose folder says what happened.
    """
    composed = config if isinstance(config, DictConfig) else configuration.from_plain(config)
    if composed.get("seeds") is not None:
        raise ConfigError(f"seeds={composed.seeds} are several runs: use `distopt run`, or `distopt.sweep` in Python")
    with gpus.withheld(), plugins.frozen(kept_code(composed, console or Console(quiet=True))):
        plain = configuration.validate(composed)
        _take_devices(plain)  # before the search for an earlier attempt, which may compute
        if folder := earlier_attempt(plain, console or Console(quiet=True)):
            composed = configuration.continuing(composed, folder)
        (finished,) = run_together([composed], console, watch, interrupt=Interrupt(listens=signals))
    return finished


@plugins.frozen()
def run_together(
    configs: Sequence[DictConfig | dict[str, Any]],
    console: Console | None = None,
    watch: Watch | None = None,
    *,
    interrupt: Interrupt | None = None,
    said: set[str] | None = None,
) -> list["Run"]:
    """Run experiments that differ only in seed and numbers; several need a launcher with `TOGETHER`. See `run`.

    Each leaves the same folder as if it had run alone; the seconds in `run.json` are its share of the whole. What
    earlier runs have `said` in a sweep, of their data or as a warning, is not shown again. Plain containers must be
    what `validate` has returned.
    """
    watch = watch or Watch()
    console = console or Console(quiet=True)
    plain = [adopt_stored_run(configuration.located(checked(config))) for config in configs]
    _take_devices(plain[0])
    interrupt = interrupt or Interrupt(listens=False)
    with devices.multiplying(plain[0]), devices.defaulting(plain[0]), ExitStack() as locks:
        cuts = [pick_up(each, locks) if each["resume"] else None for each in plain]
        built, records = _prepare(plain, cuts, console, set() if said is None else said, locks)
        if (converted := built[0].model.converted) and devices.is_sharded(plain[0]):
            locks.callback(converted.move_frozen, None)  # the next run may have other devices
        with interrupt:
            for record in records:
                record.open(locks)
            for start in [each.start for each in built if each.start]:
                watch.add(start.numbers["seconds"])
            outcomes = _drive(built, launcher_of(plain[0]), records, watch, console, interrupt, said is None)
            watch.enter("evaluate")
            seconds = {phase: value / len(built) for phase, value in watch.seconds.items()}
            finished = [record.finish(outcome, seconds) for record, outcome in zip(records, outcomes, strict=True)]
    garbage.look_if_grown(lambda: sum(each.nbytes for each in jax.live_arrays()))
    if not interrupt.listens and any(outcome.reason == ABORTED for outcome in outcomes):
        raise KeyboardInterrupt
    return finished


def _take_devices(config: Mapping[str, Any]) -> None:
    """Get the GPUs if a run trains in this process, and as many parts of the CPU as it has devices."""
    if is_virtual(config):
        gpus.take()
    devices.ask(config)


def checked(config: Mapping[Any, Any]) -> Mapping[str, Any]:
    """Validate a composed configuration; plain containers are checked already. Raises ConfigError."""
    return configuration.validate(config) if isinstance(config, DictConfig) else config


def _prepare(
    plain: Sequence[Mapping[str, Any]], cuts: Sequence[Cut | None], console: Console, said: set[str], held: ExitStack
) -> tuple[list[Experiment], list[Records]]:
    """Build and check experiments, and show their warnings; nothing is written yet. Devices are `held` for them."""
    first = building.build(plain[0])
    if first.model.eager:
        held.enter_context(gpus.keep_jax_on_cpu())
        held.callback(module_device.release)
    if refresh_model(first.config, first.dataset):
        first = building.build(plain[0], first.dataset)
    require_same_inputs(first)
    shared = first.weights if plain[0]["init_from"] and not first.model.converted else None  # else the seed draws them
    built = [first, *(building.build(each, first.dataset, shared) for each in plain[1:])]
    cuts = [extend(cut, each) if cut and cut.is_extended else cut for each, cut in zip(built, cuts, strict=True)]
    built = [each._replace(start=cut and cut.start) for each, cut in zip(built, cuts, strict=True)]
    with debugging.muted(plain[0]):
        launcher, found = launcher_of(plain[0]), check(built)
    of_device = module_device.place(first.config, first.model) if is_virtual(first.config) else []
    records = [
        Records(experiment, launcher.CLOCK, len(built), console, cut, said)
        for experiment, cut in zip(built, cuts, strict=True)
    ]
    for line in (*(first.dataset.told if first.dataset else ()), *probes.told(first), *describe_muon(first)):
        if line not in said:
            console.print(line, markup=False, soft_wrap=True, highlight=False)
            said.add(line)
    for record, warnings in zip(records, found, strict=True):
        for warning in (*warnings, *of_device):
            record.warn(warning)
    return built, records


def check(built: Sequence[Experiment]) -> list[list[str]]:
    """Return the warnings about each of several experiments that differ only in seed and numbers.

    Raises:
        DistoptError: they cannot run.
    """
    noted = contract.check(built[0])
    require_runnable(built[0])
    launcher = launcher_of(built[0].config)
    config, task = built[0].config, built[0].model
    if not is_virtual(config):
        module_device.check_for_workers(config, task)
    found = [warnings_of(experiment) + launcher.check(experiment) for experiment in built]
    with task.choose_backend():
        doubts = probes.warnings(built[0])  # last, as it computes
    return [doubts + noted + each + module_device.warn_of_idle_gpu(config, task) for each in found]


def is_virtual(config: Mapping[str, Any]) -> bool:
    """Return whether runs of a configuration train in this process, on a virtual clock."""
    return bool(launcher_of(config).CLOCK == "virtual")


def trains_together(config: Mapping[str, Any]) -> bool:
    """Return whether the launcher of a configuration can train several runs at once: not with checkpoints."""
    return launcher_of(config).TOGETHER and not wanted(config)


def is_small(config: Mapping[str, Any]) -> bool:
    """Return whether a run is so small that it leaves cores idle, so that others can train beside it."""
    alone = {**checked(config), "checkpoint": {"every": None, "seconds": None}}  # else there is room for one
    return launcher_of(config).TOGETHER and jax.default_backend() == "cpu" and room(alone) > 1


def is_short(config: Mapping[str, Any]) -> bool:
    """Return whether a small run, see `is_small`, takes less time to train than to compile."""
    return bool(launcher_of(config).are_short([building.build(configuration.located(checked(config)))]))


def room(config: Mapping[str, Any]) -> int:
    """Return how many runs like this one can train together; 1 if it cannot be made."""
    try:
        return int(launcher_of(config).room(building.build(configuration.located(checked(config)))))
    except DistoptError:
        return 1


def _drive(
    built: Sequence[Experiment],
    launcher: Any,
    records: Sequence[Records],
    watch: Watch,
    console: Console,
    interrupted: Interrupt,
    titled: bool,
) -> list[Outcome]:
    """Let the launcher train while its news are recorded and shown; every end becomes an outcome."""
    garbage.look_as_usual()
    updates, outcomes = built[0].expected_updates, dict[int, Outcome]()
    with Display(
        console,
        title(built),
        built[0].train_samples,
        updates,
        built[0].model.metrics,
        built[0].optimizer.evaluated_words,
        titled=titled,
        samples=records[0].resumed_samples,
        live=not debugging.is_eager(built[0].config),  # it would overwrite the debugger's prompt
    ) as display:
        training = launcher.launch(built, watch, interrupted)
        try:
            for news in training:
                records[news.run].write(news)
                if news.outcome:
                    outcomes[news.run] = news.outcome
                if news.run == 0:  # the other runs progress much like it
                    display.update(news)
            status, reason = "failed", "the launcher ended without an outcome"
        except DistoptError as error:
            status, reason = "failed", str(error)
        except OSError as error:  # of the run's folder, or of folders that libraries use
            status, reason = "failed", unwritten(error)
        except (MemoryError, RuntimeError, ValueError) as error:
            if (cause := model_errors.describe_error(error) or out_of_memory(error)) is None:
                raise
            status, reason = ("interrupted", ABORTED) if model_errors.is_interrupt(error) else ("failed", cause)
        except KeyboardInterrupt:
            status, reason = "interrupted", ABORTED
        finally:
            training.close()
    return [outcomes.get(i, Outcome(status, reason, None, {})) for i in range(len(built))]


def title(built: Sequence[Experiment]) -> str:
    """Return a line that describes runs which differ only in seed and numbers."""
    experiment, config = built[0], built[0].config
    what = [plugins.short(config[group]["name"]) for group in ("dataset", "model") if config[group]["name"] != "none"]
    how = [
        plugins.short(config[group]["name"])
        for group in ("optimizer", "compression")
        if config[group]["name"] != "none"
    ]
    seeds = ", ".join(map(str, dict.fromkeys(each.seed for each in built)))
    workers, clients, epochs = experiment.workers, experiment.clients, config["clients"]["epochs"]
    who = f"{workers} of {clients} clients per round" if workers < clients else f"{workers} workers"
    window = f"window {experiment.window}" if epochs is None else f"local epochs {epochs:g}"
    words = [
        f"{' with '.join(how)} on {' with '.join(what)}",
        f"{who}, {window}, batch {experiment.batch_size}",
        f"seeds {seeds}" if "," in seeds else f"seed {seeds}",
        f"launcher {config['launcher']['name']}",
    ]
    if len({each.seed for each in built}) < len(built):
        words.insert(1, f"{len(built)} runs")
    if experiment.devices > 1:
        words.append(f"{experiment.devices} devices per worker, sharding {experiment.sharding}")
    return " · ".join(words)
