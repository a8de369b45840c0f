"""Parts of an experiment from their settings: made once for equal settings, or anew for traced ones."""

from collections.abc import Callable, Hashable, Mapping
from typing import Any

import optax

from distopt import models, plugins
from distopt.rules import DistributedOptimizer
from distopt.training.spec.choice import make_key

Build = Callable[..., Any]
"""`once` or `anew`."""

_built: dict[tuple[Hashable, ...], tuple[Any, Any]] = {}  # with the arguments, so that no other object gets their ids


def once(make: Callable[..., Any], *arguments: Any, **named: Any) -> Any:
    """Call `make` once for equal arguments, so that equal experiments have the same functions and share programs.

    Code that was edited since, as in a notebook, is made again.
    """
    model_code = plugins.version({"model": arguments[0]}) if make is models.build else None
    values = *arguments, *named.values()
    key = make, model_code, *map(_identify, values), *named
    if key not in _built:
        _built[key] = make(*arguments, **named), values
    return _built[key][0]


def anew(make: Callable[..., Any], *arguments: Any, **named: Any) -> Any:
    """Call `make`: settings that are arguments of a program must not outlive it."""
    return make(*arguments, **named)


def forget(make: Callable[..., Any], settings: Mapping[str, Any]) -> None:
    """Let `once` make again what it has made of some settings, which were its first argument."""
    settings_key = make_key(settings)
    for key in [key for key in _built if key[0] is make and key[2] == settings_key]:
        del _built[key]


def _identify(argument: Any) -> Hashable:
    """Return an argument's part of a key. The user's rules are not checked yet, and may not be hashable."""
    is_rules = isinstance(argument, DistributedOptimizer | optax.GradientTransformation)
    return id(argument) if is_rules else make_key(argument)
