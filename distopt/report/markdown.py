"""Text and tables in Markdown, in which a name shows as it is written."""

import re
from collections.abc import Collection, Sequence

from distopt.system.terminal import printable

_MARKUP = re.compile(
    r"""
    (?P<kept>
        (?!^)\[[\d\s.,e+∞–-]*\](?![(\[])  # an interval is no link, and easier to read without escapes
        | (?<!`)`distopt[\w -]*`(?!`)  # messages set commands as code
    )
    | [\\`*|~$\[\]]
    | <(?![= ]|0\.001) | &(?=\#?\w+;)
    | (?<![^\W_])_ | _(?![^\W_])  # within a word it is no emphasis
    | (?<!\S)\#
    | ^> | ^[-+=](?![\w.∞])
    """,
    re.VERBOSE,
)
_NUMBERED = re.compile(r"^(\d+)([.)])(?= |$)")


def escaped(text: str) -> str:
    """Return one line of Markdown that shows a text."""
    line = _MARKUP.sub(lambda found: found["kept"] or f"\\{found[0]}", printable(text))
    return _NUMBERED.sub(r"\1\\\2", line)


def table(
    names: Sequence[str], cells: Sequence[Sequence[str]], right: Sequence[bool], bold: Collection[tuple[int, int]] = ()
) -> str:
    """Return a table; `right` says which columns hold numbers, and `bold` has the row and column of some cells."""
    heading = [escaped(name.replace("\n", " ")) for name in names]
    rows = [[escaped(cell) for cell in row] for row in cells]
    for row, column in bold:
        rows[row][column] = f"**{rows[row][column]}**"
    first, *others = ("| " + " | ".join(line) + " |" for line in [heading, *rows])
    rule = "|" + "|".join("---:" if side else ":---" for side in right) + "|"
    return "\n".join([first, rule, *others]) + "\n"
