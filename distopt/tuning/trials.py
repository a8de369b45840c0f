"""The trials of a contender, in Optuna's journal: several processes may add to it, also after an interruption."""

import hashlib
import json
import warnings
from typing import Any

import optuna
from omegaconf import OmegaConf
from optuna.distributions import BaseDistribution, CategoricalDistribution, FloatDistribution, IntDistribution
from optuna.samplers import BaseSampler, QMCSampler, TPESampler
from optuna.storages import BaseStorage
from optuna.trial import FrozenTrial, TrialState

from distopt import config as configuration
from distopt.config.spaces import Choices, Range
from distopt.settings import shown
from distopt.tuning.contenders import Contender

AT_RANDOM = 10  # first trials of TPE, which learn from no other ones


class Trials:
    """What is tried of one contender."""

    def __init__(self, contender: Contender, storage: BaseStorage, sampler: str, goal: str) -> None:
        """Find the contender's study in the journal, or begin one.

        A study is of one configuration, space, sampler and `goal`. A journal may hold many.
        """
        family = configuration.fingerprint({**configuration.validate(contender.config()), "seed": None})
        mark = json.dumps([family, repr(sorted(contender.space.items())), sampler, goal])
        name = f"{contender.label} {hashlib.sha256(mark.encode()).hexdigest()[:12]}"
        self.contender, self._space = contender, contender.space
        self._study = optuna.create_study(storage=storage, study_name=name, load_if_exists=True)
        self._study.sampler = _sampler(sampler, len(self._there))
        self._defaults = {
            key: default
            for key, dimension in contender.space.items()
            if (default := _default(dimension, OmegaConf.select(contender.config(), key))) is not None
        }

    @property
    def _there(self) -> list[FrozenTrial]:
        """The trials with all their settings; the journal may have others, which an interruption cut off."""
        begun = [trial for trial in self._study.get_trials(deepcopy=False) if trial.state != TrialState.WAITING]
        return [trial for trial in begun if {*trial.params} == {*self._space}]

    def ask(self, number: int) -> None:
        """Add trials until there are so many. The first one has the defaults, as far as the space holds them."""
        if not self._study.get_trials(deepcopy=False):
            self._study.enqueue_trial(self._defaults)
        for _ in range(len(self._there), number):
            self._study.ask({key: _distribution(dimension) for key, dimension in self._space.items()})

    def words(self, number: int) -> tuple[str, ...]:
        """Return a trial as overrides."""
        values = self._there[number].params
        return tuple(f"{key}={_word(dimension, values[key])}" for key, dimension in self._space.items())

    def tell(self, number: int, cost: float) -> None:
        """Note how a trial ended, the less the better, infinite if it is worth nothing."""
        self._study.tell(self._there[number].number, cost, skip_if_finished=True)


def _sampler(name: str, seed: int) -> BaseSampler:
    """Return a sampler. Quasi-random points are a fixed sequence; TPE goes on with other random numbers."""
    with warnings.catch_warnings():
        warnings.simplefilter("ignore", optuna.exceptions.ExperimentalWarning)
        if name == "tpe":
            return TPESampler(seed=seed, n_startup_trials=AT_RANDOM, multivariate=True, constant_liar=True)
        return QMCSampler(seed=0, scramble=True, warn_independent_sampling=False)


def _distribution(dimension: Range | Choices) -> BaseDistribution:
    if isinstance(dimension, Choices):
        return CategoricalDistribution(dimension.values)
    if dimension.whole:
        return IntDistribution(int(dimension.low), int(dimension.high), log=dimension.log)
    return FloatDistribution(dimension.low, dimension.high, log=dimension.log)


def _word(dimension: Range | Choices, value: Any) -> str:
    return dimension.word(value) if isinstance(dimension, Range) else str(value)


def _default(dimension: Range | Choices, value: Any) -> Any:
    """Return the default of a setting as the space has it, None if it does not hold it."""
    if isinstance(dimension, Choices):
        return shown(value) if shown(value) in dimension.values else None
    number = isinstance(value, int | float) and not isinstance(value, bool)
    return value if number and dimension.low <= value <= dimension.high else None
