"""Tables and pages whose name distopt chooses. They replace only what distopt wrote, never a file of the user's.

If the user has a `report.html`, or has edited ours, the page is written to `report.distopt.html` instead. Each folder
has a log of the checksums of what was written there. A file whose name is not in that log is recognized
by its signature.
"""

import hashlib
import os
import re
import sys
from collections.abc import Iterator
from functools import partial
from itertools import count
from pathlib import Path
from typing import NamedTuple

from distopt.system.files.atomic import write_atomically
from distopt.system.files.rescue import retry_in_output
from distopt.system.terminal import say

LOG = ".distopt.sha256"


class LogEntry(NamedTuple):
    """One version of a file that distopt wrote."""

    checksum: str
    name: str


class GeneratedFile(NamedTuple):
    """A kind of table or page."""

    name: str
    signature: str  # a regular expression that matches from the start of what any release wrote; `.` includes newlines

    def write(self, folder: Path, content: bytes) -> Path:
        """Write the file into a folder, under another name if the user's file has its own; return the path.

        Raises:
            OSError: the folder cannot be written.
        """
        return retry_in_output(folder, partial(self._write_once, folder, content))

    def _write_once(self, folder: Path, content: bytes) -> Path:
        folder.mkdir(parents=True, exist_ok=True)
        path = next(path for path in self._list_paths(folder) if self._may_replace(path))
        # The log comes first, so that a crash or a simultaneous command leaves no file that it lacks.
        _append_to_log(folder, LogEntry(hashlib.sha256(content).hexdigest(), path.name))
        write_atomically(path, content)
        if path.name != self.name:
            say(f"note: {folder / self.name} is yours or was edited, and stays; wrote {path.name}", file=sys.stderr)
        return path

    def find(self, folder: Path) -> Path:
        """Return the path to which the file was last written, or else its usual one."""
        for entry in reversed(_read_log(folder)):
            usual_name = re.sub(r"\.distopt(-\d+)?\.", ".", entry.name)
            if usual_name == self.name and (folder / entry.name).exists():
                return folder / entry.name
        return folder / self.name

    def _list_paths(self, folder: Path) -> Iterator[Path]:
        path = folder / self.name
        yield path
        yield path.with_suffix(f".distopt{path.suffix}")
        for number in count(2):
            yield path.with_suffix(f".distopt-{number}{path.suffix}")

    def _may_replace(self, path: Path) -> bool:
        if not os.path.lexists(path):
            return True
        if path.is_symlink() or not path.is_file() or not os.access(path, os.R_OK):
            return False
        content = path.read_bytes()
        log = _read_log(path.parent)
        if hashlib.sha256(content).hexdigest() in {entry.checksum for entry in log}:
            return True
        is_edited = any(entry.name == path.name for entry in log)
        return not is_edited and re.match(self.signature.encode(), content, re.DOTALL) is not None


def _read_log(folder: Path) -> list[LogEntry]:
    if not (folder / LOG).is_file():
        return []
    text = (folder / LOG).read_text(encoding="utf-8", errors="replace")
    return [LogEntry(*fields) for fields in re.findall(r"([0-9a-f]{64})  (\S+)", text)]


def _append_to_log(folder: Path, entry: LogEntry) -> None:
    path = folder / LOG
    if path.is_symlink():  # in a foreign folder it could point to any of the user's files
        path.unlink()
    with path.open("a", encoding="utf-8") as log:
        log.write(f"{entry.checksum}  {entry.name}\n")
