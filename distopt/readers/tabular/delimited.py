"""Tables of delimited text, read by pandas in their dialect. All functions raise one of `untrusted.BROKEN`."""

import csv
import io
import re
import warnings
from collections.abc import Callable, Collection, Iterator, Mapping
from pathlib import Path
from typing import TYPE_CHECKING, Any

from distopt.readers.tabular import arff
from distopt.readers.tabular.dialect import NAMED, SEPARATORS, Dialect
from distopt.readers.tabular.options import TableOptions
from distopt.readers.tabular.quotation import SPACE, UNIT, refuse_stray_mark
from distopt.system.files import text
from distopt.system.files.untrusted import CSV_ROOM

if TYPE_CHECKING:
    import pandas as pd

#: what the parser itself takes for missing; `cells` knows more, and keeps `None` as a class
PARSED_GAPS = ("", "NA", "N/A", "n/a", "NaN", "nan", "NULL", "null", "#N/A")


def tables(
    path: Path,
    dialect: Dialect,
    options: TableOptions,
    texts: Collection[str] = (),
    rows: int | None = None,
    literal: Collection[str] = (),
) -> Iterator["pd.DataFrame"]:
    """Yield a table whole, or in pieces of `rows` rows; the columns `texts` are not parsed as numbers.

    Nor are the `literal` ones, in which words such as `NA` stay too.
    """
    import pandas as pd

    if dialect.is_quoted and not dialect.arff:
        refuse_stray_mark(path, dialect.encoding, dialect.sep, len(dialect.names), dialect.skip_rows, dialect.first)
    arguments = {
        "names": _columns(dialect),
        "sep": {SPACE: r"\s+", "::": UNIT}.get(dialect.sep, dialect.sep),
        "decimal": dialect.decimal,
        "quoting": csv.QUOTE_MINIMAL if dialect.is_quoted else csv.QUOTE_NONE,
        "dtype": dict.fromkeys([*texts, *literal], str),
        **_gaps(options),
    }
    if literal:
        given = _gaps(options._replace(keep_default_na=False))["na_values"]
        arguments["na_values"] = dict.fromkeys(arguments["names"], arguments["na_values"]) | dict.fromkeys(
            literal, given
        )
    with text.opened(path, dialect.encoding, CSV_ROOM, newline="") as file:
        for _ in range(dialect.first):
            file.readline()
        source: io.TextIOBase = file
        if dialect.arff:
            source = _Rewritten(file, lambda line: arff.as_csv(line, len(dialect.names)))
        elif dialect.sep == "::":
            source = _Rewritten(file, lambda line: line.replace("::", UNIT))
        reader = pd.read_csv(
            source, header=None, index_col=False, low_memory=False, skipinitialspace=True, iterator=True, **arguments
        )
        while (table := _next(reader, rows, dialect)) is not None:
            file.buffer.raw.restart()  # type: ignore[attr-defined]
            yield table


def list_pandas_arguments(detected: Mapping[str, Any]) -> dict[str, Any]:
    """Return the arguments with which `pandas.read_csv` finds the cells of a file of these `Dialect.settings`."""
    if "sep" not in detected:
        return {}
    sep = NAMED.get(detected["sep"], detected["sep"]).replace(SPACE, r"\s+")
    layout = {"skiprows": detected["skip_rows"], "header": 0 if detected["header"] else None}
    if detected.get("quoting") is False:
        layout["quoting"] = csv.QUOTE_NONE
    return {"encoding": detected["encoding"], "sep": sep, "skipinitialspace": True, **layout}


def _next(reader: Any, rows: int | None, dialect: Dialect) -> "pd.DataFrame | None":
    from pandas.errors import ParserError, ParserWarning

    try:
        with warnings.catch_warnings(action="error", category=ParserWarning):
            table: pd.DataFrame = reader.read(rows)
    except StopIteration:
        return None
    except ParserWarning:
        raise ValueError(f"line {dialect.first + 1} has more values than there are columns") from None
    except ParserError as error:
        told = str(error).rpartition("error: ")[2]
        raise ValueError(
            re.sub(r"(?<=line )\d+|(?<=row )\d+", lambda line: str(int(line[0]) + dialect.first), told)
        ) from None
    return table


def _columns(dialect: Dialect) -> list[str]:
    """Return different names for all columns, as pandas gives them to those without one of their own."""
    if len(dialect.names) == 1 and (
        others := [sep for sep in SEPARATORS if sep != dialect.sep and sep in dialect.names[0]]
    ):
        raise ValueError(f"its first line is separated by {others[0]!r}, not {dialect.sep!r}; set dataset.sep=auto")
    names: dict[str, None] = {}
    for i, name in enumerate(dialect.names):
        names[name if name and name not in names else f"Unnamed: {i}"] = None
    return list(names)


def _gaps(options: TableOptions) -> dict[str, Any]:
    own, defaults = options.na_values or [], options.keep_default_na
    if not options.clean:
        return {"na_values": own or None, "keep_default_na": defaults}
    return {"na_values": [*own, *(PARSED_GAPS if defaults else [""])], "keep_default_na": False}


class _Rewritten(io.TextIOBase):
    """A text whose lines are changed into what the parser reads."""

    def __init__(self, file: io.TextIOWrapper, change: Callable[[str], str]) -> None:
        self._file, self._change = file, change

    def read(self, size: int | None = -1) -> str:
        return "".join(map(self._change, self._file.readlines(size or -1)))
