"""The one description of a search that tunings, studies and advice share: methods, problem and goal."""

from collections.abc import Callable, Mapping, Sequence
from contextlib import suppress
from pathlib import Path
from typing import NamedTuple

from distopt import plugins
from distopt.analysis.comparison.experiment import read_setup
from distopt.analysis.goal import Goal
from distopt.analysis.setups import Setup
from distopt.analysis.tuning.record import OWN, workload_of
from distopt.config import contents, located, request, validate
from distopt.datasets.dataset import Dataset
from distopt.errors import ConfigError, DistoptError
from distopt.launchers.interface import is_virtual
from distopt.runner.contents import hash_inputs
from distopt.runner.preparation import check
from distopt.runs.environment import conceal_config
from distopt.schema.overrides import NO_OVERRIDES, Overrides
from distopt.search.tuning.contenders import Contender, build_contenders
from distopt.search.tuning.protocol import goal_of
from distopt.search.tuning.settings import Settings
from distopt.training import building
from distopt.training.pipeline.stages import unwrapped
from distopt.training.plan.division import by_key
from distopt.training.plan.loading import loaded, reusing
from distopt.training.spec.resolve import resolve_exchange


class Entrants(NamedTuple):
    """Methods by the names under which they were asked for."""

    accepted: Mapping[str, Sequence[Contender]]  # several of one name if it lists choices, as in `local=adam,sgd`
    unfit: Mapping[str, str] = {}  # why the others cannot run

    @property
    def contenders(self) -> list[Contender]:
        """Those of all accepted methods."""
        return [contender for group in self.accepted.values() for contender in group]


class Workload(NamedTuple):
    """Methods that are tuned and compared on one problem: data, model, workers, cluster and budget."""

    name: str
    overrides: Overrides  # that describe it to readers
    contenders: list[Contender]
    settings: Settings
    goal: Goal
    unfit: Mapping[str, str]  # methods that cannot run on it, with the reason
    shared: Mapping[str, str] = {}  # what all contenders have in common, by which tunings are told apart
    folder: Path = Path()  # of its runs
    contents: Mapping[str, str] = {}  # of the first contender's inputs
    setups: Mapping[str, Setup] = {}  # of the contenders, by label
    data_lines: Sequence[str] = ()  # how the user's data were read, and the warnings about them
    listed: Mapping[str, str] = {}  # this and the next: see `Record`
    varied: Sequence[str] = ()


def enter_methods(
    shared: Overrides,
    methods: Mapping[str, Overrides],
    folder: str | None,
    build: Callable[[Overrides, str | None], list[Contender]] = build_contenders,
) -> Entrants:
    """Build each method from the shared overrides that apply to it, followed by its own."""
    accepted, unfit = {}, {}
    for name, method in methods.items():
        try:
            accepted[name] = build(request.select_applicable(shared, method, folder).merge(method), folder)
        except ConfigError as error:
            unfit[name] = error.problems[0]
    return Entrants(accepted, unfit)


@plugins.frozen()
@reusing(contents)
def build_workload(
    entrants: Entrants, settings: Settings, name: str = "", overrides: Overrides = NO_OVERRIDES
) -> Workload:
    """Check the methods on their data, and return the workload of those that can run.

    Raises:
        DistoptError: none can run, or the goal does not suit the task.
    """
    if not entrants.accepted:
        raise ConfigError(next(iter(entrants.unfit.values())))
    if settings.reference in entrants.unfit:
        settings = settings._replace(reference=None)
    try:
        goal = goal_of(entrants.contenders, settings)
    except DistoptError:
        remaining = _drop_unfit(entrants, settings) if len(entrants.accepted) > 1 else entrants
        if len(remaining.accepted) in (0, len(entrants.accepted)):
            raise
        return build_workload(remaining, settings, name, overrides)
    contenders = list(map(_limit_second_start, entrants.contenders))
    config, shared = validate(contenders[0].config()), _collect_shared(contenders)
    data = loaded(located(config))
    described = shared, Path(config["output"]), hash_inputs(config), read_contender_setups(contenders, data)
    return Workload(name, overrides, contenders, settings, goal, entrants.unfit, *described, _describe_data(data))


def _describe_data(data: Dataset | None) -> list[str]:
    if data is None:
        return []
    return [*data.told, *(f"warning: {warning}" for warning in data.warnings)]


def read_contender_setups(contenders: Sequence[Contender], data: Dataset | None) -> dict[str, Setup]:
    """Return what the user has asked of each contender, before a search adds to it."""
    setups = {}
    for contender in contenders:
        config, _ = by_key(validate(contender.config()), data)
        clock = "virtual" if is_virtual(config) else "wall"
        is_alone = unwrapped(resolve_exchange(config)).workers == 1
        setups[contender.label] = read_setup(conceal_config(config), clock, is_alone=is_alone and config["workers"] > 1)
    return setups


def _limit_second_start(contender: Contender) -> Contender:
    """Return a contender without the values of a second start that it refuses, as a sharded server does clipping."""

    def can_run(setting: Overrides) -> bool:
        with suppress(DistoptError):
            check([building.build(located(validate(contender.config(setting, {"held_out": None}))))])
            return True
        return False

    start = contender.second_start
    if start and not can_run(start):
        start = start.filter(lambda key: can_run(contender.second_start.select(key)))
    return contender._replace(second_start=start, variants=tuple(map(_limit_second_start, contender.variants)))


def _drop_unfit(entrants: Entrants, settings: Settings) -> Entrants:
    accepted, unfit = {}, dict(entrants.unfit)
    for name, contenders in entrants.accepted.items():
        try:
            goal_of(contenders, settings._replace(reference=None))
            accepted[name] = contenders
        except DistoptError as error:
            unfit[name] = str(error).partition("\n")[0]
    return Entrants(accepted, unfit)


def _collect_shared(contenders: Sequence[Contender]) -> dict[str, str]:
    """Return the settings of a workload, with its first seed and the hyperparameters that are fixed for all."""
    configs = [validate(contender.config()) for contender in contenders]
    fixed = contenders[0].overrides.intersect(*(contender.overrides for contender in contenders)).select(*OWN)
    return {**workload_of(configs), **fixed.filter(lambda key: key != "optimizer"), "seed": str(configs[0]["seed"])}
