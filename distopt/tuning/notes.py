"""The audit of a tuning, kept in the folders of its final runs so that a report over them can repeat it."""

import json
from collections.abc import Iterable
from pathlib import Path
from typing import NamedTuple

from distopt.files.atomic import write_atomically
from distopt.files.untrusted import BROKEN, read_mapping, reason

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
    return [*dict.fromkeys(_note(folder / NAME) for folder in folders if (folder / NAME).exists())]


def _note(path: Path) -> Note:
    """Return a note; a damaged one names no winner, since its findings are unknown."""
    try:
        kept = read_mapping(path)
        return Note(kept["winner"] and str(kept["winner"]), str(kept["verdict"]), (*map(str, kept["findings"]),))
    except BROKEN as error:
        return Note(None, f"an {NAME} cannot be read; repeat `distopt tune` to write it again", (reason(error),))
