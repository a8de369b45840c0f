"""Values in Hydra's grammar, and settings as a user can paste them into a shell."""

import os
import re
import shlex
from collections.abc import Callable, Mapping
from typing import Any

from distopt.settings import shown

#: control characters, line separators, overrides of the writing direction, and bytes of a file name that are no UTF-8
UNPRINTABLE = re.compile(r"[\x00-\x1f\x7f-\x9f\u2028-\u202e\u2066-\u2069\ud800-\udfff\ufffe\uffff]")
QUOTED_REMEDY = re.compile(r"""(?<!\w)'[\w.@+]+=('"'"'|[^'])*'(?!\w)""")  # within a message
_PLAIN_TEXT = re.compile(r"[\w./:*?-]+", re.ASCII)
_OTHER_TYPE = re.compile(r"null|true|false|-?(inf|nan|[\d_.]+(e-?[\d_]+)?)", re.IGNORECASE)
_QUOTED = re.compile(r"""(["'])(\\.|(?!\1)[^\\])*\1""", re.DOTALL)
_INTERPOLATION = re.compile(r"(\\*)\$\{")


def spell_remedy(key: str, value: Any) -> str:
    """Return `key=value` as one word of a shell, which gives the setting exactly this value.

    Every message that advises a setting with a user's text, such as a name or a path, spells it with this function.
    The value is text, a path, a number, a flag, None, or a list or mapping of these.
    """
    override = f"{key}={spell_value(value, _spell_literally)}"
    if not UNPRINTABLE.search(override):
        return shlex.quote(override)
    escaped = override.replace("\\", "\\\\").replace("'", "\\'")
    return "$'" + UNPRINTABLE.sub(_escape_bytes, escaped) + "'"


def spell_override(key: str, value: Any) -> str:
    """Return `key=value` as Hydra must get it; a text such as `${oc.env:NAME}` stays an interpolation."""
    return f"{key}={spell_value(value, _spell_briefly)}"


def spell_value(value: Any, spell_item: Callable[[Any], str]) -> str:
    """Return a value in Hydra's grammar, where a function spells all that is no list or mapping."""
    if type(value) in (list, tuple):  # and no named tuple, such as an optimizer
        return "[" + ",".join(spell_value(each, spell_item) for each in value) + "]"
    if isinstance(value, Mapping):
        return "{" + ",".join(f"{name}:{spell_value(each, spell_item)}" for name, each in value.items()) + "}"
    return spell_item(value)


def quoted(text: str) -> str:
    """Return a value that Hydra reads as this text."""
    from hydra.core.override_parser.types import Quote, QuotedString

    return QuotedString(text, Quote.double).with_quotes()


def unquoted(value: str) -> str:
    """Return the text of a value that may be in Hydra's quotes."""
    if not _QUOTED.fullmatch(value):
        return value
    from hydra.core.override_parser.overrides_parser import OverridesParser

    return str(OverridesParser.create().parse_override(f"key={value}").value())


def _spell_literally(value: Any) -> str:
    """Return a single value, where a text is no interpolation."""
    if isinstance(value, str | os.PathLike):
        value = _INTERPOLATION.sub(r"\1\1\\${", os.fspath(value))
    return _spell_briefly(value)


def _spell_briefly(value: Any) -> str:
    """Return a single value, where a text has quotes only if it needs them."""
    if not isinstance(value, str | os.PathLike):
        return shown(value)
    text = os.fspath(value)
    if _PLAIN_TEXT.fullmatch(text) and not _OTHER_TYPE.fullmatch(text):
        return text
    return quoted(text)


def _escape_bytes(character: re.Match[str]) -> str:
    return "".join(f"\\{byte:03o}" for byte in character[0].encode("utf-8", "surrogateescape"))
