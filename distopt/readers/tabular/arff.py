"""ARFF, the format of Weka and OpenML: comma-separated rows after a header that declares the attributes."""

import re
from collections.abc import Iterable

MISSING = "?"
_QUOTED = r"""'(?:[^'\\]|\\.)*'|"(?:[^"\\]|\\.)*\""""
_ATTRIBUTE = re.compile(rf"@attribute\s+({_QUOTED}|[^\s{{]+)\s*(\w*)", re.IGNORECASE)
_VALUE = re.compile(rf"""({_QUOTED}|[^,\t%\s][^,\t%\r\n]*|(?<=,)(?= *,))|%.*""")


def header(lines: Iterable[str]) -> tuple[list[str], int, dict[str, list[str]]] | None:
    """Return the attributes, the number of lines before the rows, and `Dialect.categories`; None if it is no ARFF.

    Raises:
        ValueError: the header has no end, or nests attributes.
    """
    names, categories, begun = [], {}, False
    for count, line in enumerate(map(str.strip, lines), 1):
        if not line or line.startswith("%"):
            continue
        if not (begun := begun or line.lower().startswith("@relation")):
            return None
        if found := _ATTRIBUTE.match(line):
            if found[2].lower() == "relational":
                raise ValueError(f"the ARFF attribute {found[1]} is relational; flatten it")
            names.append(_unquoted(found[1]))
            if found[2].lower() == "string" or line[found.end() :].startswith("{"):
                categories[names[-1]] = _split_values(line[found.end() + 1 :].rpartition("}")[0])
        elif names and line.lower().startswith("@data"):
            return names, count, categories
    if begun:
        raise ValueError("its ARFF header lacks @attribute or @data")
    return None


def as_csv(line: str, width: int) -> str:
    """Return a row of `width` values as a line of CSV, and a comment as an empty line; raises ValueError."""
    if line.lstrip().startswith("{"):
        raise ValueError("it is sparse ARFF; save it as SVMlight, or with dense rows")
    if line.count(",") == width - 1 and not re.search("['\"%]", line):
        return line
    values = _split_values(line)
    values = values[0].split() if len(values) == 1 < width else values
    if values and len(values) != width:
        raise ValueError(f"the row {line.strip()[:40]!r} has {len(values)} values for {width} attributes")
    return ",".join('"' + value.replace('"', '""') + '"' for value in values) + "\n"


def _split_values(text: str) -> list[str]:
    return [_unquoted(found[1].strip()) for found in _VALUE.finditer(text) if found[1] is not None]


def _unquoted(text: str) -> str:
    return re.sub(r"""\\(['"\\%])""", r"\1", text[1:-1]) if re.fullmatch(_QUOTED, text) else text
