"""Which states a server fetches for a checkpoint, from workers that hold their own."""

import asyncio
from types import SimpleNamespace

import numpy as np
import pytest
from ray.exceptions import RayActorError

from distopt.launchers.ray.transport.shared_memory import Wire
from distopt.training.server.messages import Delivery
from tests.launchers.ray.local import link_without_streams, read_report, start_controller

TASK = "model=booth dataset=none workers=3 steps=20 local=adam optimizer=downpour checkpoint.every=1"


@pytest.fixture(autouse=True)
def local_links(monkeypatch):
    link_without_streams(monkeypatch)


class Scene:
    """A server whose three workers hold their states."""

    def __init__(self, overrides=""):
        _, self.controller = start_controller(f"{TASK} {overrides}".split())
        self.backend = self.controller.backend
        self.asked = []
        self.dead = set()
        self.backend.add_state_holder(range(3), SimpleNamespace(call=SimpleNamespace(remote=self._read_state)))

    async def _read_state(self, name, worker, sequence):
        self.asked.append((worker, sequence))
        if worker in self.dead:
            raise RayActorError
        return np.zeros(Wire(self.backend.setup.state_shapes).buffer_bytes, np.uint8) if sequence else None

    async def commit(self, worker, sequence, value=1.0, last=False):
        message = {"x": np.full(2, value, np.float32)}
        commit = Delivery(worker, sequence, None, 1, 0, {"loss": 1.0}, 0.0, 0.0, 0, last)
        await self.backend.exchange(commit, Wire(message).pack(message))

    async def request_checkpoint(self):
        self.controller._checkpointer.request()
        for _ in range(20):  # nothing waits for a time or a thread
            await asyncio.sleep(0)
        return read_report(self.controller).checkpoint


@pytest.mark.slow
def test_finished_and_restarting_workers_send_no_state():
    async def play():
        scene = Scene("on_bad_commit=restart")
        await scene.commit(0, 1, last=True)
        await scene.commit(1, 1, value=np.nan)
        await scene.commit(2, 1)
        await scene.commit(2, 2)
        assert (await scene.request_checkpoint()).numbers["kept"] == ["2"]
        assert scene.asked == [(2, 2)]

    asyncio.run(play())


def test_a_worker_that_dies_during_a_checkpoint_only_delays_it():
    async def play():
        scene = Scene("launcher.on_worker_loss=continue")
        await scene.commit(0, 1)
        await scene.commit(1, 1)
        scene.dead.add(0)
        assert await scene.request_checkpoint() is None
        scene.controller.lose_workers([0], 0, "gone")
        await scene.commit(1, 2)
        assert (await scene.request_checkpoint()).numbers["kept"] == ["1"]

    asyncio.run(play())


def test_a_checkpoint_stays_until_the_driver_has_it():
    async def play():
        scene = Scene()
        for sequence in (1, 2):
            await scene.commit(0, sequence)
            assert (await scene.request_checkpoint()).update == 1

    asyncio.run(play())
