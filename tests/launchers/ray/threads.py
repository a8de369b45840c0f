"""Ray's actors as threads of the test's process, for tests with the marker `threads`.

Driver, controllers, clients and shared memory are the real ones, and every argument and answer is pickled. A run then
starts no process and shares compiled programs. A killed actor answers no call, but its workers' threads live on.
"""

import asyncio
import importlib
import itertools
import threading
import traceback
from concurrent import futures
from contextlib import ExitStack, contextmanager, nullcontext
from types import SimpleNamespace
from unittest import mock

import pytest

from distopt.runs.provenance import cores
from scripts.tools import processes
from tests.launchers.ray import replays

NODE, RESOURCES = "ab" * 28, {"CPU": 2}
at_end = ExitStack()  # releases the threads that still wait for a killed actor
_known, _numbers = {}, itertools.count()


def _find(number):
    return _known[number]


def _copied(value):
    from ray import cloudpickle

    return cloudpickle.loads(cloudpickle.dumps(value))


class Shared:
    """Is the same object after pickling."""

    def __init__(self):
        self.number = next(_numbers)
        _known[self.number] = self

    def __reduce__(self):
        return _find, (self.number,)


class Reference(Shared):
    def __init__(self, future):
        super().__init__()
        self.future = future

    def __await__(self):
        return asyncio.shield(asyncio.wrap_future(self.future)).__await__()


def put(value):
    future = futures.Future()
    future.set_result(_copied(value))
    return Reference(future)


def get(references, timeout=None):
    if isinstance(references, list):
        return [get(each, timeout) for each in references]
    return references.future.result(timeout)


def wait(references, num_returns=1, timeout=None):
    until = futures.ALL_COMPLETED if num_returns == len(references) else futures.FIRST_COMPLETED
    done, _ = futures.wait([each.future for each in references], timeout, until)
    return [[each for each in references if (each.future in done) == ready] for ready in (True, False)]


class Actor(Shared):
    """A `Host` with an event loop in a thread of its own."""

    def __init__(self, host, variables, factory, node=NODE):
        super().__init__()
        self._loop, self._killed = asyncio.new_event_loop(), asyncio.Event()
        self.node, self.dead, self._living = node, False, threading.Lock()
        with mock.patch.object(threading.current_thread(), "actor", self, create=True):
            self._host = host({}, factory)
        self.call, self.entrance = SimpleNamespace(remote=self._send), SimpleNamespace(remote=lambda node: put(None))
        self.thread = threading.Thread(target=self._serve, daemon=True)
        self.thread.start()

    def _serve(self):
        self.thread.actor = self
        with asyncio.Runner(loop_factory=lambda: self._loop) as runner:
            runner.run(self._killed.wait())

    def _send(self, *arguments):
        from ray.exceptions import ActorDiedError

        answer = futures.Future()

        def settle(call):
            if self.dead:
                answer.set_exception(ActorDiedError())
            elif call.exception():
                answer.set_exception(call.exception())
            else:
                answer.set_result(call.result())

        with self._living:
            if self.dead:
                settle(None)
            else:
                call = asyncio.run_coroutine_threadsafe(self._answer(_copied(arguments)), self._loop)
                call.add_done_callback(settle)
        return Reference(answer)

    async def _answer(self, arguments):
        from ray.exceptions import RayTaskError

        try:
            return _copied(await self._host.call(*arguments))
        except Exception as error:
            raise RayTaskError(arguments[0], traceback.format_exc(), error, "test", 0, "127.0.0.1") from error

    def kill(self):
        with self._living:
            if not self.dead:
                self.dead = True
                self._host._service.close_port()
                self._loop.call_soon_threadsafe(self._killed.set)


def _remote(host):
    return SimpleNamespace(options=lambda **_: SimpleNamespace(remote=lambda *given: Actor(host, *given)))


def _context():
    actor = getattr(threading.current_thread(), "actor", None)
    return SimpleNamespace(get_node_id=lambda: actor.node if actor else NODE, current_actor=actor)


def _start_in_same_actor(thread, start=threading.Thread.start):
    thread.actor = _context().current_actor
    start(thread)


@contextmanager
def in_place_of_ray():
    import ray

    from distopt.launchers.ray import launch
    from distopt.launchers.ray.hosts.idle import Idle

    groups = importlib.import_module("ray.util.placement_group")
    api = {"put": put, "get": get, "wait": wait, "kill": Actor.kill, "remote": _remote, "ObjectRef": Reference}
    api |= {"get_runtime_context": _context, "cluster_resources": RESOURCES.copy}
    api["nodes"] = lambda: [{"NodeID": NODE, "Alive": True, "Resources": RESOURCES}]
    with pytest.MonkeyPatch.context() as patch:
        for name, value in api.items():
            patch.setattr(ray, name, value)
        patch.setattr(groups, "placement_group", lambda *_, **__: SimpleNamespace(ready=lambda: put(None)))
        patch.setattr(groups, "remove_placement_group", lambda places: None)
        patch.setattr(ray.util, "placement_group_table", lambda places: {"bundles_to_node_id": [NODE] * 64})
        patch.setattr(threading.Thread, "start", _start_in_same_actor)
        patch.setattr(ray.util, "get_node_ip_address", lambda: "127.0.0.1")
        patch.setattr(ray, "init", lambda *_, **__: pytest.fail("this call of Ray has no stand-in in threads"))
        patch.setattr(launch, "_cluster", lambda needs: nullcontext(launch.Cluster(ray, needs, Idle(ray))))
        patch.setenv("PJRT_NPROC", str(cores()))  # what actors record, and a replay takes
        try:
            yield
        finally:
            for actor in [each for each in [*_known.values()] if isinstance(each, Actor)]:
                actor.kill()
                actor.thread.join(10)
            _known.clear()
            at_end.close()


def command(*arguments, cwd):
    """Run a command; after a run in threads in this process, which has its thread count and its compiled programs."""
    if _known:
        return replays.run_here(arguments, cwd)
    if arguments[0] == "replay":
        return replays.replay(*arguments[1:], cwd=cwd)
    return processes.distopt(*arguments, cwd=cwd)
