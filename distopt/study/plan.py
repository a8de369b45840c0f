"""The workloads of a study, and who is tuned on each of them."""

import json
import shlex
from collections.abc import Mapping, Sequence
from pathlib import Path
from typing import NamedTuple
from zlib import crc32

from distopt.config import validate
from distopt.config.combinations import combine
from distopt.config.overrides import chooses, compose_unchecked, exists, parse
from distopt.config.overrides import words as split
from distopt.config.quoting import quoted
from distopt.errors import ConfigError, DistoptError
from distopt.runner.run import is_virtual
from distopt.study.conditions import Conditions, conditions
from distopt.study.families import family
from distopt.study.file import Asked
from distopt.tuning import settings as tuning
from distopt.tuning.contenders import ONCE, Contender, as_point, contenders, last, with_function
from distopt.tuning.goal import Goal
from distopt.tuning.names import short_names
from distopt.tuning.protocol import goal_of, reference_of
from distopt.tuning.record import OWN, workload_of

SHARE = "95%"  # of the reference's best, where no target is given
SEEDS = 1000  # of a workload, apart from those of others, so that runs on different workloads are independent


class Workload(NamedTuple):
    """What is tuned and compared on: data, model, workers, cluster and budget."""

    name: str
    words: str  # its overrides, for readers
    contenders: list[Contender]
    settings: tuning.Settings
    goal: Goal
    unfit: dict[str, str]  # optimizers that cannot run on it, with the reason
    cluster: str = ""  # with the number of workers, for readers
    cluster_id: str = ""  # equal for workloads with the same cluster and workers
    conditions: Conditions = Conditions(1, 0.0, 1.0)
    model: str = ""  # its name
    families: Mapping[str, str] = {}  # of the contenders, by label
    fixed: Mapping[str, str] = {}  # by label, the overrides that a contender's best setting presupposes
    shared: Mapping[str, str] = {}  # the settings that all contenders have, by which tunings are told apart
    folder: Path = Path()  # of its runs


class Study(NamedTuple):
    """Workloads on which the same optimizers are tuned and compared; each is planned when its turn comes."""

    asked: Asked
    folder: str | None = None  # the user's own configuration files

    @property
    def output(self) -> Path:
        """The folder of runs and results."""
        return self.asked.output

    @property
    def labels(self) -> dict[str, str]:
        """What tables call each optimizer."""
        given = {each: split(f"optimizer={each}") for each in self.asked.optimizers}
        whole = [with_function(each, words, self.folder) for each, words in given.items()]
        return dict(zip(given, short_names(whole), strict=True))

    def settings(self, name: str) -> tuning.Settings:
        """Return what decides the number of runs on a workload."""
        return tuning.read(last(self.asked.workloads[name]))[0]

    def most(self, name: str) -> int:
        """Return how many contenders a workload has if all optimizers suit it."""
        common = tuning.read(last(self.asked.workloads[name]))[1]
        given = [parse(last([*common, *split(f"optimizer={optimizer}")])) for optimizer in self.asked.optimizers]
        several = [[o.input_line for o in each if o.is_sweep_override() and chooses(o)] for each in given]
        return sum(len(combine([ONCE, *words], self.folder)) for words in several)

    def workload(self, name: str, optimizers: Sequence[str] | None = None) -> Workload:
        """Return a workload with those of the optimizers that suit it; None: of all.

        Raises:
            ConfigError: settings that are not valid, or none suits it.
        """
        chosen = self.asked.optimizers if optimizers is None else optimizers
        first = SEEDS * (crc32(name.encode()) % SEEDS)
        words = [f"seed={first}", *self.asked.workloads[name], f"output={quoted(str(self.output / name))}"]
        settings, common = tuning.read(last(words))
        found: dict[str, list[Contender]] = {}
        unfit: dict[str, str] = {}
        short = self.labels
        for optimizer in chosen:
            try:
                own = split(f"optimizer={optimizer}")
                each = contenders([*(word for word in common if _has(own, word, self.folder)), *own], self.folder)
                label = short.get(optimizer, optimizer)
                found[optimizer] = [one._replace(label=label) for one in each] if len(each) == 1 else each
            except ConfigError as error:
                unfit[optimizer] = error.problems[0]
        try:
            goal = goal_of(_joined(found), settings) if found else None
        except DistoptError:  # one cannot run on these data, or none can; or the reference does not suit the workload
            unfit |= {optimizer: told for optimizer, each in found.items() if (told := _unfit(each, settings))}
            found = {optimizer: each for optimizer, each in found.items() if optimizer not in unfit}
            settings = settings._replace(reference=None) if settings.reference in unfit else settings
            goal = goal_of(_joined(found), settings) if found else None
        if settings.reference and found:
            settings = settings._replace(reference=reference_of(_joined(found), settings))
        if goal is None:
            raise ConfigError(f"workloads.{name}: {unfit[chosen[0]]}")
        if goal.metric.vanishes and settings.target is None:
            raise ConfigError(f"workloads.{name}: {goal.metric.name} goes to 0, which has no shares; give a target")
        told = " ".join(word for word in common if not word.startswith(("seed=", "output=")))
        settings = settings._replace(target=SHARE) if settings.target is None else settings
        config = validate(_joined(found)[0].config())
        where = config["cluster"] if is_virtual(config) else config["launcher"]
        cluster = f"{where['name']}, {config['workers']} workers", json.dumps([where, config["workers"]])
        families = {each.label: family(validate(each.config())) for each in _joined(found)}
        fixed = {each.label: _fixed(each) for each in _joined(found)}
        described = *cluster, conditions(config), config["model"]["name"], families, fixed
        shared = shared_by(_joined(found))
        return Workload(name, told, _joined(found), settings, goal, unfit, *described, shared, self.output / name)


def plan(asked: Asked, folder: str | None = None) -> Study:
    """Return the study, after a look at every optimizer and at every workload, but not at all pairs of them.

    Args:
        asked: the study in words.
        folder: the user's own configuration files.

    Raises:
        ConfigError: settings that are not valid, an optimizer that suits no workload, or a workload for none.
    """
    study = Study(asked, folder)
    for name, words in asked.workloads.items():
        for word in words:
            if not any(_has(split(f"optimizer={optimizer}"), word, folder) for optimizer in asked.optimizers):
                raise ConfigError(f"workloads.{name}: {word}: none of the optimizers has this setting")
    fit: list[str] = []
    left = dict.fromkeys(asked.optimizers, "")  # those that suited no workload so far, with the reason
    for name in asked.workloads:
        reference = study.settings(name).reference
        # a workload is checked with one that is known to run
        known = [each for each in fit if reference in (each, study.labels[each])] or fit[:1]
        try:
            found = study.workload(name, [*known, *left])
        except ConfigError:  # then it has to be one of the others
            found = study.workload(name)
        fit += [optimizer for optimizer in left if optimizer not in found.unfit]
        left = {optimizer: why or found.unfit[optimizer] for optimizer, why in left.items() if optimizer in found.unfit}
    for optimizer, why in left.items():
        raise ConfigError(f"optimizers: {optimizer} suits no workload: {why}")
    return study


def shared_by(contenders: Sequence[Contender]) -> dict[str, str]:
    """Return the settings of a workload, with its first seed and the hyperparameters that are fixed for all."""
    configs = [validate(each.config()) for each in contenders]
    fixed = as_point(word for word in contenders[0].words if all(word in each.words for each in contenders))
    own = {key: value for key, value in fixed.items() if key.startswith(OWN) and key != "optimizer"}
    return workload_of(configs) | own | {"seed": str(configs[0]["seed"])}


def _has(own: Sequence[str], word: str, folder: str | None) -> bool:
    """Return whether an optimizer, given by its overrides, has a setting; other things than optimizers' all have."""
    key = word.partition("=")[0]
    if not key.startswith("optimizer."):
        return True
    try:
        return exists(compose_unchecked(own[:1], folder), key)
    except ConfigError:  # there is no such optimizer, which is told where it is tuned
        return True


def _fixed(contender: Contender) -> str:
    """Return the inner optimizer, also if an experiment chose it, and the hyperparameters that were not searched."""
    given = [word for word in contender.words if word.lstrip("+").startswith(("optimizer.", "local", "schedule"))]
    return shlex.join(last([f"local={contender.config().local.name}", *given]))


def _joined(found: Mapping[str, list[Contender]]) -> list[Contender]:
    return [one for each in found.values() for one in each]


def _unfit(contenders: Sequence[Contender], settings: tuning.Settings) -> str | None:
    """Return why contenders cannot run, None if they can."""
    try:
        goal_of(contenders, settings._replace(reference=None))
    except DistoptError as error:
        return str(error).partition("\n")[0]
    return None
