"""The driver's side of one actor: it claims runs, sends what they read, and fetches their folders."""

import threading
from collections.abc import Iterator, Mapping, Sequence
from contextlib import ExitStack, suppress
from pathlib import Path
from typing import Any

from rich.console import Console

from distopt.errors import DistoptError, unwritten
from distopt.launchers.ray.remote import wait_for_all
from distopt.launchers.ray.trials.outputs import Destination, restored
from distopt.launchers.ray.trials.protocol import NodeApi
from distopt.runner.attempts import Job, Made, attempt, explain_failure
from distopt.runner.executor.inputs import Order, Orders, listing, mirrored
from distopt.runner.executor.scheduler import Lost
from distopt.runs.results import Run
from distopt.runs.stops import Stop
from distopt.settings import changed
from distopt.system.files import transfer
from distopt.system.files.bundle import Bundle
from distopt.system.files.rescue import retry_write
from distopt.system.files.untrusted import reason

SYNC_S = 5.0  # between two looks for new checkpoints and finished runs
CLOSE_S = 5.0


class Actor:
    """A `Process` on a node of a Ray cluster."""

    def __init__(
        self, ray: Any, handle: NodeApi, host: str, orders: Orders, turn: threading.Lock, sending: threading.Lock
    ) -> None:
        """Take over an actor that hosts a `Node`.

        Args:
            ray: the module.
            handle: of the actor.
            host: the address of its node.
            orders: shared by all actors.
            turn: held while the driver's state is used.
            sending: held while its node gets files, so that it gets them once.
        """
        self._ray, self._handle, self._host = ray, handle, host
        self._orders, self._turn, self._sending = orders, turn, sending
        self._code: Mapping[str, Bundle] | None = None
        self._stopped = False

    def make(self, jobs: Sequence[Job]) -> Made:
        """Make runs together.

        Raises:
            Lost: the actor has died.
            DistoptError: files cannot be copied. That is no result of the runs, so it ends the command.
        """
        try:
            return attempt(jobs, Console(quiet=True), instead=self._carry_out)
        except KeyboardInterrupt:
            return Made([None] * len(jobs), signalled=True)
        except self._ray.exceptions.RayTaskError as error:
            cause = error.cause
            why = f"{unwritten(cause)} with XDG_CACHE_HOME" if isinstance(cause, OSError) else reason(cause)
            raise DistoptError(f"address: on the node {self._host}: {why}") from error
        except self._ray.exceptions.RayError:
            raise Lost(f"a process on the node {self._host} was lost") from None

    def _carry_out(self, jobs: Sequence[Job]) -> Made:
        with ExitStack() as stack:
            try:
                with self._turn:
                    order = self._orders.of(jobs)
                    places = [*map(stack.enter_context, map(Destination, jobs, order.configs, strict=True))]
            except DistoptError as error:
                return Made([explain_failure(error)] * len(jobs))
            configs, originals = self._supply(order)
            running = self._handle.make.submit(configs, order.data)
            while not wait_for_all([running], SYNC_S):
                for index, place in enumerate(places):
                    if snapshot := self._handle.snapshot.submit(index).get():
                        self._fetch(snapshot, place, originals)
            made = running.get()
            runs: list[Run | Stop | None] = []
            for place, run in zip(places, made.runs, strict=True):
                if run is None:
                    runs.append(None)
                elif isinstance(run, Stop):
                    runs.append(run._replace(reason=f"{restored(run.reason, originals)} (on the node {self._host})"))
                else:
                    self._fetch(run.folder, place, originals)
                    runs.append(place.finish(self._turn))
            return made._replace(runs=runs)

    def _supply(self, order: Order) -> tuple[list[dict[str, Any]], dict[str, str]]:
        """Send what the node lacks; return the configurations for it, and the driver's paths by those of the node."""
        if order.code != self._code:
            self._handle.adopt.submit(order.code, str(Path.cwd())).get()
            self._code = order.code
        changes: dict[str, Any] = {"trackers": [], "trust_code": order.trusted}
        originals: dict[str, str] = {}
        for key, path in order.paths.items():
            if root := self._copy(path):
                changes[key] = f"{root}/{mirrored(path)}"
                originals |= {changes[key]: path, root: ""}
        for index, config in enumerate(order.configs):
            if config["resume"]:
                files = transfer.below(Path(config["resume"]))
                self._upload({f"{index}/{name}": path for name, path in files.items()})
        return [changed(config, changes) for config in order.configs], originals

    def _copy(self, path: str) -> str:
        """Return the node's folder with a copy of a path's files; "" if it needs none."""
        mark, files = listing(path)
        with self._sending:
            if (root := self._handle.find.submit(path, mark).get() if files else "") is None:
                self._upload({mirrored(file): file for file in files})
                root = self._handle.keep.submit(mark).get()
        return str(root)

    def _upload(self, files: Mapping[str, Path]) -> None:
        for message in transfer.messages(files):
            if self._stopped:
                raise KeyboardInterrupt
            self._handle.receive.submit(message).get()

    def _fetch(self, folder: Path, place: Destination, originals: Mapping[str, str]) -> None:
        retry_write(lambda: place.receive(self._download(folder), originals))

    def _download(self, folder: Path) -> Iterator[transfer.Message]:
        message = self._handle.send.submit(folder).get()
        while message:
            yield message
            message = self._handle.send.submit().get()

    def stop(self) -> None:
        """Ask the runs to end; their folders still come back."""
        self._stopped = True
        self._handle.stop.submit()

    def close(self) -> None:
        """End the actor, and free its resources."""
        with suppress(self._ray.exceptions.RayError):
            self._handle.close.submit().get(CLOSE_S)
        self._handle.kill()
