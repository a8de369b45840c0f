"""The one vocabulary for checking settings: what a value must be, as a test and in words. No JAX."""

import json
import math
import re
from collections.abc import Callable, Mapping, Sequence
from typing import Any, NamedTuple

MOST = 2**31 - 1  # whole numbers have to fit into an int32
MOMENTA = re.compile(r"momentum|beta|^b\d$")  # found in the names of such settings
STEP_SIZES = re.compile(r"rate|lr|step_size|eta")


class Check(NamedTuple):
    """What a setting must be."""

    words: str  # completes `must be …`
    accepts: Callable[[Any], bool]


def whole(least: int = 0, most: int = MOST) -> Check:
    """Ask for a whole number of at least `least`; True and False are none."""
    return Check(f"a whole number >= {least}", lambda v: type(v) is int and least <= v <= most)


def count(least: int, most: int) -> Check:
    """Ask for a whole number up to a limit that the message states."""
    return Check(f"a whole number >= {least} and <= {most:,}", whole(least, most).accepts)


def number(least: float = -math.inf, most: float = math.inf, *, above: bool = False, below: bool = False) -> Check:
    """Ask for a finite number ≥ `least` (> with `above`) and ≤ `most` (< with `below`)."""
    words = "a number" + (f" {'>' if above else '>='} {least:g}" if least > -math.inf else "")
    words += f" and {'<' if below else '<='} {most:g}" if most < math.inf else ""

    def accepts(v: Any) -> bool:
        finite = isinstance(v, int | float) and not isinstance(v, bool) and abs(v) < math.inf
        return finite and (v > least if above else v >= least) and (v < most if below else v <= most)

    return Check(words, accepts)


def or_null(check: Check) -> Check:
    """Ask for null or what another check asks for."""
    return Check(f"{check.words} or null", lambda v: v is None or check.accepts(v))


def one_of(*choices: Any) -> Check:
    """Ask for one of some values."""
    return Check(f"one of {', '.join(map(str, choices))}", lambda v: v in choices)


def list_of(item: Check, what: str, *, different: bool = False, least: int = 0) -> Check:
    """Ask for a list of at least `least` items, with `different` all different; `what` are the words of the check."""

    def accepts(v: Any) -> bool:
        if not isinstance(v, Sequence) or isinstance(v, str) or len(v) < least or not all(map(item.accepts, v)):
            return False
        return not different or len(set(v)) == len(v)

    return Check(what, accepts)


FLAG = Check("true or false", lambda v: isinstance(v, bool))
WORD = Check("a word", lambda v: isinstance(v, str))
TEXT = Check("text", lambda v: isinstance(v, str) and v != "")
PATH = Check("a path", lambda v: isinstance(v, str) and v != "" and "\0" not in v)
NAMED = Check("settings by name", lambda v: isinstance(v, dict))


def shown(value: Any) -> str:
    """Return a value as YAML writes it."""
    return "null" if value is None else str(value).lower() if isinstance(value, bool) else str(value)


def problem(key: str, value: Any, check: Check) -> str | None:
    """Return what is wrong with a setting, None if nothing is.

    Arguments of a program that JAX traces have no value yet. They were checked before they became arguments.
    """
    if hasattr(value, "aval") or check.accepts(value):
        return None
    remedy = ""
    if type(value) is int and value > MOST and not check.accepts(MOST + 1):
        remedy = f", at most {MOST}"
    elif _accepts_unquoted(value, check):
        remedy = ", but is text; leave out its quotes"
    return f"{key}={shown(value)} must be {check.words}{remedy}"


def _accepts_unquoted(value: Any, check: Check) -> bool:
    """Return whether a value is the text of one that passes a check, as "1" is that of a whole number."""
    try:
        return isinstance(value, str) and check.accepts(json.loads(value))
    except ValueError:
        return False


def present(value: Any) -> bool:
    """Return whether a number is there and not 0; arguments of a program that JAX traces are, see `problem`."""
    return hasattr(value, "aval") or bool(value)


def require(key: str, value: Any, check: Check) -> None:
    """Raise ValueError unless a setting passes a check."""
    if words := problem(key, value, check):
        raise ValueError(words)


def require_number(
    name: str, value: Any, *, positive: bool = True, least: float = 0.0, most: float = math.inf, below: bool = False
) -> None:
    """Raise ValueError unless a setting is a finite number > `least` (≥ without `positive`) and ≤ `most`."""
    require(name, value, number(least, most, above=positive, below=below))


def require_whole(name: str, value: Any, *, optional: bool = False, least: int = 1) -> None:
    """Raise ValueError unless a setting is a whole number ≥ `least` (or None with `optional=True`)."""
    require(name, value, or_null(whole(least)) if optional else whole(least))


def require_flag(name: str, value: Any) -> None:
    """Raise ValueError unless a setting is true or false."""
    require(name, value, FLAG)


def require_choice[T](name: str, value: Any, choices: Mapping[str, T]) -> T:
    """Return the choice that a setting names; raise ValueError if there is none."""
    require(name, value, Check(one_of(*choices).words, lambda v: isinstance(v, str) and v in choices))
    return choices[value]


_LEAVES = {str, int, float, bool, list, type(None)}  # told apart much faster than by an abstract class


def flat(plain: Mapping[str, Any], prefix: str = "") -> dict[str, Any]:
    """Return nested settings as one level with dotted keys."""
    found: dict[str, Any] = {}
    for key, value in plain.items():
        if type(value) in _LEAVES or not isinstance(value, Mapping):
            found[f"{prefix}{key}"] = value
        else:
            found |= flat(value, f"{prefix}{key}.")
    return found


METHOD = ("optimizer", "local", "schedule")
"""The groups that a study chooses and tunes for each method."""
TUNED = (*METHOD, "compression", "fold", "attack", "topology")
"""The groups whose files declare search spaces, under the key `tune`."""


def without_tune(config: Mapping[str, Any]) -> dict[str, Any]:
    """Return a configuration without its search spaces, which an application's own Hydra leaves in."""
    groups = {name: config[name] for name in TUNED if isinstance(config.get(name), Mapping)}
    spaced = {name: group for name, group in groups.items() if isinstance(group.get("tune"), Mapping)}
    return {**config, **{name: {k: v for k, v in group.items() if k != "tune"} for name, group in spaced.items()}}


ARGUMENTS = ("local", "optimizer", "schedule", "compression", "fold", "attack", "fragments")


def numbers(config: Mapping[str, Any]) -> dict[str, float]:
    """Return the settings that compiled programs may take as arguments; where one is 0, a part is often missing."""
    settings = flat({group: config.get(group) or {} for group in ARGUMENTS})
    return {name: value for name, value in settings.items() if isinstance(value, float) and value}


def changed(config: Mapping[str, Any], values: Mapping[str, Any]) -> dict[str, Any]:
    """Return a configuration with other values of settings, given by their dotted names."""
    after = dict(config)
    for name, value in values.items():
        first, dot, rest = name.partition(".")
        after[first] = changed(after[first], {rest: value}) if dot else value
    return after


def is_step_size(key: str) -> bool:
    """Return whether a setting is named like a step size, as `local.learning_rate` is."""
    name = key.rpartition(".")[2]
    return bool(STEP_SIZES.search(name)) and not MOMENTA.search(name)
