"""The search for a method's exchange, compression and overlap with the highest predicted utilisation."""

from collections.abc import Mapping, Sequence
from contextlib import suppress
from functools import cache
from typing import Any, NamedTuple

from distopt.advice.search import extras
from distopt.advice.search.question import Question
from distopt.advice.search.timing import Build, Exchanges, Timing, pick_fastest
from distopt.config import validate
from distopt.errors import ConfigError
from distopt.schema.overrides import NO_OVERRIDES, Overrides
from distopt.search.tuning.contenders import Contender
from distopt.search.tuning.starts import WINDOW
from distopt.training.checks.runnable import require_runnable

GAIN = 1.02  # of utilisation, from which compression or overlap is shown
REQUANTIZE = Overrides({"cluster.network.requantize": True})


class Option(NamedTuple):
    """A setting with its prediction."""

    setting: Overrides
    timing: Timing
    predicted: Mapping[str, Any]

    @property
    def utilisation(self) -> float:
        """The share of its time in which a worker takes steps."""
        return float(self.predicted["utilisation"])


class Options(NamedTuple):
    """The best settings of a method at one window."""

    plain: Option
    best: Option  # with compression and overlap, where they pay
    modelled: Option  # also with quantized all-reduce, of which distopt has only the time


class OptionSearch:
    """The settings of one method; with `on_ray`, only those that run on Ray.

    Raises:
        ConfigError: the method does not suit the question.
    """

    def __init__(self, question: Question, method: Contender, build: Build, *, on_ray: bool = False) -> None:
        self._question = question
        self._method = method
        self._build = build
        self._on_ray = on_ray
        self._list_exchanges = cache(lambda setting: Exchanges.of(method, setting, build))
        self._accepts_overlap = cache(self._try_overlap)
        self.experiment = self._list_exchanges(NO_OVERRIDES).timings[0].experiment
        require_runnable(self.experiment)
        self._compressions = extras.compressions(question, self.experiment)

    @property
    def runs_on_ray(self) -> bool:
        """Whether Ray has one of the method's exchanges."""
        return bool(self._list_exchanges(NO_OVERRIDES).adapt_to_ray({}).timings)

    def find_best(self, window: int) -> Options:
        """Return the best settings at a window; raises ConfigError if it has no prediction."""
        plain = _pick_busiest(self._list_options(window, NO_OVERRIDES))
        if plain.utilisation * GAIN >= 1:
            return Options(plain, plain, plain)
        best = self._improve_option(window, plain, self._compressions)
        if self._on_ray or extras.INT8 not in self._compressions or self.experiment.mode != "allreduce":
            return Options(plain, best, best)
        requantized = self._improve_option(window, plain, [extras.INT8], requantize=True)
        return Options(plain, best, _replace_if_better(best, [requantized]))

    def _list_options(self, window: int, setting: Overrides, requantize: bool = False) -> list[Option]:
        """Return a setting with each exchange. Windows and overlap change no message, so they build nothing."""
        exchanges = self._list_exchanges(setting.without("fragments"))
        if requantize:
            collectives = [each.with_links(requantize=True) for each in exchanges.timings if each.model.collective]
            exchanges = exchanges._replace(timings=tuple(collectives))
            setting = setting.merge(REQUANTIZE)
        if "compression" in setting:
            exchanges = exchanges.select_smaller(self._list_exchanges(NO_OVERRIDES))
        if self._on_ray:
            exchanges = exchanges.adapt_to_ray(read_fragments(setting))
        overlap_steps = int(setting.get(extras.OVERLAP, self.experiment.config["fragments"]["overlap"]))
        return [
            Option(setting.merge(exchanges.spell_exchange(timing)), timing, timing.steady(window, overlap_steps))
            for timing in exchanges.on()
        ]

    def _improve_option(
        self, window: int, plain: Option, compressions: Sequence[Overrides], requantize: bool = False
    ) -> Option:
        """Return the option with compression, overlap or both, as far as each raises the utilisation."""
        by_compression = {NO_OVERRIDES: [plain]}
        for compression in compressions:
            with suppress(ConfigError):
                by_compression[compression] = self._list_options(window, compression, requantize)
        best = _replace_if_better(plain, [option for options in by_compression.values() for option in options])
        for compression, options in by_compression.items():
            if GAIN * best.utilisation >= 1:
                break
            exchange_steps = [each.predicted["exchange_s"] / each.timing.model.step.seconds for each in options]
            overlap = extras.overlap(self._question, self.experiment, window, min(exchange_steps, default=0))
            if overlap and self._accepts_overlap(compression):
                overlapped = self._list_options(window, compression.merge(overlap), requantize and bool(compression))
                best = _replace_if_better(best, overlapped)
        return best

    def _try_overlap(self, compression: Overrides) -> bool:
        overlap = extras.overlap(self._question, self.experiment, 2, 1)
        try:
            self._build(validate(self._method.config(compression, {WINDOW: 2}, overlap)))
        except ConfigError:
            return False
        return True


def read_fragments(setting: Overrides) -> dict[str, float]:
    """Return the settings of an option that its timing was not built with."""
    return {key: float(value) for key, value in setting.select("fragments").items()}


def _pick_busiest(options: Sequence[Option]) -> Option:
    return pick_fastest(options, lambda option: 1 / option.utilisation)


def _replace_if_better(option: Option, rivals: Sequence[Option]) -> Option:
    best = _pick_busiest(rivals or [option])
    return best if best.utilisation >= GAIN * option.utilisation else option
