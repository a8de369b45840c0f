"""A wide random search that tries to beat published settings. It shares no proposals with the search that found them.

Nothing here trains. Each trial changes the fastest known setting of a random condition, and gets seeds of its own.
"""

import math
from collections.abc import Callable, Hashable, Iterable, Mapping, Sequence
from itertools import count, cycle
from random import Random
from statistics import geometric_mean
from typing import Any, NamedTuple

from distopt.config.spaces import Choices, Range
from distopt.schema.overrides import Overrides
from distopt.search.tuning.starts import WINDOW
from distopt.settings import flat, shown

PLACES = 2  # under each condition, so many methods are challenged: the leader and the runner-up
REPLACES = 1.25  # a challenger that is so many times as fast on fresh seeds replaces the published setting
PROMISING = REPLACES**0.5  # the estimated gain from which a challenger gets these seeds
SEEDS = 3  # of a trial whose first run is the fastest so far; the others have one
PATIENCE = 1.5  # times the fastest known time, after which such a trial's later runs end
BREADTHS = (1.0, 0.4)  # of alternate trials: one draws nearly everything anew, the next stays closer
AT_END = 1 / 7  # the share of draws at each end of a linear range, since the best momentum is often there
DRAWS = 100  # for a trial, of which the first valid and new one counts


class Factor(NamedTuple):
    """Values within a factor of the present one."""

    most: float


class Dimension(NamedTuple):
    """How a hyperparameter is drawn."""

    values: Factor | Range | Choices
    share: float = 1.0  # of the widest trials that draw it; a `Factor` is drawn in every trial
    needs: str | None = None  # the hyperparameter without which it has no effect


DIMENSIONS = {
    WINDOW: Dimension(Factor(8)),
    "optimizer.learning_rate": Dimension(Factor(4)),
    "optimizer.momentum": Dimension(Range(0, 0.95)),
    "optimizer.gamma": Dimension(Range(1e-7, 0.1, log=True)),
    "optimizer.form": Dimension(Choices(("weight", "norm", "squared")), 0.3),
    "optimizer.commit": Dimension(Choices(("delta", "gradient")), 0.3),
    "local.learning_rate": Dimension(Factor(8)),
    "local.b1": Dimension(Range(0, 0.95)),
    "local.b2": Dimension(Choices(("0.8", "0.9", "0.95", "0.98", "0.99", "0.999")), 0.7),
    "local.eps": Dimension(Range(1e-8, 1e-3, log=True), 0.2),
    "local.on_pull": Dimension(Choices(("keep", "reset")), 0.2),
    "local.clip_norm": Dimension(Range(0.1, 10, log=True), 0.2),
    "local.max_norm": Dimension(Range(1, 10, log=True), 0.1),
    "local.weight_decay": Dimension(Range(1e-3, 1, log=True), 0.2),
    "local.coupled_decay": Dimension(Choices(("false", "true")), 0.3, needs="local.weight_decay"),
    "local.decayed": Dimension(Choices(("null", "matrices")), 0.3, needs="local.weight_decay"),
}


class Timed(NamedTuple):
    """A setting, and its time under one condition."""

    setting: Overrides
    time: float


class Trial[Condition: Hashable](NamedTuple):
    """A setting that was drawn."""

    setting: Overrides
    runs: int
    times: Mapping[Condition, float]  # geometric means over its runs; infinite if one of these was ended


class Defender[Condition: Hashable](NamedTuple):
    """A published method."""

    published: Mapping[Condition, Timed]
    #: returns the hyperparameters that may change, with their values under a setting; None if that is not valid
    read_values: Callable[[Overrides], Mapping[str, Any] | None]
    #: returns the times of a setting's run by its number; it may end once it is beyond the limit of every condition
    measure: Callable[[Overrides, int, Mapping[Condition, float]], Mapping[Condition, float]]
    longest_window: int


def read_hyperparameters(config: Mapping[str, Any]) -> dict[str, Any]:
    """Return the settings of a configuration's method and inner optimizer, without their names."""
    settings = flat({group: config[group] for group in ("optimizer", "local")})
    return {key: value for key, value in settings.items() if not key.endswith(".name")}


def run_challenge[Condition: Hashable](
    defender: Defender[Condition], trials: int, seed: str, suggested: Sequence[Overrides] = ()
) -> list[Trial[Condition]]:
    """Return the trials of some suggested settings, and of so many random ones."""
    random, breadths, numbers = Random(seed), cycle(BREADTHS), count()
    fastest = dict(defender.published)
    made: list[Trial[Condition]] = []
    for index in range(len(suggested) + trials):
        if index < len(suggested):
            setting = suggested[index]
        else:
            parent = [*fastest.values()][int(random.random() * len(fastest))].setting
            setting = _draw_valid(defender, parent, next(breadths), random, [trial.setting for trial in made])
        limits = {condition: timed.time for condition, timed in fastest.items()}
        made.append(trial := _race_setting(defender, setting, limits, numbers))
        fastest |= {key: Timed(setting, time) for key, time in trial.times.items() if time < limits[key]}
    return made


def borrow_settings[Condition: Hashable](
    defender: Defender[Condition], winners: Iterable[Overrides]
) -> list[Overrides]:
    """Return settings that give a method what won for other methods, as far as it has those hyperparameters.

    Each winner changes the published setting with the nearest window twice: wholly, and leaving what that has tuned.
    """
    published = [timed.setting for timed in defender.published.values()]
    borrowed = []
    for winner in winners:
        distances = [abs(math.log(int(setting[WINDOW]) / int(winner[WINDOW]))) for setting in published]
        own = published[distances.index(min(distances))]
        whole = winner.filter((defender.read_values(own) or {}).__contains__)
        untuned = {key: value for key, value in whole.items() if key == WINDOW or key not in own}
        borrowed += [own.merge(changes).sort() for changes in (whole, untuned)]
    known = {setting.sort() for setting in published}
    new = [setting for setting in dict.fromkeys(borrowed) if setting not in known]
    return [setting for setting in new if defender.read_values(setting) is not None]


def choose_challengers[Condition: Hashable](
    published: Mapping[Condition, Timed], trials: Sequence[Trial[Condition]]
) -> list[Overrides]:
    """Return the fastest trial's setting under each condition, if it promises to replace the published one."""
    challengers = []
    for condition, timed in published.items():
        times = [trial.times.get(condition, math.inf) for trial in trials]
        if PROMISING * min(times, default=math.inf) <= timed.time:
            challengers.append(trials[times.index(min(times))].setting)
    return [*dict.fromkeys(challengers)]


def _race_setting[Condition: Hashable](
    defender: Defender[Condition], setting: Overrides, limits: Mapping[Condition, float], numbers: Iterable[int]
) -> Trial[Condition]:
    """Run a setting on further seeds for as long as it is ahead under some condition, since a lead may be luck."""
    runs: list[Mapping[Condition, float]] = []
    for number in numbers:
        slack = PATIENCE if runs else 1.0
        runs.append(defender.measure(setting, number, {key: slack * limit for key, limit in limits.items()}))
        times = {key: _average_times([run[key] for run in runs]) for key in runs[0]}
        if len(runs) == SEEDS or all(time >= limits[key] for key, time in times.items()):
            break
    return Trial(setting, len(runs), times)


def _average_times(times: Sequence[float]) -> float:
    return math.inf if math.inf in times else geometric_mean(times)


def _draw_valid[Condition: Hashable](
    defender: Defender[Condition], parent: Overrides, breadth: float, random: Random, tried: Sequence[Overrides]
) -> Overrides:
    values = defender.read_values(parent) or {}
    for _ in range(DRAWS):
        setting = parent.merge(draw_changes(values, breadth, defender.longest_window, random)).sort()
        if setting not in tried and defender.read_values(setting) is not None:
            return setting
    raise RuntimeError(f"{parent}: {DRAWS} random changes gave no new, valid setting")


def draw_changes(values: Mapping[str, Any], breadth: float, longest_window: int, random: Random) -> dict[str, str]:
    """Return new values for some hyperparameters. `breadth` scales how many are drawn, and how far factors go."""
    changes: dict[str, str] = {}
    for key, (space, share, needs) in DIMENSIONS.items():
        if key not in values:
            continue
        place = random.random()
        if isinstance(space, Factor):
            number = values[key] * space.most ** (breadth * (2 * place - 1))
            changes[key] = _round_window(number, longest_window) if key == WINDOW else f"{number:.3g}"
        elif random.random() < breadth * share and (needs is None or needs in changes or values[needs]):
            changes[key] = _pick_value(space, place)
    return {key: text for key, text in changes.items() if text != shown(values[key])}


def _pick_value(space: Range | Choices, place: float) -> str:
    if isinstance(space, Choices):
        return space.values[int(place * len(space.values))]
    if not space.log:
        place = min(1.0, max(0.0, (place - AT_END) / (1 - 2 * AT_END)))
    return f"{space.at(place):.2g}"


def _round_window(window: float, longest: int) -> str:
    return str(min(longest, 2 ** max(0, round(math.log2(window)))))
