"""A Ray actor that sets up its process before JAX is imported, then hosts an object.

JAX reads its platform and thread count when it is imported. Ray's own way to set environment variables per actor starts
a fresh process for each and takes seconds; this way uses a process that Ray has ready.
"""

import asyncio
import gc
import importlib
import inspect
import os
from collections.abc import Mapping
from contextlib import suppress
from operator import attrgetter
from typing import Any

from distopt import plugins
from distopt.system import garbage, process


class Host:
    """Hosts an object made from `target` (`module:name`) and passes calls on to it.

    Calls are coroutines of one thread: a plain method blocks the actor until it returns; a coroutine may wait while
    other calls are served.
    """

    def __init__(self, environment: Mapping[str, str], target: str, packed: list[Any]) -> None:
        """Make the object.

        Args:
            environment: variables of the process.
            target: what makes it.
            packed: the arguments for that, see `packed`. Ray leaves references in lists alone, and to unpack the
                arguments may import JAX.
        """
        os.environ["RAY_WARN_BLOCKING_GET_INSIDE_ASYNC"] = "0"  # an actor gets its arguments before it serves calls
        process.set_up(environment)
        self._guest = _made(target, packed)
        self._entrance: Any = None

    async def vacate(self) -> None:
        """Drop the object and what it has begun, and free their memory."""
        if self._guest is None:
            return
        self._guest, begun = None, asyncio.all_tasks() - {asyncio.current_task()}
        for task in begun:
            task.cancel()
        await asyncio.gather(*begun, return_exceptions=True)
        gc.collect()
        process.hand_back_memory()

    async def rehost(self, target: str, packed: list[Any]) -> None:
        """Make the object of another run, after `vacate`."""
        process.forget_peak_memory()
        self._guest = _made(target, packed)

    async def call(self, method: str, *arguments: Any) -> Any:
        """Call a method of the hosted object, or with a dotted name one of its parts."""
        result = attrgetter(method)(self._guest)(*arguments)
        return await result if inspect.isawaitable(result) else result

    async def entrance(self, node: str) -> Any:
        """Return where the processes of a node reach `call` directly, a `direct.Address`; None: only over Ray."""
        import ray

        from distopt.launchers.ray.transport.direct import Entrance

        if node != ray.get_runtime_context().get_node_id():
            return None
        with suppress(OSError):
            self._entrance = self._entrance or Entrance(self.call, asyncio.get_running_loop())
        return self._entrance and self._entrance.address


def packed(ray: Any, *arguments: Any, code: Any = None) -> list[Any]:
    """Return arguments as `Host` takes them; `code` refers to the bundles of the user's code."""
    return [ray.put(arguments), code]


def _made(target: str, packed: list[Any]) -> Any:
    module, _, name = target.partition(":")
    plugins.receive(_unpacked(packed[1]) or {})  # first, as arguments may be objects of that code
    arguments = [_unpacked(each) for each in _unpacked(packed[0])]
    made = getattr(importlib.import_module(module), name)
    garbage.look_as_usual()  # before the object is made, which `vacate` must be able to collect
    return made(*arguments)


def _unpacked(argument: Any) -> Any:
    """Return what a reference stands for, anything else as it is."""
    import ray

    return ray.get(argument) if isinstance(argument, ray.ObjectRef) else argument


class ServerHost(Host):
    """Hosts the parameter server: the name is what `ps`, `ray status` and Ray's messages show."""


class RegionHost(Host):
    """Hosts the server of a region of workers."""


class RegistryHost(Host):
    """Hosts the registry of workers that exchange without a server."""


class CoordinatorHost(Host):
    """Hosts the coordinator of workers that add up their commits among themselves."""


class WorkerHost(Host):
    """Hosts a group of workers."""


class EvaluatorHost(Host):
    """Hosts a group without workers, which only evaluates."""


class TrialHost(Host):
    """Hosts whole simulated runs of a sweep or tuning."""
