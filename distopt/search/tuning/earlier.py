"""Searches that an earlier release began in a journal. They keep their spaces and their trials."""

from collections.abc import Iterable, Iterator, Sequence
from pathlib import Path

from optuna.storages import BaseStorage
from optuna.trial import FrozenTrial

from distopt.compat.spaces import FORMER_SPACES, FormerSpaces
from distopt.config.spaces import Space
from distopt.schema.overrides import Overrides
from distopt.schema.run import RELEASE
from distopt.search.tuning.contenders import Contender
from distopt.search.tuning.journal import journal
from distopt.search.tuning.refine import RATE
from distopt.search.tuning.settings import Settings
from distopt.search.tuning.starts import STRIDE, find_declared, widen_windows
from distopt.search.tuning.trials import (
    FORMAT,
    NOTED,
    ORIGIN,
    RELEASED,
    list_names,
    mark_sampler,
    read_dimension,
    read_setting,
    select_whole,
)

OFFERED = ("as ", "from ", "transfer ")  # begin the origins of trials that later stages add again


def earlier_space(contender: Contender, storage: BaseStorage, sampler: str, goal: str) -> Space | None:
    """Return the space in which a journal of format 1 searched a contender; None if it has no such study."""
    for study in storage.get_all_studies():
        if FORMAT in study.user_attrs or not study.study_name.startswith(f"{contender.label} "):
            continue
        for trial in storage.get_all_trials(study._study_id, deepcopy=False)[:1]:
            space = {key: read_dimension(distribution) for key, distribution in trial.distributions.items()}
            same = all(space.get(key) == contender.space[key] for key in contender.given)
            if same and study.study_name in list_names(contender, space, sampler, goal):
                return space
    return None


def restore_spaces(contender: Contender, former: FormerSpaces) -> Contender:
    """Return a contender as an earlier release searched it."""
    contender = contender.limit_momenta(at_server=former.server_momentum, at_workers=False)
    optimizer, space = contender.config().optimizer.name, dict(contender.space)
    for key in space.keys() - contender.given:
        space[key] = former.ranges.get((optimizer, key, space[key]), space[key])
        if key == former.unsearched.get(optimizer):
            del space[key]
    return contender._replace(space=space, variants=tuple(restore_spaces(each, former) for each in contender.variants))


class EarlierSearch:
    """What the releases from 0.3 on left of one repetition in the journal of a folder."""

    def __init__(self, folder: Path, settings: Settings, search: int = 0) -> None:
        self._storage = journal(folder)
        self._settings, self._search = settings, search
        studies = self._storage.get_all_studies()
        self._ids = {study.study_name: study._study_id for study in studies}
        earlier = (study for study in studies if study.user_attrs.get(RELEASED) != RELEASE)
        self._earlier = {study.study_name for study in earlier if FORMAT in study.user_attrs}

    def find_former(self, contender: Contender) -> Contender | None:
        """Return a contender with the former spaces in which it was searched; None if it has no such search."""
        for spaces in FORMER_SPACES if self._earlier else ():
            former = restore_spaces(contender, spaces)
            if self._find_study(former, str(self._settings.sampler)):
                return former
        return None

    def list_settings(self, contender: Contender) -> list[Overrides]:
        """Return the settings of a coordinate search in their order; today's stages would propose others."""
        sampler = str(self._settings.sampler)
        if (name := self._find_study(contender, sampler)) is None:
            return []
        settings = {}  # by the numbers that the journal gives the trials of all its studies
        for trial in self._read_trials(f"{name}{NOTED}"):
            if not trial.user_attrs.get(ORIGIN, "").startswith(OFFERED):
                settings[trial._trial_id] = Overrides.parse(trial.user_attrs["overrides"])
        for variant in (contender, *contender.variants):
            settings |= self._read_sampled([variant], sampler)
            settings |= self._read_sampled(_center_on_each(variant, list(settings.values())), "bracketed")
        return list(dict.fromkeys(settings[number] for number in sorted(settings)))

    def _read_sampled(self, candidates: Iterable[Contender], sampler: str) -> dict[int, Overrides]:
        """Return the settings of the first candidate that has a study."""
        for contender in candidates:
            if name := self._find_study(contender, sampler):
                trials = select_whole(self._read_trials(name), contender.space)
                return {trial._trial_id: read_setting(contender, trial) for trial in trials}
        return {}

    def _find_study(self, contender: Contender, sampler: str) -> str | None:
        if not self._earlier:
            return None
        mark = mark_sampler(sampler, self._settings.sampler_seed + self._search)
        names = list_names(contender, contender.space, mark, self._settings.tuned_for())
        return next((name for name in names if name in self._earlier), None)

    def _read_trials(self, name: str) -> list[FrozenTrial]:
        return self._storage.get_all_trials(self._ids[name], deepcopy=False) if name in self._ids else []


def _center_on_each(contender: Contender, settings: Sequence[Overrides]) -> Iterator[Contender]:
    """Yield the contender as it was sampled after its bracket, for each setting that may have won that."""
    for best in settings:
        if best.get("local") != contender.inner.get("local") or not contender.accepts(best):
            continue
        space = dict(widen_windows(contender))
        if RATE in best and (rates := find_declared(contender, RATE)):
            space[RATE] = rates._replace(low=float(best[RATE]) / STRIDE, high=float(best[RATE]) * STRIDE)
        yield contender.add_overrides(best)._replace(space=space)
