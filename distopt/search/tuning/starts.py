"""Where a coordinate search starts and what it may try, as plain values.

Staleness and a server's load grow with the workers, so the useful windows do. The best learning rate then moves by
orders of magnitude, up for rules that average a window and down for those that sum it, so it is measured first.
"""

from collections.abc import Callable, Mapping, Sequence
from functools import cache
from math import log
from typing import Any, NamedTuple

from omegaconf import OmegaConf

from distopt.config.request import read_value
from distopt.config.spaces import Choices, Range, Space
from distopt.schema.overrides import NO_OVERRIDES, Overrides
from distopt.search.tuning.contenders import WINDOW as WINDOW
from distopt.search.tuning.contenders import Contender
from distopt.search.tuning.refine import FIRST, INFINITE, RATE
from distopt.search.tuning.special import reduced, simplifications
from distopt.settings import is_step_size, number, shown

FEW = 10  # workers, for which defaults and declared ranges are meant
STRIDE = 4.0  # factor between the learning rates of a bracket


class Domain(NamedTuple):
    """All that proposals need to know of a contender."""

    defaults: Sequence[Overrides]  # of each inner optimizer, the configured one first
    starts: Sequence[Overrides]  # at which the learning rate is bracketed
    spaces: Mapping[str | None, Space]  # by the inner optimizer that a setting chooses; None: the configured one
    accepts: Callable[[Overrides], bool]  # whether a run could have a setting
    given: frozenset[str] = frozenset()  # the keys whose space the user gave
    special: frozenset[tuple[str, str]] = frozenset()  # the keys and values that make the method a special case
    pilot: Overrides | None = None  # the setting that finds a learning rate and a window first
    server_momenta: frozenset[str] = frozenset()  # of a method whose window multiplies its batch
    second_starts: Mapping[str | None, Overrides] = {}  # like `spaces`: the second setting of each inner optimizer
    is_asynchronous: bool = False
    inner_momenta: frozenset[str] = frozenset()
    step_size: str | None = None  # its key, if the start is a related search's best setting
    is_inherited: bool = False  # the start is a neighbour's choice, also of what a second start would change

    @property
    def stride(self) -> float:
        """The factor of the brackets and of the first pass."""
        return FIRST if self.step_size else STRIDE

    def select_space(self, setting: Overrides) -> Space:
        """Return the hyperparameters of a setting that can move."""
        space = self.spaces.get(setting.get("local"), self.spaces[None])
        return {key: dimension for key, dimension in space.items() if key in setting}

    def start_from(self, setting: Overrides) -> "Domain":
        """Return the domain of a search that only refines a related one's best setting."""
        numbers = [key for key in self.select_space(setting) if is_step_size(key)]
        step_size = RATE if RATE in numbers or not numbers else numbers[0]
        return self._replace(
            starts=[setting], pilot=None, inner_momenta=frozenset(), step_size=step_size, is_inherited=True
        )

    def vary_inner(self, setting: Overrides) -> Overrides:
        """Return a setting with the second start of its inner optimizer, if that is valid."""
        varied = setting.merge(self.second_starts.get(setting.get("local"), {})).sort()
        return varied if varied == setting or self.accepts(varied) else setting

    def list_inner_changes(self, setting: Overrides) -> list[tuple[str, ...]]:
        """Return the inner optimizer's keys but its rate: all together, each searched one, and all the others."""
        keys = tuple(key for key in setting if key.startswith("local.") and key != RATE)
        searched = [(key,) for key in keys if key in self.select_space(setting)]
        others = tuple(key for key in keys if key not in self.select_space(setting))
        return [group for group in dict.fromkeys([keys, *searched, others]) if group]

    def restore_defaults(self, setting: Overrides, keys: Sequence[str]) -> Overrides:
        """Return a setting in which some keys have their defaults, if that is valid."""
        defaults = next((each for each in self.defaults if each.get("local") == setting.get("local")), NO_OVERRIDES)
        restored = setting.without(*keys).merge(defaults.select(*keys)).sort()
        return restored if restored == setting or self.accepts(restored) else setting


def build_domain(contender: Contender) -> Domain:
    """Return a contender's domain."""
    variants = (contender, *contender.variants)
    defaults = [_read_defaults(variant) for variant in variants]
    starts = list(map(_lengthen_window, variants, defaults, strict=True))
    pilot = _choose_pilot(contender, starts[0])
    spaces = {variant.inner.get("local"): widen_windows(variant) for variant in variants}
    special = frozenset(pair for relation in contender.includes for pair in relation.set.items())
    momenta = contender.momenta if contender.steps_at_server else frozenset()
    second_starts = {variant.inner.get("local"): variant.second_start for variant in variants}
    domain = Domain(defaults, starts, spaces, cache(contender.accepts), contender.given, special, pilot, momenta)
    domain = domain._replace(second_starts=second_starts, inner_momenta=contender.momenta)
    return domain._replace(is_asynchronous=contender.is_asynchronous)


def _choose_pilot(contender: Contender, start: Overrides) -> Overrides | None:
    """Return a special case, if the defaults may not suit so many workers, or if no stride reaches it from them."""
    has_many_workers = _compute_growth(contender) > 1
    for relation in simplifications(contender):
        is_limit = any(read_value(key, value) == INFINITE for key, value in relation.set.items())
        if (has_many_workers or is_limit) and contender.accepts(pilot := reduced(contender, start, relation)):
            return pilot
    return start if has_many_workers else None


def find_nearest(dimension: Range | Choices, default: Any) -> str:
    """Return the value of a space that is nearest to a default; if nearness means nothing, the first or the middle."""
    is_number = number().accepts(default)
    if isinstance(dimension, Range):
        return dimension.word(min(max(default, dimension.low), dimension.high) if is_number else dimension.at(0.5))
    if shown(default) in dimension.values:
        return shown(default)
    span = dimension.as_range()
    if span is None or not is_number:
        return dimension.values[0]
    if span.log and default > 0:
        return min(dimension.values, key=lambda value: abs(log(float(value) / default)))
    return min(dimension.values, key=lambda value: abs(float(value) - default))


def widen_windows(contender: Contender) -> Space:
    """Return a contender's space, in which the longest declared window grows in proportion to the workers."""
    if not (windows := find_declared(contender, WINDOW)):
        return contender.space
    return {**contender.space, WINDOW: windows._replace(high=round(windows.high * _compute_growth(contender)))}


def find_declared(contender: Contender, key: str) -> Range | None:
    """Return the logarithmic range of a setting, unless the user gave it."""
    found = contender.space.get(key)
    return found if isinstance(found, Range) and found.log and key not in contender.given else None


def _read_defaults(contender: Contender) -> Overrides:
    """Return the defaults. They may lie outside a declared range, as an experiment's do, but not outside the user's."""
    config = contender.config()
    values = {}
    for key, dimension in contender.space.items():
        if (default := OmegaConf.select(config, key)) is None:
            default = contender.null_values.get(key)
        is_movable = number(0, above=True).accepts(default) and default < INFINITE
        if isinstance(dimension, Range) and key not in contender.given and is_movable:
            values[key] = dimension.word(default)
        else:
            values[key] = find_nearest(dimension, default)
    return contender.inner.merge(values).sort()


def _lengthen_window(contender: Contender, defaults: Overrides) -> Overrides:
    if not (windows := find_declared(contender, WINDOW)):
        return defaults
    setting = defaults.merge({WINDOW: windows.word(float(defaults[WINDOW]) * _compute_growth(contender))})
    return setting if setting == defaults or contender.accepts(setting) else defaults


def _compute_growth(contender: Contender) -> float:
    return max(1.0, int(contender.config().workers) / FEW)
