"""The file `commands.json` of a run: the commands that made it, with the configuration files that they could read.

The process that took the command writes it, wherever the run was trained.
"""

import argparse
import json
import os
import re
import shlex
from collections.abc import Iterator, Mapping, Sequence
from contextlib import contextmanager, suppress
from contextvars import ContextVar
from datetime import UTC, datetime
from functools import partial
from pathlib import Path
from typing import Any, NamedTuple

from distopt.schema import GROUPS
from distopt.schema.choices import SUFFIXES
from distopt.system.files import formats
from distopt.system.files.atomic import write_atomically
from distopt.system.files.encodings import decoded
from distopt.system.files.rescue import retry_in_output
from distopt.system.files.untrusted import BROKEN, read_mapping, regular

FILE = "commands.json"
MOST_BYTES = 2**17  # of the configuration files that are kept; a tuning has hundreds of runs


class Command(NamedTuple):
    """One call of `distopt`, or the equivalent of a call from Python."""

    arguments: Sequence[str]  # without `distopt`
    folder: str  # the working folder
    started: str  # in ISO format
    files: Mapping[str, str]  # the text of a study's file and of those in `--config-dir`, by absolute path

    @property
    def line(self) -> str:
        """The command for a shell."""
        return shlex.join(["distopt", *self.arguments])

    @property
    def is_sweep(self) -> bool:
        """Whether it is `distopt run -m`."""
        return "-m" in self.arguments or "--multirun" in self.arguments

    @property
    def config_dir(self) -> str | None:
        """The absolute path of its `--config-dir`."""
        parser = argparse.ArgumentParser(prog="distopt", add_help=False, allow_abbrev=False)
        parser.add_argument("-cd", "--config-dir", nargs="?")
        folder = parser.parse_known_args(self.arguments)[0].config_dir
        return self.locate(folder) if folder else None

    @property
    def study(self) -> str | None:
        """The absolute path of the study's file that it names."""
        files = [name for name in self.arguments if "=" not in name and name.lower().endswith(SUFFIXES)]
        return self.locate(files[0]) if files and self.arguments[0] != "run" else None

    def locate(self, path: str) -> str:
        """Return the absolute form of a path that it was given."""
        return os.path.normpath(os.path.join(self.folder, os.path.expanduser(path)))


_CURRENT: ContextVar[Command | None] = ContextVar("command", default=None)


@contextmanager
def recording(arguments: Sequence[str]) -> Iterator[None]:
    """Make a command the one that `record` writes within the block."""
    command = Command(list(arguments), os.getcwd(), datetime.now(UTC).isoformat(), {})
    token = _CURRENT.set(command._replace(files=_read_configuration_files(command)))
    try:
        yield
    finally:
        _CURRENT.reset(token)


def record(folder: Path, *, reused: bool = False) -> None:
    """Add the current command to those of a run. A `reused` run gets it only if a crash left it without any."""
    command = _CURRENT.get()
    if command is None or (reused and (folder / FILE).exists()):
        return
    entries = [*_read_entries(folder), command._asdict()]
    content = {"format": formats.VERSIONS["commands"], "commands": entries}
    with suppress(OSError):  # a full disk has been reported by the run, whose results are whole without this file
        retry_in_output(folder, partial(write_atomically, folder / FILE, json.dumps(content, indent=1).encode()))


def read_commands(folder: Path) -> list[Command]:
    """Return the commands that made and resumed a run; none if it has no sound record, as before release 0.5.

    Raises:
        ResultsError: the file is of a newer distopt.
    """
    return [_parse_entry(entry) for entry in _read_entries(folder)]


def _read_entries(folder: Path) -> list[dict[str, Any]]:
    """Return the file's entries, also with keys that this release does not know."""
    try:
        content = read_mapping(folder / FILE)
        formats.require_known("commands", content.get("format"), folder / FILE)
        entries = list(content["commands"])
        return entries if all(_is_sound(_parse_entry(entry)) for entry in entries) else []
    except BROKEN:
        return []


def _parse_entry(entry: Mapping[str, Any]) -> Command:
    return Command(*(entry[field] for field in Command._fields))


def _is_sound(command: Command) -> bool:
    if not (isinstance(command.arguments, list) and isinstance(command.files, dict) and command.arguments):
        return False
    texts: list[Any] = [*command.arguments, command.folder, command.started, *command.files.values()]
    return all(isinstance(text, str) for text in texts)


def _read_configuration_files(command: Command) -> dict[str, str]:
    """Return the files of `Command.files`; none if they are too large. Reading them for use reports any damage."""
    paths = [Path(command.study)] if command.study else []
    top_files: list[Path] = []
    if folder := command.config_dir:
        patterns = [f"{group}/**/*{suffix}" for group in GROUPS for suffix in SUFFIXES]
        paths += sorted(path for pattern in patterns for path in Path(folder).glob(pattern))
        top_files = sorted(path for suffix in SUFFIXES for path in Path(folder).glob(f"*{suffix}"))
    texts: dict[str, str] = {}
    total_bytes = 0
    try:
        while paths := [*paths, *_select_named(top_files, [*command.arguments, *texts.values()])]:
            total_bytes += sum(regular(path).stat().st_size for path in paths)
            if total_bytes > MOST_BYTES:
                return {}
            texts |= {str(path): decoded(path.read_bytes()) for path in paths}
            paths, top_files = [], [path for path in top_files if str(path) not in texts]
    except BROKEN:
        return {}
    return texts


def _select_named(files: Sequence[Path], texts: Sequence[str]) -> list[Path]:
    """Return the files whose name occurs in a text. A project's other YAML files may hold secrets, and stay out."""
    return [
        file for file in files if any(re.search(rf"(?<!\w){re.escape(file.stem)}(?![\w-])", text) for text in texts)
    ]
