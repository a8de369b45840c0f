"""The *request* of a configuration: the keys of the settings that affect results, and that the user has set.

It has no values, which may be secrets. An override counts whatever its value. A file or a whole configuration may
repeat every default, so it counts by what it changes.
"""

from collections.abc import Mapping
from contextlib import suppress
from functools import cache
from typing import Any

from distopt.schema import GROUPS, SETTINGS, Affects, affects
from distopt.schema.choices import descriptions, packaged, read_default_choices, read_defaults
from distopt.settings import flat

REQUEST = "request"
#: the settings that distopt gives a model from the user's code, with their defaults
OWN_MODEL = {"precision": "float32", "sharding": "none", "statistics": "recompute"}
#: the values that a choice gets for the settings that its file lacks
NEUTRAL = {key: setting.neutral for key, setting in SETTINGS.items() if setting.neutral is not ...}


def list_changed_keys(settings: Mapping[str, Any]) -> list[str]:
    """Return the keys of the dotted settings that affect results, and do not have the default of their own choice."""
    defaults = read_chosen_defaults(settings)
    decisive = [key for key in settings if affects(key, Affects.ROW)]
    return [key for key in decisive if not _is_equal(settings[key], defaults.get(key))]


def read_chosen_defaults(settings: Mapping[str, Any]) -> dict[str, Any]:
    """Return what the packaged files give the choices among some dotted settings."""
    defaults = NEUTRAL | flat(packaged("config"))
    for key, choice in settings.items():
        if key.endswith(".name") and key != "experiment.name":
            defaults |= _read_choice(key.removesuffix(".name"), str(choice))
    return defaults


@cache
def _read_choice(place: str, choice: str) -> dict[str, Any]:
    """Return the defaults of the choice of a group, or of a compressor within one, such as `optimizer.encoder`."""
    group = place if place in GROUPS else "compression"
    if choice not in descriptions(group):  # the user's own
        if group == "model":
            return flat({"model": OWN_MODEL})
        choice = read_default_choices()[group]
    defaults = read_defaults(group, choice) | {f"{group}.name": read_default_choices()[group]}
    return {key.replace(group, place, 1): value for key, value in defaults.items()}


def _is_equal(value: Any, default: Any) -> bool:
    with suppress(TypeError, ValueError, OverflowError):
        return float(value) == float(default)  # YAML 1.1 reads 1e9 as text
    return str(value) == str(default)
