"""What sweeps and tunings call to make runs in parallel, wherever these are made."""

import threading
from collections.abc import Callable, Iterator, Mapping, Sequence
from concurrent.futures import FIRST_EXCEPTION, Future, ThreadPoolExecutor, wait
from contextlib import ExitStack, contextmanager
from contextvars import ContextVar, copy_context
from functools import lru_cache
from pkgutil import resolve_name
from queue import Empty, SimpleQueue
from typing import Any, Self

from rich.console import Console

from distopt import plugins
from distopt.config.identity import contents
from distopt.launchers.interface import is_virtual
from distopt.runner.attempts import Job, Made
from distopt.runner.core_plan import FEW, CorePlan
from distopt.runner.executor.inputs import DriverData
from distopt.runner.executor.local import Machine
from distopt.runner.executor.scheduler import Backend, Scheduler
from distopt.runner.finished import History
from distopt.runner.placement import count_devices, count_processes, describe_use, list_gpus
from distopt.runner.resources import Resources
from distopt.system import gpus
from distopt.training.plan.loading import reusing

GROW_S = 2.0  # between two looks for nodes that have joined
AHEAD = 2  # calls of `map` under way for each process, so that none waits while the driver chooses a trial

current: ContextVar["Executor | None"] = ContextVar("the executor whose `map` calls this code", default=None)


class Interrupted(Exception):
    """A stop signal ended the runs."""


class Executor(ExitStack):
    """A context manager that connects to the cluster, if there is one. Processes start when there is work for them."""

    def __init__(
        self,
        resources: Resources,
        console: Console,
        configs: Sequence[Mapping[str, Any]] = (),
        core_plan: CorePlan | None = None,
    ) -> None:
        """Prepare for runs like those of `configs`; `console` tells of the cluster and of lost processes.

        Without a `core_plan`, the processes of `resources` divide this machine.
        """
        super().__init__()
        self._resources, self._console, self._configs = resources, console, configs
        self._core_plan = core_plan
        self._turn = threading.Lock()  # of the one thread that may use the driver's state, such as Hydra's
        self.remote = resources.address is not None
        self.concurrent = False  # whether several calls of `map` are under way
        self.history = lru_cache(1)(History)  # which these share, as their folder has thousands of runs

    def __enter__(self) -> Self:
        """Raise DistoptError if the cluster cannot make the runs."""
        self._backend: Backend
        with ExitStack() as stack:
            stack.enter_context(plugins.frozen())
            stack.enter_context(reusing(contents))
            data = DriverData(self._turn)
            if self.remote:
                connected = resolve_name("distopt.launchers.ray.trials.cluster:connected")
                cluster = connected(self._resources, self._configs, self._console, data)
                self._backend = stack.enter_context(cluster)
            elif self._core_plan:
                self._backend = Machine(self._core_plan.processes, data, variables=self._core_plan.variables)
            elif all(map(is_virtual, self._configs)):
                processes = count_processes(self._resources.processes, self._configs)
                self._backend = Machine(processes, data, count_devices(self._configs), list_gpus(self._configs)[0])
                if use := describe_use(self._resources.processes, self._configs):
                    self._console.print(use, markup=False, highlight=False)
            else:  # runs on the wall clock would disturb each other
                self._backend = Machine(1, data)
            self._scheduler = Scheduler(self._backend, self._console)
            stack.callback(self._scheduler.close)
            self.push(stack.pop_all())
        return self

    @property
    def slots(self) -> int:
        """How many tasks can run at the same time."""
        return self._backend.slots()

    def accepts(self, runs: int) -> bool:
        """Return whether it should make some runs of a search, instead of this process.

        A search that has this machine to itself makes a few short ones here, unless they need the GPUs or the single
        thread of the executor's processes.
        """
        plan = self._core_plan or CorePlan()
        if self.remote or self.concurrent or gpus.are_left_to_others() or plan.is_single_threaded:
            return True
        return self.slots > 1 and runs > (1 if plan.has_long_runs else FEW)

    def make(self, tasks: Sequence[Sequence[Job]]) -> Iterator[tuple[int, Made]]:
        """Make groups of runs, and yield each one's index and results as soon as it has ended.

        Raises:
            KeyboardInterrupt: on a stop signal, once the runs under way have kept what there is.
            DistoptError: the cluster can make no more runs.
        """
        ended, pressed = SimpleQueue[Future[Made]](), False
        left = {future: i for i, future in enumerate(self._scheduler.submit(tasks))}
        for future in left:
            future.add_done_callback(ended.put)
        while left:
            try:
                with self.waiting():
                    future = ended.get(timeout=GROW_S)
            except Empty:
                self._scheduler.grow()
            except KeyboardInterrupt:
                if pressed:
                    raise
                pressed = True
                self._scheduler.stop()
            else:
                yield left.pop(future), future.result()
        if pressed:
            raise KeyboardInterrupt

    def map[T](self, function: Callable[..., T], arguments: Sequence[tuple[Any, ...]]) -> list[T]:
        """Return `function(*each, console)` for all arguments, in order. Searches within it use this executor.

        The calls are threads of this process. Only one runs at a time, until it waits for its runs.

        Raises:
            Interrupted: by a stop signal.
        """
        self.concurrent = len(arguments) > 1 and (self.remote or self.slots > 1)
        self.history.cache_clear()
        token = current.set(self)
        try:
            with reusing(contents):
                if self.concurrent:
                    return self._in_threads(function, arguments)
                return [function(*each, self._console) for each in arguments]
        except KeyboardInterrupt:
            raise Interrupted from None
        finally:
            current.reset(token)
            self.concurrent = False

    def _in_threads[T](self, function: Callable[..., T], arguments: Sequence[tuple[Any, ...]]) -> list[T]:
        def call(*given: Any) -> T:
            with self._turn:
                if self.stopped:
                    raise Interrupted
                return function(*given, self._console)

        with ThreadPoolExecutor(AHEAD * self.slots) as threads:
            try:
                calls = [threads.submit(copy_context().run, call, *each) for each in arguments]
                for each in wait(calls, return_when=FIRST_EXCEPTION).done:
                    each.result()
            except BaseException:
                self._scheduler.stop()
                raise
        return [each.result() for each in calls]

    @property
    def stopped(self) -> bool:
        """Whether a signal or an error has ended all work."""
        return self._scheduler.stopped

    @contextmanager
    def waiting(self) -> Iterator[None]:
        """Let the other calls of `map` go on during a block."""
        with ExitStack() as stack:
            if self.concurrent:
                self._turn.release()
                stack.callback(self._turn.acquire)
            yield
