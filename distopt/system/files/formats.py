"""Format versions of what distopt stores. Older formats are read; a newer one is refused before anything is changed."""

import json
from functools import partial
from pathlib import Path
from typing import Any

from distopt.errors import ResultsError
from distopt.system.files.atomic import write_atomically
from distopt.system.files.rescue import retry_write
from distopt.system.files.untrusted import BROKEN, read_mapping, reason

VERSIONS = {
    "run": 3,
    "checkpoint": 3,
    "cluster": 2,
    "tuning": 6,
    "study": 6,
    "advice": 1,
    "baseline": 4,
    "benchmark": 2,
    "commands": 1,
}


def require_known(kind: str, version: Any, where: Path | str, key: str = "format") -> None:
    """Raise ResultsError unless this release reads a format version; None stands for those before versions."""
    if version is None:
        return
    if type(version) is not int or version < 1:
        raise ResultsError(f"{where}: {key}={str(version)[:60]} must be a whole number from 1; restore the file")
    if version > VERSIONS[kind]:
        raise ResultsError(
            f"{where}: {key}={version} is a {kind} format of a newer distopt, and this one reads up to "
            f"{VERSIONS[kind]}; upgrade distopt"
        )


def check_folder(kind: str, folder: Path) -> None:
    """Raise ResultsError unless this release reads the folder of a tuning or study."""
    path = _marker(kind, folder)
    try:
        version = read_mapping(path).get("format") if path.exists() else None
    except BROKEN as error:
        raise ResultsError(f"{path}: cannot be read ({reason(error)}); restore or remove it") from None
    require_known(kind, version, path)


def stamp_folder(kind: str, folder: Path) -> None:
    """Write the format version into the folder of a tuning or study; raises ResultsError if it has a newer one."""
    check_folder(kind, folder)
    retry_write(partial(write_atomically, _marker(kind, folder), json.dumps({"format": VERSIONS[kind]}).encode()))


def _marker(kind: str, folder: Path) -> Path:
    return folder / f"{kind}.format.json"
