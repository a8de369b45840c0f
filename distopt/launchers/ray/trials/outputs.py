"""The driver's folder of a run that a node makes. It ends up as if the driver had made the run."""

import json
import os
import tempfile
import threading
from collections.abc import Iterable, Mapping
from contextlib import ExitStack
from functools import partial
from pathlib import Path
from typing import Any

from distopt import plugins
from distopt.config import workload
from distopt.errors import DistoptError
from distopt.records import News
from distopt.runner.attempts import Job
from distopt.runner.trackers import Tracking
from distopt.runs import recorder, results, trust
from distopt.system.files import bundle, transfer
from distopt.system.files.atomic import write_atomically
from distopt.system.files.lock import Lock
from distopt.system.files.rescue import retry_write
from distopt.system.files.untrusted import read_mapping

DRIVERS = ("output", "trackers", "trust_code")  # settings that have other values on a node
SIGNED = ("config.yaml", f"{bundle.FOLDER}/")  # which the driver writes itself
LAST = ("run.json", "summary.json")  # with these a run counts as finished


class Destination(ExitStack):
    """A context manager that holds the folder's lock."""

    def __init__(self, job: Job, config: Mapping[str, Any]) -> None:
        """Raise ResultsError if the run cannot have its folder."""
        super().__init__()
        self._job, self._config, self._code = job, config, plugins.bundles(config)
        self._folder = Path(config["resume"]) if config["resume"] else None
        if self._folder:
            self.callback(Lock(self._folder).release)
        else:
            retry_write(partial(recorder.require_place, config))

    def receive(self, messages: Iterable[transfer.Message], originals: Mapping[str, str]) -> None:
        """Make the folder equal to the node's, with the driver's paths; it changes only once all files are here.

        Raises:
            DistoptError: the node has made another run than it was asked for.
        """
        with tempfile.TemporaryDirectory(prefix=".arriving-", dir=self._job.output) as name:
            for message in messages:
                transfer.write(message, Path(name))
            files = transfer.below(Path(name))
            config, info = (restored(read_mapping(files[each]), originals) for each in ("config.yaml", "run.json"))
            info["workload"] = workload(config)
            if info["code"] != self._job.code:
                told = f"the node {info['host']['name']} has other code for {self._job.label}"
                raise DistoptError(f"address: {told}; install the same versions of your packages on every node")
            files["run.json"].write_text(json.dumps(info, indent=2))
            self._folder = self._folder or self._create(config, info)
            _replace(self._folder, files)

    def _create(self, config: dict[str, Any], info: dict[str, Any]) -> Path:
        config |= {key: self._config[key] for key in DRIVERS}
        folder = recorder.make_folder(config, info | recorder.BEGUN)
        self.callback(Lock(folder).release)
        retry_write((folder / recorder.RESERVE).unlink)
        if self._code:
            retry_write(partial(trust.keep_code, folder, config, self._code))
        return folder

    def finish(self, turn: threading.Lock) -> results.Run:
        """Return the results, and give those of a run that will not resume to its trackers, one run at a time."""
        assert self._folder, "it was received"
        run = results.load(self._folder)
        if self._config["trackers"] and run.status != "interrupted":
            with turn:
                _track(run, self._config)
        return run


def restored(value: Any, originals: Mapping[str, str]) -> Any:
    """Return plain containers in whose texts the driver's paths replace those of a node."""
    if isinstance(value, dict):
        return {key: restored(each, originals) for key, each in value.items()}
    if isinstance(value, list):
        return [restored(each, originals) for each in value]
    for copy in sorted(originals, key=len, reverse=True) if isinstance(value, str) else ():
        value = value.replace(copy, originals[copy])
    return value


def _replace(folder: Path, files: Mapping[str, Path]) -> None:
    """Move files into a run's folder in place of what it has, in an order that a crash cannot spoil."""

    def move(name: str) -> None:
        with files[name].open("rb") as file:
            os.fsync(file.fileno())
        (folder / name).parent.mkdir(parents=True, exist_ok=True)
        files[name].replace(folder / name)

    (folder / LAST[-1]).unlink(missing_ok=True)
    for name in sorted(files, key=lambda name: ("/" in name, name.endswith(".json"))):  # tables, then checkpoints
        if not name.startswith((*SIGNED, *LAST)):
            move(name)
    for name, path in transfer.below(folder).items():
        if name not in files and not name.startswith(SIGNED):
            path.unlink()
    for name in filter(files.__contains__, LAST):
        move(name)


def _track(run: results.Run, config: Mapping[str, Any]) -> None:
    """Pass a whole run to its trackers, with the commits averaged between evaluations."""
    tracking = Tracking(config, run.info, run.folder, 1, run.info["warnings"].append)
    updates, before = run.commits["update"], -1
    for update in sorted({*run.evals["update"], run.summary["updates"]}):
        tables: Any = run.commits[(updates > before) & (updates <= update)], run.evals[run.evals["update"] == update]
        tracking.log(News(*(table.to_dict("records") for table in tables)))
        before = update
    tracking.finish(run.status, run.summary)
    retry_write(partial(write_atomically, run.folder / "run.json", json.dumps(run.info, indent=2).encode()))
