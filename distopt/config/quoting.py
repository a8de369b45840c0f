"""Paths and names as the shell passes them, put into the quotes that Hydra's grammar needs.

That grammar has no accents, `&`, `=` or `~`, gives brackets and commas a meaning, and reads `123456_7` as a number.
A value that it reads as something that its key can have is left alone.
"""

import os
import re
from collections.abc import Sequence
from functools import lru_cache
from itertools import accumulate
from typing import TYPE_CHECKING, Any

from distopt import schema
from distopt.schema import GROUPS, Text
from distopt.schema.spelling import quoted
from distopt.system.files.untrusted import BROKEN, reason

if TYPE_CHECKING:
    from hydra.core.override_parser.types import Override

TEXTS = schema.texts(Text.NAME | Text.SOURCE | Text.PLACE)
NAMES, SOURCES, LISTS, COLUMNS = map(schema.texts, (Text.NAME, Text.SOURCE, Text.LIST, Text.POSITION))
PRETRAINED = ("model.id", "model.revision")  # text with model=hf; another model may have numbers of these names
_OVERRIDE = re.compile(r"(?P<head>[+~]*(?P<key>\w[\w.$/-]*)(@[\w.$]*)?=)(?P<value>.+)", re.DOTALL)
_TOKEN = re.compile(r"""(?<![^,\[(])\s*(?:"(?:\\.|[^"\\])*"|'(?:\\.|[^'\\])*')|\\.|.""", re.DOTALL)
_LIST = re.compile(r"(\[)(.+)(\])", re.DOTALL)
_SWEEP = re.compile(r"((?:choice|sort|shuffle)\()(.+)(\))", re.DOTALL)
_SYNTAX = re.compile(r"""\s*([\[{"']|(choice|range|interval|tag|sort|shuffle|glob|int|str|bool|float)\s*\(|$)""")
_POSITION = re.compile(r"[-+]?(\d+|\d{1,3}(_\d{3})+)")  # and not a column such as 2024_01
_DEPTH = dict.fromkeys("([{", 1) | dict.fromkeys(")]}", -1)
_UNREADABLE = object()


@lru_cache(maxsize=4096)  # the runs of a sweep have most words in common
def parsed(word: str) -> "Override | str":
    """Return what Hydra's grammar makes of a word, or why it makes nothing of it."""
    from hydra.core.override_parser.overrides_parser import OverridesParser
    from hydra.errors import HydraException

    from distopt.config.sorting import sort_values

    parser = OverridesParser.create()
    parser.functions.functions["sort"] = sort_values
    try:
        return parser.parse_override(word)
    except (HydraException, *BROKEN) as error:
        return reason(error).partition(": ")[0]


def in_grammar(words: Sequence[str]) -> list[str]:
    """Return the words of a command line as Hydra must get them."""
    return [literal(word, PRETRAINED if "model=hf" in words else ()) for word in words]


def literal(override: str, texts: Sequence[str] = ()) -> str:
    """Return an override with its paths and names in quotes; `texts` are further keys that have such values.

    Commas separate the values of a sweep, unless they are in the name of a file that exists.
    """
    if not (match := _OVERRIDE.fullmatch(override)):
        return override
    head, key, value = match["head"], match["key"], match["value"]
    text = key in (*TEXTS, *texts)
    if not (text or key in LISTS or key in GROUPS or isinstance(parsed(override), str)):
        return override
    values = split_values(value)
    if (text and not all(values)) or (key in SOURCES and values[1:] and _exists(value) and not _all_exist(values)):
        return head + _as_text(key, value)
    fixed = [_value(key, each, text=text) for each in values]
    return override if fixed == values else head + ",".join(fixed)


def single(words: Sequence[str]) -> list[str]:
    """Return the overrides of one run, where a comma in a path or a name is part of it, unless it lists files."""

    def one(word: str) -> str:
        match = _OVERRIDE.fullmatch(word)
        if not match or match["key"] not in TEXTS:
            return word
        values = split_values(match["value"])
        listed = any(each.startswith(("'", '"')) for each in values) or (match["key"] in SOURCES and _all_exist(values))
        if len(values) == 1 or listed:
            return word
        return match["head"] + _as_text(match["key"], match["value"])

    return [one(word) for word in words]


def _value(key: str, value: str, *, text: bool) -> str:
    """Return one value of a key, in quotes if it is meant as text and would not be read as such."""
    read = _read(value)
    inner = _enclosed(_SWEEP, value)
    if inner and (text or read is _UNREADABLE):
        fixed = inner[1] + ",".join(_value(key, each, text=text) for each in split_values(inner[2])) + inner[3]
        return fixed if _read(fixed) is not _UNREADABLE else value
    inner = _enclosed(_LIST, value)
    if inner and (key in LISTS or (read is _UNREADABLE and not text)):
        return inner[1] + ",".join(_item(key, each) for each in split_values(inner[2])) + inner[3]
    if read is _UNREADABLE:
        return _as_text(key, value) if text or not _SYNTAX.match(value) else value  # else a mistake, which is told
    if key in COLUMNS and (_POSITION.fullmatch(value) or read is False):
        return value
    misread = isinstance(read, int | float) or (text and isinstance(read, list | dict) and "," not in value)
    return _as_text(key, value) if misread and (text or key in GROUPS) else value


def _item(key: str, item: str) -> str:
    """Return an item of a list, as `_value` does."""
    if key not in LISTS or not item:
        return _value(key, item, text=False)
    read = _read(item)
    return item if isinstance(read, str) or (key in COLUMNS and _POSITION.fullmatch(item)) else quoted(item)


def _read(value: str) -> Any:
    override = parsed(f"key={value}")
    return _UNREADABLE if isinstance(override, str) else override.value()


def _as_text(key: str, value: str) -> str:
    return quoted(value if key in NAMES else os.path.expanduser(value))


def _enclosed(pattern: re.Pattern[str], value: str) -> re.Match[str] | None:
    """Match a value whose last bracket closes its first one."""
    match = pattern.fullmatch(value)
    depths = accumulate(_DEPTH.get(token, 0) for token in _TOKEN.findall(match[2] if match else ""))
    return match if min(depths, default=0) >= 0 else None


def split_values(value: str) -> list[str]:
    """Return the parts between the commas that are outside quotes and brackets."""
    parts, depth = [""], 0
    for token in _TOKEN.findall(value):
        depth = max(0, depth + _DEPTH.get(token, 0))
        if token == "," and not depth:
            parts.append("")
        else:
            parts[-1] += token
    return [part if part.endswith("\\ ") else part.strip(" \t") for part in parts]


def _exists(path: str) -> bool:
    return os.path.exists(os.path.expanduser(path))


def _all_exist(values: Sequence[str]) -> bool:
    return all(_exists(read if isinstance(read := _read(value), str) else value) for value in values)
