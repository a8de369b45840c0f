"""The audit of a tuning, kept in the folders of its final runs so that a report over them can repeat it."""

import json
from collections.abc import Iterable
from contextlib import suppress
from pathlib import Path
from typing import NamedTuple

from distopt.files.atomic import write_atomically
from distopt.files.untrusted import BROKEN, read_mapping

NAME = "audit.json"


class Note(NamedTuple):
    """The verdict of a tuning, and its findings in words."""

    winner: str | None
    verdict: str
    findings: tuple[str, ...]


def write(folders: Iterable[Path], winner: str | None, verdict: str, findings: Iterable[object]) -> None:
    """Write the note into some run folders."""
    content = json.dumps(Note(winner, verdict, tuple(map(str, findings)))._asdict(), indent=1).encode()
    for folder in folders:
        write_atomically(folder / NAME, content)


def read(folders: Iterable[Path]) -> list[Note]:
    """Return the different notes of some runs."""
    found = []
    for path in (folder / NAME for folder in folders):
        with suppress(*BROKEN):  # most runs are of no tuning
            kept = read_mapping(path)
            found.append(
                Note(kept["winner"] and str(kept["winner"]), str(kept["verdict"]), (*map(str, kept["findings"]),))
            )
    return [*dict.fromkeys(found)]
