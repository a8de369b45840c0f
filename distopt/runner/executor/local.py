"""Processes of this machine, each with its share of the cores and GPUs. They write the run folders themselves."""

import multiprocessing
import os
import signal
import threading
from collections.abc import Callable, Mapping, Sequence
from concurrent.futures import ProcessPoolExecutor
from concurrent.futures.process import BrokenProcessPool
from contextlib import ExitStack, nullcontext
from typing import Any

import cloudpickle
from rich.console import Console

from distopt import plugins
from distopt.config.identity import contents, located
from distopt.errors import DistoptError
from distopt.runner.attempts import Job, Made, attempt, explain_failure
from distopt.runner.executor.inputs import DriverData
from distopt.runner.executor.scheduler import Lost
from distopt.runs.provenance import cores
from distopt.system import gpus, process
from distopt.system.files.bundle import Bundle
from distopt.system.signals import as_keyboard_interrupt, blocked
from distopt.training.plan.loading import given, reusing

_AT_WORK = threading.Lock()  # while a child has a task
_FOR_LIFE = ExitStack()  # of a child
_received: list[Any] = []  # the data set that a child has from the driver, if any


class Machine:
    """A `Backend` of a fixed number of processes, for runs that need some devices each."""

    retries = 0

    def __init__(
        self,
        processes: int,
        data: DriverData,
        devices: int = 1,
        framework: gpus.Framework | None = gpus.JAX,
        variables: Mapping[str, str] | None = None,
    ) -> None:
        """Prepare processes with some `variables`; without them the processes divide the cores and GPUs."""
        self._processes, self._devices, self._framework = processes, devices, framework
        self._data, self._variables = data, variables

    def slots(self) -> int:
        """Return the number of processes."""
        return self._processes

    def start(self, index: int, wanted: Callable[[], bool]) -> "Child":
        """Return a process, which starts with its first task."""
        del wanted
        if self._variables is not None:
            return Child(self._variables, self._data)
        visible = gpus.list_visible(self._framework) if self._framework else []
        own = gpus.build_trial_environment(index, self._processes, cores(), visible, self._devices, self._framework)
        return Child(own, self._data)


class Child:
    """A `Process` that has the user's code as the driver has read it, and the samples that it has given there."""

    def __init__(self, variables: Mapping[str, str], data: DriverData) -> None:
        spawn = multiprocessing.get_context("spawn")  # JAX's threads do not survive a fork
        self._pool = ProcessPoolExecutor(1, spawn, _set_up, (variables,))
        self._code: Mapping[str, Bundle] = {}
        self._data = data
        self._sent: str | None = None  # the identity of the data set that the process has
        self._submitting, self._stopped = threading.Lock(), False

    def make(self, jobs: Sequence[Job]) -> Made:
        """Make runs together; raises Lost."""
        try:
            identity, data = self._pickle_new_data(jobs[0])
        except DistoptError as error:
            return Made([explain_failure(error)] * len(jobs))
        try:
            with self._submitting, blocked([signal.SIGINT]):  # a new child would print a traceback of its imports
                if self._stopped:
                    return Made([None] * len(jobs), signalled=True)
                if (code := plugins.held()) != self._code:
                    self._code = code
                    self._pool.submit(plugins.receive, code)
                if identity != self._sent:
                    self._sent = identity
                    received = self._pool.submit(_receive_data, data)
                made = self._pool.submit(work, jobs)
            if data:
                del data
                received.result()  # raises if it cannot be read there
            return made.result()
        except BrokenProcessPool:
            raise Lost("a process was killed") from None

    def _pickle_new_data(self, job: Job) -> tuple[str | None, bytes | None]:
        """Return the identity of what the user's data function gives, and its pickle unless the process has it.

        Files and packaged data sets are the same in every process, which reads them faster than a pipe would.
        """
        if job.plain["dataset"]["name"] != "object":
            return None, None
        config = located(job.plain)
        with self._data.turn:
            identity = self._data.identify(config)
            return identity, None if identity == self._sent else cloudpickle.dumps(self._data.load(config))

    def stop(self) -> None:
        """Send a stop signal, as the driver may be the only process that got one."""
        with self._submitting:
            self._stopped = True
            for each in [*(self._pool._processes or {}).values()]:
                each.terminate()

    def close(self) -> None:
        """End the process."""
        self._pool.shutdown()


def _set_up(variables: Mapping[str, str]) -> None:
    signal.signal(signal.SIGINT, signal.SIG_IGN)  # while it has no task, its parent decides
    signal.pthread_sigmask(signal.SIG_UNBLOCK, [signal.SIGINT])
    process.set_up(variables)
    _FOR_LIFE.enter_context(reusing(contents))
    threading.Thread(target=_end_with_parent, daemon=True).start()


def _end_with_parent() -> None:
    """Once the parent was killed, stop the run at hand and end: nobody will give this process another task."""
    parent = multiprocessing.parent_process()
    assert parent, "only a child waits for one"
    parent.join()
    os.kill(os.getpid(), signal.SIGTERM)  # which ends a run as `interrupted`, and at once a process that has none
    with _AT_WORK:
        os._exit(1)


def _receive_data(pickled: bytes | None) -> None:
    """Keep the driver's data set for the next tasks; None: they read their own."""
    _received.clear()
    if pickled is not None:
        _received.append(cloudpickle.loads(pickled))


def work(jobs: Sequence[Job]) -> Made:
    """Make runs together in a child, which minds stop signals meanwhile."""
    try:
        signal.signal(signal.SIGINT, signal.default_int_handler)
        with _AT_WORK, as_keyboard_interrupt(), given(*_received) if _received else nullcontext():
            return attempt(jobs, Console(quiet=True))
    except KeyboardInterrupt:  # before the first run began
        return Made([None] * len(jobs), signalled=True)
    finally:
        signal.signal(signal.SIGINT, signal.SIG_IGN)
