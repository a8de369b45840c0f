"""The points of a tuned curve: the combinations of values at which every method is tuned."""

import os
import re
from itertools import product
from typing import NamedTuple

from distopt.analysis.labels import natural_key
from distopt.config import request
from distopt.errors import ConfigError, listed
from distopt.schema import Affects, affects, is_searchable
from distopt.schema.overrides import NO_OVERRIDES, Overrides
from distopt.search.tuning import settings

BY = "by"
MOST_KEYS, MOST_VALUES = 2, 100
LONGEST_NAME = 100  # of a folder's part for one key
EXAMPLES = {"cluster": "wan,stragglers", "workers": "4,8,16"}
#: the keys that give no curve, each with the reason and the remedy
REFUSED = {
    "optimizer": "each optimizer is tuned by itself anyway; name a setting, or leave by out",
    "seed": "each result is an average over seeds; for more of them, give final_seeds=12 or searches=3",
    "launcher": "simulated and real seconds are not compared; tune with each launcher by itself",
}


class Point(NamedTuple):
    """One value of each listed key."""

    name: str  # of its folder; empty if nothing is listed
    values: dict[str, str]  # as people read them
    request: Overrides  # all overrides of its runs


def split_keys(overrides: Overrides) -> tuple[list[str], Overrides]:
    """Return the keys that `by` names, and the other overrides."""
    names = re.findall(r"[^\s,'\"\[\]]+", overrides.get(BY, ""))
    return [name for name in dict.fromkeys(names) if name != "null"], overrides.filter(lambda key: key != BY)


def list_points(named_keys: list[str], overrides: Overrides, folder: str | None) -> list[Point]:
    """Return the points of the keys that `by` names, and of the lists that cannot be searched; raises ConfigError."""
    keys = _choose_keys(named_keys, overrides)
    if not keys:
        return [Point("", {}, overrides)]
    lists = {key: _read_list(key, overrides[key]) for key in keys}
    points = []
    for combination in product(*lists.values()):
        values = dict(zip(keys, combination, strict=True))
        spelled = {key: lists[key][value] for key, value in values.items()}
        name = "_".join(_name_folder(key, values[key]) for key in sorted(keys))
        points.append(Point(name, values, overrides.merge(spelled)))
    return _omit_inapplicable(points, folder)


def _choose_keys(named_keys: list[str], overrides: Overrides) -> list[str]:
    lists = request.select_sweeps(overrides)
    for key in named_keys:
        _check_named_key(key, overrides, lists)
    unsearchable = [key for key in sorted(lists) if not is_searchable(key) and _gives_curve(key)]
    keys = [key for key in unsearchable if key not in named_keys] + named_keys
    if len(keys) > MOST_KEYS:
        given = " ".join(f"{key}={overrides[key]}" for key in keys)
        raise ConfigError(f"{given}: a tuning goes over at most {MOST_KEYS} settings; give the others one value")
    return keys


def _gives_curve(key: str) -> bool:
    return key not in REFUSED and affects(key, Affects.ROW)


def _check_named_key(key: str, overrides: Overrides, lists: Overrides) -> None:
    if key in REFUSED:
        raise ConfigError(f"{BY}={key}: {REFUSED[key]}")
    if key in settings.CHECKS:
        raise ConfigError(f"{BY}={key}: belongs to the tuning, and not to its runs; tune with each {key} by itself")
    if key in lists and not _gives_curve(key):
        raise ConfigError(f"{BY}={key}: all are tuned on the same {key}; give one, and name another setting")
    if key in lists:
        return
    if key in overrides:
        raise ConfigError(f"{BY}={key}: {key}={overrides[key]} is one value; list several, separated by commas")
    remedy = f"list them, as in {key}={EXAMPLES.get(key, 'A,B,C')}"
    if others := list(filter(_gives_curve, lists)):
        remedy += f", or name a setting that has a list: {listed(others)}"
    raise ConfigError(f"{BY}={key}: no setting of the runs has this name and a list of values; {remedy}")


def _read_list(key: str, text: str) -> dict[str, str]:
    """Return the spelling of each value by its shortest form, in ascending order."""
    spellings = request.list_values(key, text, MOST_VALUES + 1)
    if not 0 < len(spellings) <= MOST_VALUES:
        example = f"{key}={EXAMPLES.get(key, 'A,B,C')}"
        raise ConfigError(f"{key}={text}: give a list of up to {MOST_VALUES}, such as {example}")
    unquoted = [re.sub(r"\\(.)", r"\1", spelling.strip("'\"")) for spelling in spellings]
    common_folder = os.path.commonprefix(unquoted).rpartition("/")[0] + "/"  # noqa: RUF071 - values may be no paths
    by_value = {}
    for plain, spelling in zip(unquoted, spellings, strict=True):
        value = re.sub(r"^(-?\d+)\.0$", r"\1", plain.removeprefix(common_folder))
        by_value[value] = spelling
    if len({_name_folder(key, value) for value in by_value}) < len(by_value):
        raise ConfigError(f"{key}={text}: two values would share a folder; give them names that differ in letters")
    return {value: by_value[value] for value in sorted(by_value, key=natural_key)}


def _name_folder(key: str, value: str) -> str:
    return re.sub(r"[^\w.-]+", "-", f"{key}={value}")[:LONGEST_NAME]


def _omit_inapplicable(points: list[Point], folder: str | None) -> list[Point]:
    """Return points without the settings that only the methods of others have, as `compression.share` with `int8`."""
    applicable = [request.select_applicable(point.request, NO_OVERRIDES, folder) for point in points]
    known = set().union(*applicable)
    kept = []
    for point, own in zip(points, applicable, strict=True):
        unknown = point.request.filter(lambda key: key not in known)  # which is refused with its own message
        kept.append(point._replace(request=own.merge(unknown)))
    return kept
