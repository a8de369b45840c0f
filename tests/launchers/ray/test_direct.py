"""Calls past Ray: each gets its own answer, whatever other callers do, and a caller hears that there will be none."""

import asyncio
import threading
import time
from collections.abc import Iterator
from concurrent.futures import ThreadPoolExecutor
from typing import Any

import numpy as np
import pytest

from distopt.launchers.ray.transport.direct import Address, Broken, Caller, Entrance
from scripts.tools.processes import LIMIT_S
from tests.marks import needs_linux

pytestmark = needs_linux("abstract sockets")


def loop() -> asyncio.AbstractEventLoop:
    """Return an event loop as Ray makes it: another one, with its own sockets, where uvloop is installed."""
    try:
        import uvloop
    except ImportError:
        return asyncio.new_event_loop()
    made: asyncio.AbstractEventLoop = uvloop.new_event_loop()
    return made


class Actor:
    """Answers in an event loop of its own, as an actor of Ray does."""

    def __init__(self) -> None:
        self.loop = loop()
        self.gate = asyncio.Event()
        self.heard: list[Any] = []
        self._thread = threading.Thread(target=self.loop.run_forever, daemon=True)
        self._thread.start()
        self._entrance = Entrance(self.call, self.loop)
        self.address = self._entrance.address

    def close(self) -> None:
        async def end(server: asyncio.Server) -> None:
            server.close()
            while open_ := asyncio.all_tasks() - {asyncio.current_task()}:
                await asyncio.wait(open_, timeout=0.01)
                for task in open_:
                    task.cancel()

        asyncio.run_coroutine_threadsafe(end(self._entrance.server.result()), self.loop).result()
        self.loop.call_soon_threadsafe(self.loop.stop)
        self._thread.join()
        self.loop.close()

    async def call(self, method: str, *arguments: Any) -> Any:
        self.heard.append(arguments)
        if method == "wait":
            await self.gate.wait()
        if method == "fail":
            raise KeyError(*arguments)
        return arguments


@pytest.fixture
def actor() -> Iterator[Actor]:
    made = Actor()
    yield made
    made.close()


def ask(caller: Caller, method: str, *arguments: Any) -> Any:
    return caller.receive(caller.send(method, *arguments))


@pytest.mark.slow
def test_every_caller_gets_its_own_answer_while_others_wait(actor: Actor) -> None:
    caller = Caller(actor.address)
    waiting = caller.send("wait", "first")
    with ThreadPoolExecutor(8) as pool:
        assert [*pool.map(lambda i: ask(caller, "tell", i), range(200))] == [(i,) for i in range(200)]
    (large,) = ask(caller, "tell", np.arange(1_000_000))
    np.testing.assert_array_equal(large, np.arange(1_000_000))
    actor.loop.call_soon_threadsafe(actor.gate.set)
    assert caller.receive(waiting) == ("first",)


def test_no_connection_opens_after_those_made_in_advance(actor, monkeypatch):
    caller = Caller(actor.address)
    caller.connect(5)
    assert not actor.heard
    monkeypatch.delattr("distopt.launchers.ray.transport.direct.Connection")
    sent = [caller.send("tell", i) for i in range(5)]
    assert [caller.receive(each) for each in sent] == [(i,) for i in range(5)]


def test_errors_are_raised_and_say_where(actor: Actor) -> None:
    caller = Caller(actor.address)
    with pytest.raises(RuntimeError, match="KeyError: 'missing'") as caught:
        ask(caller, "fail", "missing")
    assert "in call" in caught.value.__notes__[0]
    assert ask(caller, "tell", 1) == (1,)


def test_who_does_not_wait_for_an_answer_disturbs_nobody(actor: Actor) -> None:
    caller = Caller(actor.address)
    for i in range(20):
        caller.send("tell", i)
    assert ask(caller, "tell", 20) == (20,)
    until = time.monotonic() + LIMIT_S
    while len(actor.heard) < 21 and time.monotonic() < until:
        time.sleep(0.01)
    assert sorted(actor.heard) == [(i,) for i in range(21)]


@pytest.mark.slow
def test_a_caller_that_does_not_read_holds_up_nobody_else(actor: Actor) -> None:
    caller, large = Caller(actor.address), np.zeros(1_000_000)
    first, second = caller.send("tell", large), caller.send("tell", large)
    assert ask(caller, "tell", 1) == (1,)
    for connection in (second, first):
        assert caller.receive(connection)[0].shape == large.shape


def test_an_actor_that_is_gone_does_not_answer(actor: Actor) -> None:
    gone = Address(actor.address.name + "?", actor.address.key)
    with pytest.raises(Broken):
        ask(Caller(gone), "tell")


def test_strangers_are_not_heard(actor: Actor) -> None:
    with pytest.raises(Broken):
        ask(Caller(Address(actor.address.name, b"guessed")), "tell", "nothing")
    assert ask(Caller(actor.address), "tell", "something") == ("something",)
    assert actor.heard == [("something",)]
