"""The steps before a run trains: validate, build and check. Nothing is written yet."""

from collections.abc import Mapping, Sequence
from contextlib import ExitStack
from functools import partial
from typing import Any, NamedTuple

from omegaconf import DictConfig
from rich.console import Console

from distopt import config as configuration
from distopt.config.recorded import PROBABILITIES, adopt_stored_run
from distopt.launchers import disk
from distopt.launchers.exchange import choose_exchange
from distopt.launchers.forecast import fit_schedule
from distopt.launchers.interface import is_virtual, load_launcher
from distopt.runner.resume import Cut, extend, pick_up, require_readable, require_same_inputs
from distopt.settings import changed, flat
from distopt.system import gpus
from distopt.training import building
from distopt.training.checks import contract, probes
from distopt.training.checks.fidelity import require_faithful
from distopt.training.checks.output_range import hides_probabilities
from distopt.training.checks.runnable import require_runnable
from distopt.training.checks.warnings import warnings_of
from distopt.training.plan.experiment import Experiment
from distopt.training.plan.loaded_weights import refresh_model
from distopt.training.worker import devices

Config = Mapping[str, Any]


class BuiltRun(NamedTuple):
    """An experiment, and the stored run that it continues, if any."""

    experiment: Experiment
    resumed: Cut | None


def ensure_validated(config: Mapping[Any, Any]) -> Config:
    """Validate a composed configuration; plain containers are validated already. Raises ConfigError."""
    return configuration.validate(config) if isinstance(config, DictConfig) else config


def validate_run(config: Mapping[Any, Any]) -> Config:
    """Return a validated configuration with absolute paths, and with what a resumed or replayed run has stored."""
    return adopt_stored_run(configuration.located(ensure_validated(config)))


def take_devices(config: Config) -> None:
    """Get the GPUs if a run trains in this process, and as many parts of the CPU as it has devices."""
    if is_virtual(config):
        gpus.take()
    devices.request_cpu_devices(config)


def build_runs(configs: Sequence[Config], resources: ExitStack, console: Console) -> list[BuiltRun]:
    """Build runs on the same data. Their devices, and the folders that they resume, are held in `resources`."""
    runs: list[BuiltRun] = []
    for config in configs:
        resumed = pick_up(config, resources) if config["resume"] else None
        experiment = _build_sibling(config, runs[0].experiment) if runs else _build_first(config, resources)
        experiment = choose_exchange(experiment)
        experiment = fit_schedule(experiment, partial(console.print, markup=False, soft_wrap=True, highlight=False))
        if resumed and resumed.is_extended:
            resumed = extend(resumed, experiment)
        if resumed:
            experiment = experiment._replace(start=resumed.start)
        runs.append(BuiltRun(experiment, resumed))
    return runs


def _build_first(config: Config, resources: ExitStack) -> Experiment:
    """Build the experiment that loads the data and the model."""
    require_readable(config)
    experiment = building.build(config)
    if experiment.problem.model.backend.observed:
        resources.enter_context(gpus.keep_jax_on_cpu())
        resources.callback(experiment.problem.model.backend.release)
    if refresh_model(experiment.config, experiment.problem.dataset):
        experiment = building.build(config, experiment.problem.dataset)
    require_same_inputs(experiment)
    if experiment.spec.execution.devices.is_sharded:
        resources.callback(experiment.problem.model.backend.move_frozen, None)  # the next run may have other devices
    return _mend_outputs(experiment)


def _mend_outputs(experiment: Experiment) -> Experiment:
    """Return a new run whose model's outputs are taken for probabilities, if a probe shows that they are."""
    problem = experiment.problem
    with problem.model.choose_backend():
        if experiment.spec.is_stored or not hides_probabilities(experiment):
            return experiment
    config = changed(experiment.config, {PROBABILITIES: True})
    return building.build(config, problem.dataset, problem.weights, problem.model.backend.portable)


def _build_sibling(config: Config, first: Experiment) -> Experiment:
    """Build an experiment with the data of the first, and with its weights unless the seed draws them."""
    config = changed(config, {PROBABILITIES: flat(first.config)[PROBABILITIES]})
    shares_weights = first.config["init_from"] and not first.problem.model.backend.portable
    return building.build(config, first.problem.dataset, first.problem.weights if shares_weights else None)


def check(experiments: Sequence[Experiment]) -> list[list[str]]:
    """Return the warnings about each of several experiments that differ only in seed and hyperparameters.

    Raises:
        DistoptError: they cannot run.
    """
    first = experiments[0]
    model = first.problem.model
    launcher = load_launcher(first.config)
    contract_warnings = contract.check(first)
    require_runnable(first)
    for experiment in experiments:
        require_faithful(experiment)
    if not is_virtual(first.config):
        model.backend.check_for_workers(first.config)
    run_warnings = [warnings_of(experiment) + launcher.check(experiment) for experiment in experiments]
    disk_warnings = disk.check(first)
    with model.choose_backend():
        model_warnings = probes.warnings(first)  # last, as it computes
    return [model_warnings + contract_warnings + warnings + disk_warnings for warnings in run_warnings]
