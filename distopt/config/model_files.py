"""`model=./model.py:Net`: a choice of the group `model` that is a Python file, not a YAML file."""

import ast
import os
import re
import sys
from collections.abc import Mapping, Sequence
from functools import cache
from pathlib import Path
from typing import Any

from distopt import plugins
from distopt.errors import ConfigError, listed
from distopt.schema.request import OWN_MODEL
from distopt.schema.spelling import spell_remedy, unquoted
from distopt.system.files.untrusted import BROKEN, reason, regular
from distopt.system.terminal import say

NAMED = re.compile(r"(?P<path>.+\.py)(:(?P<attribute>[\w.]*))?|[\w.]+:[\w.]+")  # or `module:attribute`


def names_code(value: Any) -> bool:
    """Return whether a value of `model=` names code."""
    return isinstance(value, str) and NAMED.fullmatch(value) is not None


def asked(overrides: Sequence[str]) -> bool:
    """Return whether overrides choose such a model, perhaps as one of several."""
    values = [word.removeprefix("model=").split(",") for word in overrides if word.startswith("model=")]
    return any(names_code(_unquoted(value)) for each in values for value in each)


def _unquoted(value: str) -> str:
    """Return a value without the quotes and escapes of Hydra's grammar."""
    text = unquoted(value)
    return value.strip("'\"").replace("\\", "") if text == value else text


def plain(overrides: Sequence[str]) -> list[str]:
    """Return overrides whose settings of such a model have no `+`: all are new, and its signature checks them."""
    return [re.sub(r"^\++(?=model\.)", "", word) for word in overrides] if asked(overrides) else list(overrides)


def settings(value: str) -> dict[str, Any]:
    """Return the group `model` for a value that names code. A file's only class need not be named.

    Raises:
        ConfigError: no such file, or it is not clear which of its definitions is meant.
    """
    match = NAMED.fullmatch(value)
    if not match or not match["path"]:
        return {"name": value, **OWN_MODEL}
    path = Path(os.path.abspath(os.path.expanduser(match["path"])))
    try:
        tree = ast.parse(regular(path).read_bytes(), path.name)
    except SyntaxError as error:
        raise ConfigError(f"model={value}: line {error.lineno} of {path.name}: {error.msg}; fix it") from None
    except BROKEN as error:
        raise ConfigError(f"model={value}: cannot be read ({reason(error)}); give the path of a Python file") from None
    defined = [node for node in tree.body if isinstance(node, ast.ClassDef | ast.FunctionDef)]
    names = [node.name for node in defined if isinstance(node, ast.ClassDef)] or [node.name for node in defined]
    if not match["attribute"] and len(names) != 1:
        named = spell_remedy("model", f"{match['path']}:NAME")
        raise ConfigError(f"model={value}: it defines {listed(names) or 'nothing'}; write {named}")
    return {"name": f"{path}:{match['attribute'] or names[0]}", **OWN_MODEL}


def select_inherited(name: str, settings: Mapping[str, Any]) -> dict[str, Any]:
    """Return those of an experiment's model settings that a model takes, and warn of the others.

    They are no error, since the experiment may have been written for another model.
    """
    from distopt.models import find_factory
    from distopt.models.arguments import accepts_setting

    inherited = {}
    for key, value in settings.items():
        for_distopt = key in OWN_MODEL or (key == "loss" and names_code(value))
        if for_distopt or accepts_setting(find_factory(name), key, value):
            inherited[key] = value
        else:
            _warn_once(
                f"the experiment's model.{key}={value} is left out, since model={plugins.short(name)} declares no such "
                "argument; to pass it anyway, give it on the command line"
            )
    return inherited


@cache  # a search composes its configuration hundreds of times
def _warn_once(message: str) -> None:
    say(f"warning: {message}", file=sys.stderr)
