"""Text for a terminal: names and messages that come from files never steer it."""

import sys
from functools import cache
from textwrap import wrap
from typing import TextIO

from distopt.schema.spelling import QUOTED_REMEDY, UNPRINTABLE

_GLUE = "\uffff"  # no character; it stands for a space at which no line ends

#: warnings of this process about the present run on Ray, which reach the user through the driver
run_warnings: set[str] = set()


def printable(text: str, keep: str = "") -> str:
    """Return a text whose control characters, but for those to `keep`, are written as Python escapes them."""
    return UNPRINTABLE.sub(lambda found: found[0] if found[0] in keep else ascii(found[0])[1:-1], text)


def say(*values: object, sep: str = " ", end: str = "\n", file: TextIO | None = None, flush: bool = False) -> None:
    """Print, with escapes for control characters and for what the output's encoding lacks."""
    file = file or sys.stdout
    encoding = getattr(file, "encoding", None) or "utf-8"
    text = printable(sep.join(map(str, values)), keep="\n\t")
    print(text.encode(encoding, "backslashreplace").decode(encoding), end=end, file=file, flush=flush)


@cache
def warn_once(message: str) -> None:
    """Print a warning once per process. Unlike `warnings.warn`, this raises nothing under `-W error`."""
    say(f"warning: {message}", file=sys.stderr)


def wrapped(line: str, width: int, indent: str = "") -> list[str]:
    """Return a line, broken at spaces if it is too long. A quoted remedy stays whole, so that it can be pasted."""
    if len(line) <= width:
        return [line]
    glued = QUOTED_REMEDY.sub(lambda remedy: remedy[0].replace(" ", _GLUE), line)
    parts = wrap(glued, width, subsequent_indent=indent, break_long_words=False, break_on_hyphens=False)
    return [part.replace(_GLUE, " ") for part in parts]
