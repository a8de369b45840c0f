"""Every setting's one declaration, from which validation, fingerprints, comparison, migration and quoting derive."""

from collections.abc import Mapping
from functools import cache
from typing import Any

from distopt.schema import cluster, dataset, groups, run
from distopt.schema.fields import TRAINING, Affects, Budget, Setting, Text
from distopt.settings import Check

__all__ = [
    "BUDGETS",
    "GROUPS",
    "IMPLIED",
    "RECORDED",
    "SAMPLE_BUDGETS",
    "SETTINGS",
    "VERSION_KEYS",
    "Affects",
    "Text",
    "affects",
    "checks",
    "enclosing",
    "find_idle",
    "is_searchable",
    "texts",
]

#: the groups whose choices are files in `conf/`
GROUPS = (
    *("optimizer", "compression", "fold", "attack", "local", "schedule", "topology"),
    *("model", "dataset", "launcher", "cluster", "experiment"),
)
SETTINGS = run.SETTINGS | groups.SETTINGS | cluster.SETTINGS | dataset.SETTINGS
VERSION_KEYS = frozenset(key for key, setting in SETTINGS.items() if setting.text & Text.VERSION)
IMPLIED = {key: setting.implied for key, setting in SETTINGS.items() if setting.implied is not None}
#: what distopt records in a run's configuration, with the values of a new run
RECORDED = {key: setting.recorded for key, setting in SETTINGS.items() if setting.recorded is not ...}
#: the settings that end a run by its length, and those of them that count samples, in their order of precedence
BUDGETS = tuple(key for key, setting in SETTINGS.items() if setting.budget)
SAMPLE_BUDGETS = tuple(key for key in BUDGETS if SETTINGS[key].budget is Budget.SAMPLES)


@cache
def enclosing(key: str) -> tuple[Setting, ...]:
    """Return the declarations of a dotted key and of its groups, the innermost first."""
    own = (SETTINGS[key],) if key in SETTINGS else ()
    return own + enclosing(key.rpartition(".")[0]) if key else ()


@cache
def affects(key: str, what: Affects) -> bool:
    """Return whether a setting has an effect; an unknown one, as of a later release, is taken to affect training."""
    return what in next((each.affects for each in enclosing(key)), TRAINING)


def find_idle(given: Mapping[str, Any]) -> dict[str, list[str]]:
    """Return those of a run's settings, by dotted key, that lack what their declaration `needs`, and what that is."""
    present = {f"{key}={value}" for key, value in given.items()}
    present |= {
        key for key, value in given.items() if value and (key not in SETTINGS or value != SETTINGS[key].neutral)
    }
    idle = {}
    for key in filter(SETTINGS.__contains__, given):
        needs = [need for need in SETTINGS[key].needs if need.partition("=")[0] in given]
        if needs and present.isdisjoint(needs):
            idle[key] = needs
    return idle


def is_searchable(key: str) -> bool:
    """Return whether the runs of one tuning may differ in a setting."""
    return all(setting.searchable and not setting.budget for setting in enclosing(key))


@cache
def checks(group: str, choice: str = "") -> dict[str, Check]:
    """Return the checks of a group's settings, by their keys within it."""
    own = {key.removeprefix(f"{group}."): each for key, each in SETTINGS.items() if key.startswith(f"{group}.")}
    return {key: each.check_by_choice.get(choice, each.check) for key, each in own.items() if each.check}


@cache
def texts(kinds: Text) -> frozenset[str]:
    """Return the keys whose values are text of any of some kinds."""
    return frozenset(key for key, each in SETTINGS.items() if each.text & kinds)
