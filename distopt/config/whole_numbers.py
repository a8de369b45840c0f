"""Reads a number such as 2.6e9 as an integer, where a setting takes whole numbers."""

from collections.abc import Mapping
from typing import Any

from distopt.schema import GROUPS, SETTINGS
from distopt.schema.choices import descriptions, packaged, read_defaults
from distopt.settings import MOST, Check, flat


def convert_whole_numbers(config: Mapping[str, Any]) -> dict[str, Any]:
    """Return a configuration with integers in place of such floats. The user's own code gets its values as given."""
    return _convert_section(config, "", flat(packaged("config")))


def convert_for_check(value: Any, check: Check) -> Any:
    """Return a value with integers in place of such floats, if a check asks for whole numbers."""
    integers = _make_integers(value)
    takes_integers = check.accepts(integers) or (check.accepts(MOST) and not check.accepts(float(MOST)))
    return integers if takes_integers and not check.accepts(value) else value


def _convert_section(section: Mapping[str, Any], prefix: str, defaults: Mapping[str, Any]) -> dict[str, Any]:
    group = prefix.partition(".")[0]
    if group in GROUPS and str(section.get("name")) in descriptions(group):  # also a choice within another one
        prefix = f"{group}."
        defaults = read_defaults(group, section["name"])
    converted = dict(section)
    for name, value in section.items():
        key = f"{prefix}{name}"
        if isinstance(value, dict):
            converted[name] = _convert_section(value, f"{key}.", defaults)
        elif isinstance(value, float | list):
            converted[name] = _convert_setting(key, value, defaults)
    return converted


def _convert_setting(key: str, value: Any, defaults: Mapping[str, Any]) -> Any:
    """Return a value as its setting's check asks for it; if its factory checks it, with the type of its default."""
    setting = SETTINGS.get(key)
    if setting and setting.check:
        return convert_for_check(value, setting.check)
    if key not in defaults:
        return value
    default = defaults[key]
    examples = default if isinstance(default, list) else [default]
    is_count = (setting and setting.is_count) or {*map(type, examples)} == {int}
    return _make_integers(value) if is_count else value


def _make_integers(value: Any) -> Any:
    """Return a value with its floats that have no fraction as integers."""
    if isinstance(value, list):
        return [_make_integers(item) for item in value]
    return int(value) if isinstance(value, float) and value.is_integer() else value
