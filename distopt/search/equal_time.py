"""The time that all runs of a comparison get, where time is ranked."""

from collections.abc import Callable, Mapping, Sequence
from pathlib import Path
from typing import Any

from omegaconf import DictConfig, OmegaConf

from distopt.analysis.comparison.question import Question
from distopt.analysis.goal import SPAN, space_evaluations
from distopt.cluster import predict
from distopt.config import Combination, located, validate
from distopt.errors import DistoptError
from distopt.launchers.exchange import choose_exchange
from distopt.launchers.workload import cluster, workload
from distopt.records import FINISHED
from distopt.runner.sweep import NOT_STARTED, End
from distopt.runs import results
from distopt.schema import BUDGETS
from distopt.schema.choices import packaged
from distopt.schema.costs import TIME
from distopt.schema.epochs import has_default_budget
from distopt.schema.overrides import NO_OVERRIDES, Overrides
from distopt.schema.request import REQUEST
from distopt.settings import changed, flat
from distopt.training.building import outline
from distopt.training.worker import devices

Config = Mapping[str, Any]
CarryOut = Callable[[Sequence[tuple[str, DictConfig]]], list[End]]  # makes labelled runs as the sweep does
SECONDS = "stop.seconds"
PILOTS = ".pilots"  # below `output`, where no comparison looks
SPACING = ("points", "every", "start", "growth")  # of the group `evaluate`


def plan_sweep_time(runs: Sequence[Combination], carry_out: CarryOut) -> Overrides:
    """Return the overrides that give a sweep the time and the evaluations of a tuning, if it ranks times.

    Without a given budget, that is the time which the first configuration needs for the default epochs.
    """
    of_one_seed = [run.config for run in runs if run.config.seed == runs[0].config.seed]
    try:
        configs = [validate(config) for config in of_one_seed]
    except DistoptError:  # the run itself says what is wrong
        return NO_OVERRIDES
    question = Question.from_config(configs[0])
    if len(configs) < 2 or question.asks_final or question.cost not in (None, TIME):
        return NO_OVERRIDES
    launchers = {config["launcher"]["name"] for config in configs}
    if launchers not in ({"sim"}, {"ray"}):
        return NO_OVERRIDES
    budget = NO_OVERRIDES
    if any(map(_is_budget_given, configs)) or not all(map(can_span_seconds, configs)):
        seconds = _find_common_time(configs)
    else:
        times = map(_predict_time, configs) if "sim" in launchers else (_run_pilot(c, carry_out) for c in of_one_seed)
        if seconds := next(filter(None, times), None):
            budget = Overrides({SECONDS: seconds})
    if not seconds or any(map(_is_spacing_given, configs)):
        return budget
    return budget.merge(space_evaluations(seconds / SPAN))


def _is_budget_given(config: Config) -> bool:
    return not has_default_budget(flat(config)) or any(key in config[REQUEST] for key in BUDGETS)


def _is_spacing_given(config: Config) -> bool:
    return any(config["evaluate"][key] != packaged("config")["evaluate"][key] for key in SPACING)


def _find_common_time(configs: Sequence[Config]) -> float | None:
    """Return `stop.seconds`, if all runs have the same and no other budget."""
    times = {config["stop"]["seconds"] for config in configs}
    others = {flat(config)[key] for config in configs for key in BUDGETS if key != SECONDS}
    return times.pop() if len(times) == 1 and others == {None} else None


def _predict_time(config: Config) -> float | None:
    """Return the seconds of a run with the seed 0, so that further seeds reuse a sweep's runs; None if it fails."""
    try:
        devices.request_cpu_devices(config)
        experiment = choose_exchange(outline(located(changed(config, {"seed": 0}))))
        return round_limit(predict(cluster(experiment), workload(experiment))["time_s"])
    except DistoptError:
        return None


def _run_pilot(config: DictConfig, carry_out: CarryOut) -> float | None:
    """Return the same of real workers. A repeated sweep finds this run finished, and so gets the same time."""
    changes: dict[str, Any] = {"seed": 0, "name": None, "trackers": [], "output": str(Path(config.output, PILOTS))}
    pilot: Any = OmegaConf.merge(config, changes)
    (end,) = carry_out([("the pilot run, whose time all runs get", pilot)])
    if end.status in ("interrupted", NOT_STARTED):
        raise KeyboardInterrupt
    if end.folder is None or end.status not in FINISHED:
        return None
    return round_limit(results.load(end.folder).summary["time_s"])


def can_span_seconds(config: Config) -> bool:
    """Return whether the schedule of a run works with `stop.seconds` as the only budget."""
    if config["schedule"]["name"] == "constant" or config["schedule"]["length"]:
        return True
    try:
        outline(changed(config, {**dict.fromkeys(BUDGETS), SECONDS: 1}))
    except DistoptError:
        return False
    return True


def round_limit(value: float) -> float:
    """Return a derived time or target with four digits."""
    return float(f"{value:.4g}")
