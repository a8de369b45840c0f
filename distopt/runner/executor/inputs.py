"""What a node needs for some runs, since it may see none of the driver's files.

Files that settings name are copied, and the node reads them. Other data, such as MNIST or what the user's factory
returns, are loaded by the driver and pass through Ray's object store.
"""

import hashlib
import os
import threading
from collections.abc import Mapping, Sequence
from contextlib import suppress
from contextvars import copy_context
from pathlib import Path
from typing import Any, NamedTuple

from distopt import config as configuration
from distopt import plugins
from distopt.errors import ResultsError
from distopt.runner.attempts import Job
from distopt.runs import trust
from distopt.runs.code import copies
from distopt.runs.identity import list_paths
from distopt.system.files.bundle import Bundle
from distopt.system.files.image_folders import files_in, is_image_folder
from distopt.system.files.shards import files_of, is_pattern
from distopt.system.files.untrusted import BROKEN, read_mapping
from distopt.training.plan import loading

DATASETS = 4  # that stay in the object store; a tuning has two, for validation and test


class Order(NamedTuple):
    """Runs that train together, and what they read."""

    configs: list[dict[str, Any]]  # with the driver's absolute paths
    paths: dict[str, str]  # by the settings that name them
    code: dict[str, Bundle]
    data: list[Any]  # a reference to the data set, unless it is read from `paths`; Ray leaves one in a list alone
    trusted: bool  # whether the teacher's code may run, which only the driver's signing key can tell


class DriverData:
    """The data sets that this process trains on, for the threads that serve other processes."""

    def __init__(self, turn: threading.Lock) -> None:
        """Share what `loading.reusing` keeps now; `turn` must be held while the driver's state is used."""
        self.turn = turn
        self._context = copy_context()

    def identify(self, config: Mapping[str, Any]) -> str:
        """Return what configurations with the same data have in common."""
        return loading.identity(config, configuration.contents)

    def load(self, config: Mapping[str, Any]) -> Any:
        """Return the data of a located configuration; raises DistoptError."""
        return self._context.copy().run(loading.loaded, config)


class Orders:
    """Prepares orders, and loads each data set once."""

    def __init__(self, ray: Any, driver_data: DriverData) -> None:
        self._ray, self._driver_data, self._data = ray, driver_data, dict[str, Any]()

    def of(self, jobs: Sequence[Job]) -> Order:
        """Return the order of some runs; raises DistoptError if their data or code cannot be read."""
        first, *_ = configs = [configuration.located(job.plain) for job in jobs]
        code, trusted = plugins.bundles(first), first["trust_code"]
        if first["teacher"] and (trusted := trusted or trust.is_own(Path(first["teacher"]))):
            with suppress(ResultsError, *BROKEN):  # the run says what is wrong with its teacher
                teacher = {"model": read_mapping(Path(first["teacher"], "config.yaml"))["model"]}
                code = (copies(Path(first["teacher"]), teacher) or plugins.bundles(teacher)) | code
        readable = "dataset.file" in configuration.contents(first)  # if it is named and is not, the driver says why
        return Order(configs, list_paths(first), code, [] if readable else [self._stored(first)], trusted)

    def _stored(self, config: Mapping[str, Any]) -> Any:
        key = self._driver_data.identify(config)
        self._data[key] = self._data.pop(key, None) or self._ray.put(self._driver_data.load(config))
        self._data = dict([*self._data.items()][-DATASETS:])
        return self._data[key]


def listing(name: str) -> tuple[str, list[Path]]:
    """Return a hash of the names, sizes and times of the files that are read for a path, and these files."""
    try:
        files = _read_for(Path(name))
        states = [(str(each), (told := each.stat()).st_size, told.st_mtime_ns) for each in files]
    except BROKEN:  # its reader says what is wrong
        files, states = [], []
    return hashlib.sha256(os.fsencode(repr(states))).hexdigest()[:32], files


def _read_for(path: Path) -> list[Path]:
    if is_pattern(path):
        return files_of(path)
    if is_image_folder(path):
        return [each for each in files_in(path) if each.is_file()]
    if path.is_dir():
        return [each for each in sorted(path.iterdir()) if each.is_file() and each.name[0] != "."]
    return _read_for(path.parent) if path.with_name("run.json").exists() else [path] * path.is_file()


def mirrored(path: str | Path) -> str:
    """Return where the copy of an absolute path lies within a node's folder for it."""
    return "/".join("__" if part == ".." else part for part in Path(path).parts[1:])
