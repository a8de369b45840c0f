"""Special cases: the settings with which a contender is a simpler method, at that method's best."""

from collections.abc import Iterator, Mapping, Sequence
from itertools import product

from omegaconf import OmegaConf

from distopt.analysis.goal import Goal
from distopt.analysis.tuning.tuned import Tuned
from distopt.config.spaces import Choices, Inclusion
from distopt.schema.overrides import Overrides
from distopt.search.tuning.contenders import WINDOW, Contender

LOCAL_SGD = "averaging"


def special_cases(
    contender: Contender, contenders: Sequence[Contender], found: Mapping[str, Tuned], goal: Goal
) -> tuple[dict[str, Overrides], dict[str, Overrides]]:
    """Return the settings to try, by the name of the included method; and the included contenders' own settings.

    An included method that is tuned too lends its best setting for which the relation holds. Otherwise the contender's
    own best setting is moved into the special case. Settings that the user has fixed are never changed.

    Args:
        contender: whose special cases are wanted.
        contenders: all of the tuning.
        found: their trials, by label.
        goal: that ranks trials.
    """
    best = found[contender.label].list_best_first(goal)[0].setting
    tried, included = {}, {}
    for relation in contender.includes:
        if not contender.permits(relation.set):
            continue
        point = best
        if goal.target is None and relation.other == LOCAL_SGD:
            point = _adopt_baseline(contender, best, contenders, found, goal)
        for other, setting in _lent(contender, relation, contenders, found, goal):
            point = adopt_setting(best, setting)
            included[other.label] = setting
        if contender.accepts(setting := reduced(contender, point, relation)):
            tried[relation.other] = setting
    return tried, included


def _adopt_baseline(
    contender: Contender, best: Overrides, contenders: Sequence[Contender], found: Mapping[str, Tuned], goal: Goal
) -> Overrides:
    """Return a setting with the best inner ones of data-parallel training, which local SGD equals with one worker.

    Those of the contender itself suit its outer optimizer, and a search for a final value has no trials to adapt them.
    """
    inner = contender.config(best).local.name
    for other in contenders:
        lent = found[other.label].list_best_first(goal)[0].setting
        has_same_inner = other.config(lent).local.name == inner and other.space.keys() - {WINDOW} <= best.keys()
        lent = best.filter(lambda key: key == "local").merge(lent.without("optimizer"))
        if other.is_data_parallel and has_same_inner and contender.permits(lent):
            return adopt_setting(best, lent)
    return best


def choose_lent_setting(contender: Contender, search: Tuned, goal: Goal) -> Overrides | None:
    """Return the setting from which the search on a neighbouring workload starts; None if there is no good one.

    It is the best one, apart from special cases outside the search space. No search would find its way back from
    there, and so the method itself would never be tried.
    """
    if search.chosen is None or not search.has_scored:
        return None
    others = [trial.setting for trial in search.list_best_first(goal) if not trial.failed]
    for setting in (search.chosen, *others):
        if not any(_is_beyond_space(contender, key, value) for key, value in setting.items()):
            return setting
    return None


def _is_beyond_space(contender: Contender, key: str, value: str) -> bool:
    """Return whether a special case has set a key that is not searched, or set it outside its space."""
    dimension = contender.space.get(key)
    if dimension is None:
        return any(key in relation.set for relation in contender.includes)
    if not contender.is_special(key, value):
        return False
    if isinstance(dimension, Choices):
        return value not in dimension.values
    return value == "null" or not dimension.low <= float(value) <= dimension.high


def list_included(
    contender: Contender, contenders: Sequence[Contender], chosen: Mapping[str, Overrides | None]
) -> list[str]:
    """Return the labels of the contenders that, at their `chosen` settings, are special cases of one."""
    labels = []
    for relation, other in product(contender.includes, contenders):
        setting = chosen[other.label]
        if setting is None or not (contender.permits(relation.set) and is_included(contender, relation, other)):
            continue
        if other.has(setting, relation.when):
            labels.append(other.label)
    return labels


def simplifications(method: Contender) -> list[Inclusion]:
    """Return the special cases that hold at every window, and that the user's settings permit."""
    return [each for each in method.includes if not each.when and method.permits(each.set)]


def adopt_setting(setting: Overrides, other: Overrides) -> Overrides:
    """Return a setting with another method's inner optimizer, and its values of the keys that both have."""
    return setting.without("local").merge(other.select("local"), other.filter(lambda key: key in setting))


def is_included(contender: Contender, relation: Inclusion, other: Contender) -> bool:
    """Return whether another contender is the included method, under the same conditions."""
    theirs = other.overrides.filter(lambda key: key != "optimizer").subtract(relation.when)
    ours = contender.overrides.without("optimizer").subtract(relation.when)
    same_conditions = ours.items() <= theirs.items() <= contender.overrides.items()
    return same_conditions and other.config().optimizer.name == relation.other


def reduced(contender: Contender, setting: Overrides, relation: Inclusion) -> Overrides:
    """Return a setting that is moved into a special case; values that depend on other settings become numbers."""
    config = contender.config(setting, relation.set)
    resolved = {key: f"{OmegaConf.select(config, key):g}" for key, value in relation.set.items() if "${" in value}
    return setting.merge(relation.set, resolved).sort()


def _lent(
    contender: Contender, relation: Inclusion, contenders: Sequence[Contender], found: Mapping[str, Tuned], goal: Goal
) -> Iterator[tuple[Contender, Overrides]]:
    """Yield the contender that is the included method under the same conditions, if any, with its best setting."""
    for other in contenders:
        if not is_included(contender, relation, other):
            continue
        order = found[other.label].list_best_first(goal)
        if trial := next((each for each in order if other.has(each.setting, relation.when)), None):
            yield other, trial.setting
            return
