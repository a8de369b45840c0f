"""Text from `${oc.env:NAME}` may be a secret, so files have its expression, and a run a hash of its value.

A checked configuration has the values, and an entry `KEY=JSON` in `from_environment` for each expression. An entry
spells `${` as `%{`, which OmegaConf leaves alone.
"""

import hashlib
import json
import re
from collections.abc import Callable, Mapping, Sequence
from contextlib import suppress
from typing import Any

from omegaconf import OmegaConf
from omegaconf.errors import OmegaConfBaseException

from distopt import plugins
from distopt.errors import ConfigError
from distopt.schema import GROUPS, SETTINGS
from distopt.settings import changed, flat
from distopt.system import secrets
from distopt.system.files.untrusted import reason

KEY, RESOLVER = "from_environment", "oc.env:"
HASHES = "environment"  # the entry of `run.json` that has `hash_values`
#: settings that name a column, which the results show anyway
PUBLIC = ("metric", "stop.metric", "evaluate.maximize", "evaluate.minimize")
NO_TEXT = ("arrays", "pictures")  # entries of a page
_INTERPOLATION = re.compile(r"(\$\{(?:[^{}]|\{[^{}]*\})*\})")
_UNSET = re.compile(r"Environment variable '(.+?)' not found")


def list_entries(unresolved: Mapping[str, Any], resolved: Mapping[str, Any]) -> list[str]:
    """Return the entries of a configuration, also for settings that refer to one from the environment."""
    expressions = {key: value for key, value in flat(unresolved).items() if "${" in str(value)}
    values = {key: _select(resolved, key) for key in expressions}
    private = [key for key in expressions if is_free_text(key, values[key])]
    direct = [key for key in private if RESOLVER in str(expressions[key])]
    texts = [text for key in direct for text in _list_texts(values[key])]
    entries = [*resolved[KEY]]
    for key in private:
        if any(secret in text for text in _list_texts(values[key]) for secret in texts):
            entries.append(f"{key}={json.dumps(expressions[key])}".replace("${", "%{"))
    return [*dict.fromkeys(entries)]


def read_expressions(config: Mapping[str, Any]) -> dict[str, Any]:
    """Return the expressions of the values that a configuration has, by dotted key."""
    expressions = {}
    with suppress(AttributeError, TypeError, ValueError):  # a foreign folder may hold anything
        for entry in config.get(KEY, ()):
            key, _, text = entry.partition("=")
            if is_free_text(key, _select(config, key)):
                expressions[key] = json.loads(text.replace("%{", "${"))
    return expressions


def is_free_text(key: str, value: Any) -> bool:
    """Return whether a setting can hold a secret: its value has text, is no choice among names, and names no code."""
    check = SETTINGS[key].check if key in SETTINGS else None
    is_name = key in PUBLIC or key.removesuffix(".name") in GROUPS or plugins.KEYS.fullmatch(key)
    example = ["any text"] if isinstance(value, list) else "any text"
    return bool(_list_texts(value)) and not is_name and (check is None or check.accepts(example))


def conceal_config(config: Mapping[str, Any]) -> dict[str, Any]:
    """Return a checked configuration as it is stored."""
    expressions = read_expressions(config)
    return changed(config, {**expressions, KEY: []}) if config.get(KEY) else dict(config)


def conceal_messages(value: Any, config: Mapping[str, Any], expressions: Mapping[str, Any] | None = None) -> Any:
    """Return nested containers whose sentences have expressions, by default a configuration's, for its values."""
    replacements = list_secrets(config, expressions)

    def conceal(text: str) -> str:
        return secrets.replace_values(text, replacements) if " " in text else text

    return map_texts(value, conceal) if replacements else value


def list_secrets(config: Mapping[str, Any], expressions: Mapping[str, Any] | None = None) -> dict[str, str]:
    """Return expressions by their values: those of whole settings, and of each variable within them.

    Left out is what `output` has, since a command must say where its results are.
    """
    found: dict[str, str] = {}
    for key, expression in (read_expressions(config) if expressions is None else expressions).items():
        found |= _pair_values(expression, _select(config, key))
    output = str(config.get("output"))
    return secrets.add_encodings({value: expression for value, expression in found.items() if value not in output})


def _pair_values(expression: Any, value: Any) -> dict[str, str]:
    """Return the interpolations of a setting by their values. These need no variables, which other nodes lack."""
    if isinstance(expression, Mapping) and isinstance(value, Mapping):
        expression, value = [*expression.values()], [value.get(key) for key in expression]
    if isinstance(expression, list) and isinstance(value, list):
        return {
            text: each for pair in zip(expression, value, strict=False) for text, each in _pair_values(*pair).items()
        }
    parts = _INTERPOLATION.split(str(expression))
    if len(parts) == 1:
        return {}
    found = dict.fromkeys(_list_texts(value), str(expression))
    if isinstance(value, str) and (match := re.fullmatch("(.*)".join(map(re.escape, parts[::2])), value, re.DOTALL)):
        found |= {text: part for text, part in zip(match.groups(), parts[1::2], strict=True) if RESOLVER in part}
    return found


def is_way_to_data(key: str) -> bool:
    """Return whether a setting's value from the environment matters only by the samples that it gives."""
    return key == "dataset.root" or key.startswith("dataset.arguments.")


def conceal_ways_to_data(config: Mapping[str, Any]) -> dict[str, Any]:
    """Return a configuration that is the same with a renewed token, or with its data in another folder."""
    ways = {key: expression for key, expression in read_expressions(config).items() if is_way_to_data(key)}
    return changed(config, ways) if ways else dict(config)


def hash_values(config: Mapping[str, Any], keys: Sequence[str] | None = None) -> dict[str, str]:
    """Return short hashes of some values of a configuration, by default of those that came from the environment."""
    keys = [*read_expressions(config)] if keys is None else keys
    decisive = conceal_ways_to_data(config)
    return {key: hash_value(_select(decisive, key)) for key in keys}


def hash_value(value: Any) -> str:
    """Return a hash that tells a few values apart, and is too short to confirm a guess among many."""
    return hashlib.sha256(str(value).encode()).hexdigest()[:8]


def resolve_settings(stored: Mapping[str, Any], keys: Sequence[str]) -> dict[str, Any]:
    """Return a stored configuration with the values that some of its expressions have now; raises ConfigError."""
    if not keys:
        return dict(stored)
    config, values = OmegaConf.create(dict(stored)), {}
    for key in keys:
        try:
            value = OmegaConf.select(config, key)
            values[key] = OmegaConf.to_container(value, resolve=True) if OmegaConf.is_config(value) else value
        except OmegaConfBaseException as error:
            raise ConfigError(describe_unresolved(key, error)) from None
    return changed(stored, values)


def list_concealed(info: Mapping[str, Any], group: str | None = None) -> list[str]:
    """Return the settings that a run has stored as expressions, or those of one group, given its `run.json`."""
    return [key for key in info.get(HASHES) or () if group in (None, key.partition(".")[0])]


def describe_unresolved(key: str, error: BaseException) -> str:
    """Return why a setting's interpolation has no value."""
    if unset := _UNSET.search(str(error)):
        return f"{key}: takes its value from the environment variable {unset[1]}, which is not set; set it"
    return f"{key}: cannot be resolved ({reason(error)})"


def map_texts(value: Any, change: Callable[[str], str]) -> Any:
    """Return nested containers with every text changed."""
    if isinstance(value, str):
        return change(value)
    if isinstance(value, Mapping):
        return {key: each if key in NO_TEXT else map_texts(each, change) for key, each in value.items()}
    if isinstance(value, Sequence):
        items = [map_texts(each, change) for each in value]
        return value._make(items) if hasattr(value, "_make") else items
    return value


def _select(config: Any, key: str) -> Any:
    """Return a setting, which may be a mapping; None if there is none."""
    for name in key.split("."):
        config = config.get(name) if isinstance(config, Mapping) else None
    return config


def _list_texts(value: Any) -> list[str]:
    if isinstance(value, Mapping | list):
        items = value.values() if isinstance(value, Mapping) else value
        return [text for item in items for text in _list_texts(item)]
    return [value] if value and isinstance(value, str) else []
