"""Which settings took their text from `${oc.env:NAME}`. It may be a secret, so reports show the expression instead.

The setting `from_environment` has an entry `KEY=JSON` for each. It spells `${` as `%{`, which OmegaConf leaves alone.
"""

import json
from collections.abc import Mapping
from contextlib import suppress
from typing import Any

from distopt import plugins
from distopt.schema import GROUPS, SETTINGS
from distopt.settings import flat

KEY, RESOLVER = "from_environment", "oc.env:"


def list_entries(unresolved: Mapping[str, Any], resolved: Mapping[str, Any]) -> list[str]:
    """Return the entries of a configuration, also for settings that refer to one from the environment."""
    values, entries = flat(resolved), [*resolved[KEY]]
    expressions = {key: value for key, value in flat(unresolved).items() if "${" in str(value)}
    direct = [key for key in expressions if RESOLVER in str(expressions[key])]
    secrets = [str(values[key]) for key in direct if is_free_text(key, values.get(key))]
    for key, expression in expressions.items():
        if is_free_text(key, values.get(key)) and any(secret in str(values[key]) for secret in secrets):
            entries.append(f"{key}={json.dumps(expression)}".replace("${", "%{"))
    return [*dict.fromkeys(entries)]


def read_expressions(config: Mapping[str, Any]) -> dict[str, Any]:
    """Return the expressions of a stored configuration, by dotted key."""
    expressions = {}
    with suppress(AttributeError, TypeError, ValueError):  # a foreign folder may hold anything
        for entry in config.get(KEY, ()):
            key, _, text = entry.partition("=")
            expressions[key] = json.loads(text.replace("%{", "${"))
    return expressions


def is_free_text(key: str, value: Any) -> bool:
    """Return whether a setting can hold a secret: its value is no number, no choice among names, and names no code."""
    check = SETTINGS[key].check if key in SETTINGS else None
    is_name = key.removesuffix(".name") in GROUPS or plugins.KEYS.fullmatch(key)
    example = ["any text"] if isinstance(value, list) else "any text"
    return bool(value) and isinstance(value, str | list) and not is_name and (check is None or check.accepts(example))
