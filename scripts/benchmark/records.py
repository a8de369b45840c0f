"""The files in which a renewal of the benchmark keeps its measurements."""

import json
from collections.abc import Callable, Iterable
from pathlib import Path
from typing import Any

from distopt.report.table import told
from distopt.system.files.atomic import write_atomically

Row = dict[str, Any]


def store_rows(path: Path, measure: Callable[[], Iterable[Row]]) -> list[Row]:
    """Return the rows of a file, after measuring and saving them if it does not exist."""
    if not path.exists():
        lines = [json.dumps({key: told(value) for key, value in row.items()}) for row in measure()]
        path.parent.mkdir(parents=True, exist_ok=True)
        write_atomically(path, ("[\n" + ",\n".join(lines) + "\n]\n").encode())
    return read_rows(path)


def read_rows(path: Path) -> list[Row]:
    """Return the rows of a file."""
    rows: list[Row] = json.loads(path.read_text("utf-8"))
    return rows
