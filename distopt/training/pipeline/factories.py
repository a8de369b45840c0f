"""Parts of an experiment from their settings: made once for equal settings, or anew for traced ones."""

import inspect
import json
from collections.abc import Callable, Hashable, Mapping
from functools import lru_cache
from typing import Any

from distopt import models, optimizers, plugins
from distopt.compat.corrections import RANDOM_MASKS
from distopt.optimizers import compression, local, schedules
from distopt.rules import modes
from distopt.schema.run import RELEASE
from distopt.training.pipeline.outages import has_partial_participation


def once(make: Callable[..., Any], *arguments: Any) -> Any:
    """Call `make` once for equal arguments, so that equal experiments have the same functions and share programs.

    Code that was edited since, as in a notebook, is made again.
    """
    group = {models.build: "model", local.build: "local", schedules.build: "schedule"}.get(make)
    named = {group: arguments[0]} if group else arguments[0] if make is optimizers.from_config else {}
    settings = [json.dumps(each, sort_keys=True) if isinstance(each, Mapping) else each for each in arguments]
    key = make, plugins.version(named), *settings
    if key not in _built:
        _built[key] = make(*arguments)
    return _built[key]


def forget(make: Callable[..., Any], settings: Mapping[str, Any]) -> None:
    """Let `once` make again what it has made of some settings, which were its first argument."""
    text = json.dumps(settings, sort_keys=True)
    for key in [key for key in _built if key[0] is make and key[2] == text]:
        del _built[key]


_built: dict[tuple[Hashable, ...], Any] = {}
_signature = lru_cache(inspect.signature)


def anew(make: Callable[..., Any], *arguments: Any) -> Any:
    """Call `make`: settings that are arguments of a program must not outlive it."""
    return make(*arguments)


Build = Callable[..., Any]
"""`once` or `anew`."""


def rules_of(config: Mapping[str, Any]) -> dict[str, Any]:
    """Return the settings that decide the rules.

    The window is none of them, as launchers read it, unless fragments overlap it or the factory asks for it.
    """
    named = ("optimizer", "compression", "fold", "attack", "fragments", "quorum", "diagnostics", "workers", "clients")
    found = {key: config.get(key) for key in named} | {"local": {"on_pull": config["local"].get("on_pull")}}
    if has_partial_participation(config):
        found["partial_participation"] = True
    if (shards := count_coded_shards(config)) > 1:
        found["shards"] = shards
    if not RANDOM_MASKS.is_in(release := config.get("release", RELEASE)):
        found |= {group: _name_release_of_masks(found[group], release) for group in ("optimizer", "compression")}
    factory = optimizers.factory(config["optimizer"]["name"])
    signature = _signature if inspect.isfunction(factory) else inspect.signature  # others need not be hashable
    if not ("window" in signature(factory).parameters or (found["fragments"] or {}).get("overlap")):
        found["optimizer"] = {**found["optimizer"], "window": 1}
    return found


def count_coded_shards(config: Mapping[str, Any]) -> int:
    """Return for how many shards a message is compressed separately: in real runs and their replays, else for one."""
    launcher = config.get("launcher", {})
    settings = config["compression"]
    if settings["name"] == "none" or compression.find_unshardable(settings):
        return 1
    if launcher.get("name") == "replay":
        return int(launcher.get("servers", 1))
    return modes.servers(config) if launcher.get("name") == "ray" else 1


def _name_release_of_masks(settings: Any, release: str) -> Any:
    """Return settings in which every random-k, also as the encoder of another method, draws a release's masks."""
    if not isinstance(settings, Mapping):
        return settings
    nested = {key: _name_release_of_masks(value, release) for key, value in settings.items()}
    return nested | {"release": release} if settings.get("name") == "randomk" else nested
