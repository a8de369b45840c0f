"""Parts from the user's code: compressors, aggregation rules, attacks, topologies and schedules."""

from collections.abc import Callable, Mapping
from typing import Any

from distopt import plugins
from distopt.system.files.untrusted import reason
from distopt.system.signatures import read_signature

#: by group, the settings that distopt applies to every part, with their defaults
COMMON: Mapping[str, Mapping[str, Any]] = {
    "compression": {"error_feedback": True},
    "fold": {},
    "attack": {"attackers": None},
    "topology": {},
    "schedule": {"clock": None, "length": None},
}
#: by group, the parameters of a factory that get their values from the run, and are no settings
GIVEN: Mapping[str, tuple[str, ...]] = {"attack": ("workers", "attackers"), "topology": ("workers", "seed")}


def is_own(settings: Mapping[str, Any]) -> bool:
    """Return whether the settings of a part name the user's code."""
    return ":" in str(settings.get("name"))


def find_factory(group: str, name: str) -> Callable[..., Any]:
    """Return the function that a name stands for; a finished part counts as a factory without settings.

    Raises:
        ConfigError: it cannot be imported.
    """
    target = plugins.find(group, name, group)
    return target if callable(target) else lambda: target


def build_part(group: str, settings: Mapping[str, Any], expected: Any, **given: Any) -> Any:
    """Call the user's factory with its settings, and with those of `COMMON` and `given` that it has parameters for.

    Args:
        group: one of `COMMON`.
        settings: of that group.
        expected: the class of what the factory must return.
        given: the values of the group's `GIVEN`.

    Raises:
        ConfigError: the factory cannot be imported.
        ValueError: it fails, or returns something else; the message has the user's line.
    """
    factory = find_factory(group, settings["name"])
    signature = read_signature(factory)
    optional = {key: settings[key] for key in COMMON[group] if key in settings} | given
    arguments = {key: value for key, value in settings.items() if key not in ("name", *COMMON[group])}
    arguments |= {key: value for key, value in optional.items() if key in signature.parameters}
    try:
        signature.bind(**arguments)
        with plugins.watching(settings):
            part = factory(**arguments)
    except Exception as error:  # code of others may fail in any way
        kind = "" if isinstance(error, TypeError | ValueError) else f"{type(error).__name__}: "
        raise ValueError(f"{kind}{reason(error)}{plugins.line_of(error)}") from error
    if not isinstance(part, expected):
        wanted = "function" if expected is Callable else expected.__name__
        raise ValueError(f"the factory returns {type(part).__name__}, no {wanted}{plugins.line_of(factory)}")
    return part
