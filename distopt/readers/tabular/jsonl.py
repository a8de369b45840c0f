"""Records in JSON Lines, or in a JSON array. All functions raise one of `untrusted.BROKEN`."""

import json
from collections.abc import Iterator
from pathlib import Path
from typing import Any

from distopt.system.files import text
from distopt.system.files.untrusted import CSV_ROOM

COMMENTS = ("#", "//", "```")  # at the start of lines that hold no record


def records(path: Path, encoding: str = "auto", *, kept: bool = True) -> Iterator[dict[str, Any]]:
    """Yield the objects of a file; without `kept`, the caller forgets each, and only one must fit into memory."""
    with text.opened(path, encoding, CSV_ROOM) as file:
        for number, line in enumerate(file, 1):
            if not line.strip() or line.lstrip().startswith(COMMENTS):
                continue
            whole = line.lstrip().startswith("[") or line.strip() == "{"  # an array, or one indented object
            try:
                found = json.loads(line + file.read()) if whole else [json.loads(line.rstrip().removesuffix(","))]
            except json.JSONDecodeError as error:
                raise ValueError(f"line {number + (error.lineno - 1) * whole} is no JSON: {error.msg}") from None
            found = [found] if isinstance(found, dict) else found
            if not all(isinstance(each, dict) for each in found):
                raise ValueError(f'line {number} holds no object of the form {{"name": value}}')
            yield from found
            if not kept:
                file.buffer.raw.restart()  # type: ignore[attr-defined]
