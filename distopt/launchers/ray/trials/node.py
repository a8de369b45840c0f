"""The actor's side of a Ray cluster: it receives files, makes runs in a folder of its own, and hands these back."""

import asyncio
import os
import shutil
import tempfile
import time
from collections.abc import Iterator, Mapping, Sequence
from concurrent.futures import ThreadPoolExecutor
from contextlib import ExitStack, nullcontext, suppress
from pathlib import Path
from typing import Any

import ray
from rich.console import Console

from distopt import config as configuration
from distopt import plugins
from distopt.launchers.ray.remote import Service, serves
from distopt.launchers.ray.trials.protocol import NodeApi
from distopt.runner.attempts import Made, carry_out
from distopt.runner.executor.inputs import listing
from distopt.runner.finished import Past
from distopt.runs import checkpoints
from distopt.runs.recorder import unfinished
from distopt.runs.stops import Stop
from distopt.system.files import transfer
from distopt.system.files.bundle import Bundle
from distopt.system.files.folders import cache
from distopt.system.files.lock import Lock, held
from distopt.system.signals import Interrupt
from distopt.training.plan import loading

UNUSED_S = 7 * 24 * 3600  # after which a node's copies of a driver's files are removed
ABANDONED_S = 60  # the same for the folder of an actor that was killed
SUMMARY = "summary.json"  # which marks a run as finished


class Node(Service):
    """The service of a `TrialHost`. It trains in another thread, so it can be stopped and asked for checkpoints."""

    def __init__(self) -> None:
        super().__init__()
        self._inputs, actors = cache("cluster") / "inputs", cache("cluster") / "actors"
        for folder, seconds in ((self._inputs, UNUSED_S), (actors, ABANDONED_S)):
            folder.mkdir(0o700, parents=True, exist_ok=True)
            _tidy(folder, seconds)
        self._home = Path(tempfile.mkdtemp(dir=actors))
        self._lock = Lock(self._home)
        self._incoming, self._output, self._outgoing = (self._home / name for name in ("in", "runs", "out"))
        self._interrupt, self._contexts = Interrupt(listens=False), ExitStack()
        self._thread = ThreadPoolExecutor(1)
        self._thread.submit(self._contexts.enter_context, loading.reusing(configuration.contents))
        self._data: dict[Any, Any] = {}  # the last data set, by its reference
        self._messages: Iterator[transfer.Message] = iter(())
        self._sent: set[Path] = set()  # the checkpoints and summaries that the driver has

    @serves(NodeApi.where)
    def where(self) -> tuple[str, str]:
        """Return Ray's name of this node, and its address."""
        return ray.get_runtime_context().get_node_id(), ray.util.get_node_ip_address()

    @serves(NodeApi.adopt)
    def adopt(self, code: Mapping[str, Bundle], working: str) -> None:
        """Use the user's code, in the driver's working folder if this node has it."""
        plugins.receive(code)
        with suppress(OSError):
            os.chdir(working)

    @serves(NodeApi.find)
    def find(self, path: str, mark: str) -> str | None:
        """Return the folder with the copy of a path's files; "" if the originals are here; None if they are needed."""
        shutil.rmtree(self._incoming, ignore_errors=True)
        if (copy := self._inputs / mark).is_dir():
            os.utime(copy)
            return str(copy)
        return "" if listing(path)[0] == mark else None

    @serves(NodeApi.receive)
    def receive(self, message: transfer.Message) -> None:
        """Write a part of some files."""
        transfer.write(message, self._incoming)

    @serves(NodeApi.keep)
    def keep(self, mark: str) -> str:
        """Make the received files a copy for all actors of this node, and return its folder."""
        try:
            self._incoming.rename(copy := self._inputs / mark)
        except OSError:
            if not copy.is_dir():  # else another node with the same home was faster
                raise
            shutil.rmtree(self._incoming)
        return str(copy)

    @serves(NodeApi.make)
    async def make(self, configs: Sequence[Mapping[str, Any]], data: Sequence[Any]) -> Made:
        """Make runs together; `send` hands over their folders. Those of runs to resume were received just before."""
        shutil.rmtree(self._output, ignore_errors=True)
        self._output.mkdir()
        self._sent = set()
        here = [self._place_run(index, config) for index, config in enumerate(configs)]
        made = await asyncio.wrap_future(self._thread.submit(self._train, here, data))
        runs = [run if isinstance(run, Stop | None) else Past(run.folder, run.status, "") for run in made.runs]
        return made._replace(runs=runs)

    def _place_run(self, index: int, config: Mapping[str, Any]) -> dict[str, Any]:
        """Return a run's configuration with an output of its own, and move the folder that it resumes there."""
        output = self._output / str(index)
        output.mkdir()
        if not config["resume"]:
            return {**config, "output": str(output)}
        resumed = (self._incoming / str(index)).rename(output / "resumed")
        self._sent |= _list_milestones(resumed)
        return {**config, "output": str(output), "resume": str(resumed)}

    def _train(self, configs: Sequence[dict[str, Any]], data: Sequence[Any]) -> Made:
        self._data = {each: self._data[each] if each in self._data else ray.get(each) for each in data}
        with loading.given(*self._data.values()) if data else nullcontext():
            return carry_out(configs, Console(quiet=True), None, self._interrupt)

    @serves(NodeApi.stop)
    def stop(self) -> None:
        """Let the runs save what there is and end."""
        self._interrupt.requested = True

    @serves(NodeApi.snapshot)
    def snapshot(self, index: int) -> Path | None:
        """Return a copy of a run's folder if it has a new checkpoint, or has just finished."""
        folder = next((self._output / str(index)).glob("[!.]*"), None)
        found = _list_milestones(folder) if folder else set()
        if folder is None or found <= self._sent:
            return None
        shutil.rmtree(self._outgoing, ignore_errors=True)
        ignored = [".*"] if folder / SUMMARY in found else [".*", SUMMARY]
        try:  # hard links outlast what the run removes later
            shutil.copytree(folder, self._outgoing, ignore=shutil.ignore_patterns(*ignored), copy_function=_link)
        except OSError:  # the run has removed a file meanwhile
            return None
        self._sent |= found
        return self._outgoing

    @serves(NodeApi.send)
    def send(self, folder: Path | None = None) -> transfer.Message | None:
        """Return the first part of a folder, or without one the next part; None after the last."""
        if folder:
            self._messages = transfer.messages(transfer.below(folder))
        return next(self._messages, None)

    @serves(NodeApi.close)
    def close(self) -> None:
        """Remove this actor's files."""
        shutil.rmtree(self._home, ignore_errors=True)


def _list_milestones(folder: Path) -> set[Path]:
    """Return the files of a run that are written last for a checkpoint, or for its end."""
    return {*folder.glob(f"{checkpoints.FOLDER}/[!.]*.json"), *([] if unfinished(folder) else folder.glob(SUMMARY))}


def _link(source: str, target: str) -> None:
    try:
        os.link(source, target)
    except OSError:  # a file system without hard links
        shutil.copyfile(source, target)


def _tidy(folder: Path, seconds: float) -> None:
    """Remove the subfolders that nobody has locked, or used for so long."""
    for each in folder.iterdir():
        with suppress(OSError):  # another actor tidies too
            if time.time() - each.stat().st_mtime > seconds and not held(each):
                shutil.rmtree(each.rename(each.with_suffix(".removed")))  # nobody may find half of a copy
