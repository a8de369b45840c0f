"""What a YAML file would say of an optimizer, an inner optimizer or another part, read from its function."""

from collections.abc import Callable, Mapping
from functools import partial
from typing import Any

import optax
from omegaconf import MISSING

from distopt import optimizers, plugins
from distopt.errors import ConfigError, listed
from distopt.optimizers import local
from distopt.optimizers.local import others
from distopt.plugins import parts
from distopt.rules import DistributedOptimizer, layout
from distopt.schema.choices import packaged
from distopt.settings import MOMENTA, STEP_SIZES, number, shown
from distopt.system.signatures import read_signature

WINDOW, WINDOWS = 10, (1, 50, "log")  # as the packaged asynchronous methods have them
RESERVED = ("name", "tune", "defaults")  # keys of a group's file that are no arguments
OPTAX_MOMENTA = ("b1", "momentum")  # what the functions of optax call the decay of their first moment
DECLARATIONS = ("local", "min_rounds", "includes")  # under `tune`, beside the search spaces


def settings(group: str, name: str) -> dict[str, Any]:
    """Return the content of a group's file for a name; raises ConfigError."""
    try:
        if group in parts.COMMON:
            return _part(group, name)
        return _optimizer(name) if group == "optimizer" else _inner(name)
    except ValueError as error:  # of what has no signature
        raise ConfigError(f"{group}={name}: {error}; name a function that is written in Python") from None


def _optimizer(name: str) -> dict[str, Any]:
    make = optimizers.factory(name)
    found = {"name": name, "window": WINDOW} | _defaults(make, *optimizers.GIVEN)
    found["window"] = WINDOW if found["window"] == MISSING else found["window"]
    declared, built = _declared(make), _built(found)
    spaces = {"window": WINDOWS} | (guessed(found) if declared is None else declared)
    ring = {"defaults": [{"override /topology@_global_.topology": "ring"}]} if built and built.peers else {}
    return ring | found | {"tune": _spaces("optimizer", found, spaces)}


def _inner(name: str) -> dict[str, Any]:
    make = others.maker(name)
    assert make is not None, "the name is that of a choice"
    is_torch = any(
        str(getattr(each, "__module__", "")).startswith("torch.") for each in getattr(make, "__mro__", [make])
    )
    if is_torch or _defaults(make).get("params") == MISSING:
        raise ConfigError(f"local={name}: {others.NEEDS_OPTAX}")
    own, spaces = _defaults(make, *others.MASKS, layout.ARGUMENT), {}
    if rate := others.parameter(make, others.RATES):
        value = own.pop(rate, None)
        if not number().accepts(value):
            value = others.OPTAX_RATES.get(getattr(make, "__name__", name), others.DEFAULT_RATE)
        own, spaces = {"learning_rate": float(value), **own}, {"learning_rate": (value / 10, value * 10, "log")}
    if taken := own.keys() & {"on_pull", *local.COMMON} - {"weight_decay"}:
        raise ConfigError(f"local={name}: distopt applies local.{min(taken)} itself; rename that parameter")
    common = {key: packaged("local/sgd")[key] for key in ("on_pull", *local.COMMON) if own.get(key) in (None, MISSING)}
    found = {"name": name} | own | common
    spaces |= {"learning_rate" if key == rate else key: each for key, each in (_declared(make) or {}).items()}
    declaration = _spaces("local", found, spaces)
    if momenta := {key: (0.0, 0.95) for key in OPTAX_MOMENTA if ":" not in name and type(own.get(key)) is float}:
        declaration["momenta"] = _spaces("local", found, momenta)
    return found | {"tune": declaration}


def _part(group: str, name: str) -> dict[str, Any]:
    factory = parts.find_factory(group, name)
    common, own = parts.COMMON[group], _defaults(factory, *parts.GIVEN.get(group, ()))
    defaults = {"name": name, **common} | {k: v for k, v in own.items() if not (k in common and v == MISSING)}
    return defaults | {"tune": _spaces(group, defaults, _declared(factory) or {})}


def _defaults(make: Callable[..., Any], *given: str) -> dict[str, Any]:
    """Return the parameters of a function whose defaults a configuration can hold; the others keep theirs."""
    found: dict[str, Any] = {}
    for name, each in read_signature(make).parameters.items():
        value = MISSING if each.default is each.empty else each.default
        value = value.item() if getattr(value, "shape", None) == () else value
        if each.kind in (each.POSITIONAL_OR_KEYWORD, each.KEYWORD_ONLY) and name not in (*given, *RESERVED):
            value = float(value) if type(value) is int and each.annotation in (float, "float") else value
            found |= {name: value} if _plain(value) else {}
    return found


def _plain(value: Any) -> bool:
    if type(value) is dict:
        return all(type(key) is str and _plain(each) for key, each in value.items())
    return (
        all(map(_plain, value)) if type(value) in (list, tuple) else type(value) in (type(None), bool, int, float, str)
    )


def _declared(make: Any) -> dict[str, Any] | None:
    """Return what `distopt.tunable` says of a function, without what `functools.partial` has fixed."""
    if isinstance(make, partial) and not hasattr(make, "tune") and (inner := _declared(make.func)) is not None:
        return {key: each for key, each in inner.items() if key not in make.keywords}
    return getattr(make, "tune", None)


def guessed(defaults: Mapping[str, Any]) -> dict[str, tuple[Any, ...]]:
    """Return search spaces around the defaults of an optimizer that declares none, as far as its factory takes them."""
    make, found = optimizers.factory(defaults["name"]), dict[str, tuple[Any, ...]]()
    for key, value in defaults.items() if _declared(make) is None else ():
        if type(value) is not float or key.startswith("eps") or key in getattr(make, "keywords", ()):
            continue
        if MOMENTA.search(key) and 0 <= value < 1:
            ends, scale = (0.0, max(0.95, value)), []
        elif number(0, above=True).accepts(value):
            share = value < 1 and not STEP_SIZES.search(key)
            ends, scale = (value / 10, min(1.0, value * 10) if share else value * 10), ["log"]
        else:
            continue
        low, high = (end if _built({**defaults, key: end}) or not _built(defaults) else value for end in ends)
        found |= {key: (low, high, *scale)} if low < high else {}
    return found


def _spaces(group: str, defaults: Mapping[str, Any], declared: Mapping[str, Any]) -> dict[str, Any]:
    """Return declarations as files have them under `tune`."""
    named, found = f"{group}={plugins.short(defaults['name'])}", {}
    for key, each in declared.items():
        if key not in (*defaults, *DECLARATIONS * (group == "optimizer")):
            raise ConfigError(
                f"{named}: @tunable names {key}, which is none of its settings: {listed([*defaults][1:])}"
            )
        ranged = isinstance(each, tuple) and each[1:] and each[2:] in ((), ("log",))
        if ranged and all(map(number().accepts, each[:2])):
            kind = int if type(defaults.get(key)) is int else float
            if kind is int and any(end % 1 for end in each[:2]):
                raise ConfigError(f"{named}: {key}={each} has fractions; write its default as {defaults[key]}.0")
            interval = f"interval({kind(float(f'{each[0]:.12g}'))},{kind(float(f'{each[1]:.12g}'))})"
            found[key] = f"tag(log,{interval})" if each[2:] else interval
        elif isinstance(each, list) and None in each:  # which Hydra's `choice` does not take
            found[key] = ",".join(map(shown, each))
        elif _plain(each) and (key in DECLARATIONS or isinstance(each, str | list | dict | None)):
            found[key] = each
        else:
            way = 'write (LOW, HIGH), (LOW, HIGH, "log") or a list of values'
            raise ConfigError(f"{named}: @tunable({key}={each!r}) is no search space; {way}")
    return found


def _built(given: Mapping[str, Any]) -> DistributedOptimizer | None:
    """Return the rules for some settings; None if they are refused, which validation reports."""
    try:
        return optimizers.build(given, optax.identity(), packaged("config")["workers"])
    except ConfigError:
        return None


def ignores_local(given: Mapping[str, Any]) -> bool:
    """Return whether an optimizer with these settings leaves the configured inner optimizer unused."""
    built = _built(given)
    return built is not None and not local.is_used(optimizers.factory(given["name"]), built)


def describe_steps(given: Mapping[str, Any], workers: int) -> tuple[bool, bool]:
    """Return for valid settings whether the server runs the inner optimizer, and whether commits can be stale."""
    built = optimizers.build(given, optax.identity(), workers)
    takes_local = bool(others.parameter(optimizers.factory(given["name"]), ["local"]))
    return built.worker.leaves_steps_to_server and takes_local, not built.synchrony.barrier(built.workers or workers)
