"""The inverse of composing: overrides that give a stored configuration again.

Nothing here imports the code that a configuration names, since a report may be of somebody else's runs.
"""

import re
from collections.abc import Collection, Iterator, Mapping
from typing import Any

from omegaconf import OmegaConf

from distopt.config import code_choices, model_files
from distopt.config.composition import base
from distopt.config.recorded import PLACE
from distopt.config.validation import resolve_context
from distopt.schema import GROUPS, RECORDED, SETTINGS
from distopt.schema.choices import descriptions, read_default_choices, read_defaults, read_presets
from distopt.schema.request import OWN_MODEL
from distopt.schema.run import GLOBAL_BATCH
from distopt.schema.simulated import is_simulated
from distopt.schema.spelling import spell_override
from distopt.settings import changed, flat


def spell_configuration(config: Mapping[str, Any], searched: Collection[str] = ()) -> list[str]:
    """Return the overrides that compose to a configuration without the user's own files, the method's first.

    The `searched` numbers are spelled out even at their defaults.
    """
    stored = {key: value for key, value in config.items() if key not in PLACE}
    if stored["launcher"]["name"] == "ray":  # a cluster model would select the simulator
        usual = read_defaults("cluster", read_default_choices()["cluster"])
        values = flat(stored)
        stored = changed(stored, {key: usual[key] for key in usual if key in values and is_simulated(key, values[key])})
    if stored.get(GLOBAL_BATCH):
        del stored["batch_size"]
    choices = _find_choices(stored)
    defaults = _compose_defaults(stored, choices)
    own_places = tuple(f"{_locate_choice(key)}." for key, name in choices.items() if not _is_packaged(key, name))
    overrides = [spell_override(key, name) for key, name in choices.items()]
    overrides += _list_changes(stored, defaults, own_places)
    values, spelled = flat(stored), {override.partition("=")[0].lstrip("+") for override in overrides}
    numbers = [key for key in searched if key not in spelled and type(values.get(key)) in (int, float)]
    overrides += [spell_override(key, values[key]) for key in numbers]
    return sorted(overrides, key=_order_override)


def _find_choices(config: Mapping[str, Any]) -> dict[str, str]:
    """Return the optimizer, and each choice that it does not imply, also those within another choice."""
    values, choices = flat(config), {"optimizer": config["optimizer"]["name"]}
    is_packaged = _is_packaged("optimizer", choices["optimizer"])
    implied = read_presets(choices["optimizer"]) if is_packaged else read_default_choices()
    choices |= _select_other_choices(values, {**implied, **choices})
    while changes := _select_other_choices(values, {**_read_implied_choices(choices), **choices}):
        choices |= changes
    return choices


def _read_implied_choices(choices: Mapping[str, str]) -> dict[str, Any]:
    hydra, _ = base(_spell_packaged(choices))
    return dict(hydra.runtime.choices)


def _select_other_choices(values: Mapping[str, Any], implied: Mapping[str, Any]) -> dict[str, str]:
    """Return the stored choices that differ from implied ones. A cluster's name may be that of no choice."""
    choices = {}
    for key, implied_name in implied.items():
        group, name = key.partition("@")[0], values.get(f"{_locate_choice(key)}.name")
        if group not in GROUPS or name in (None, implied_name):
            continue
        if _is_packaged(key, name) or group in code_choices.MARKS or model_files.names_code(name):
            choices[key] = name
    return choices


def _compose_defaults(config: Mapping[str, Any], choices: Mapping[str, str]) -> dict[str, Any]:
    """Return what choices alone compose to. Of one that names code only the name is known."""
    defaults: Any = OmegaConf.to_container(base(_spell_packaged(choices))[1])
    for key, name in choices.items():
        if not _is_packaged(key, name):
            common = OWN_MODEL if key == "model" else {}
            defaults = changed(defaults, {_locate_choice(key): {"name": name, **common}})
    derived = {key: value for key, value in flat(defaults).items() if "${" in str(value)}
    resolver = OmegaConf.create(changed(config, derived))
    return resolve_context(changed(defaults, {key: OmegaConf.select(resolver, key) for key in derived}))


def _list_changes(
    wanted: Mapping[str, Any], defaults: Mapping[str, Any], own_places: tuple[str, ...], prefix: str = ""
) -> Iterator[str]:
    """Yield the overrides that turn defaults into the wanted settings; below `own_places` every key exists."""
    for name, value in wanted.items():
        key = f"{prefix}{name}"
        if key in RECORDED:
            continue
        if name not in defaults:
            if key.startswith(own_places):
                yield spell_override(key, value)
            elif key not in SETTINGS or value != SETTINGS[key].neutral:
                yield spell_override(f"+{key}", value)
        elif isinstance(value, Mapping) and isinstance(defaults[name], Mapping):
            yield from _list_changes(value, defaults[name], own_places, f"{key}.")
        elif value != defaults[name]:
            yield spell_override(key, value)


def _spell_packaged(choices: Mapping[str, str]) -> list[str]:
    return [f"{key}={name}" for key, name in choices.items() if _is_packaged(key, name)]


def _is_packaged(key: str, name: str) -> bool:
    return name in descriptions(key.partition("@")[0])


def _locate_choice(key: str) -> str:
    """Return where a choice puts its settings: `optimizer.encoder` for `compression@optimizer.encoder`."""
    return key.rpartition("@")[2]


def _order_override(override: str) -> int:
    group = re.split(r"[.=]", _locate_choice(override.partition("=")[0]).lstrip("+~"))[0]
    return GROUPS.index(group) if group in GROUPS else len(GROUPS)
