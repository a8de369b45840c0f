"""A run has finished only if it has saved the center of its last update."""

import asyncio
from functools import wraps

import pytest

import distopt
from distopt.launchers.ray.control.controller import Controller
from distopt.launchers.ray.modes.shards.backend import FollowerShard

pytestmark = [pytest.mark.slow, pytest.mark.threads]

RUN = "model=booth dataset=none workers=2 optimizer=synchronous steps=5 evaluate.every=2 launcher.servers=2"


def test_a_run_without_its_center_fails(tmp_path, monkeypatch):
    monkeypatch.setattr(Controller, "fetch_center", wraps(Controller.fetch_center)(lambda *_: 1 / 0))
    run = distopt.run(RUN, output=tmp_path)
    assert run.status == "failed"
    assert run.info["reason"].startswith("the final center cannot be fetched")
    assert not (run.folder / "model.npz").exists()


def test_a_run_with_an_earlier_center_fails_and_names_its_update(tmp_path, monkeypatch):
    take = FollowerShard.take_snapshot
    monkeypatch.setattr(FollowerShard, "take_snapshot", lambda shard: shard.version < 5 and take(shard))
    run = distopt.run(RUN, output=tmp_path)
    assert run.status == "failed"
    assert "center of update 4" in run.info["reason"]
    assert (run.folder / "model.npz").exists()


def test_a_center_may_take_longer_than_the_timeout(tmp_path, monkeypatch):
    fetch = Controller.fetch_center

    @wraps(fetch)
    async def fetch_slowly(controller, index):
        await asyncio.sleep(11 * controller.backend.setup.rank)
        return fetch(controller, index)

    monkeypatch.setattr(Controller, "fetch_center", fetch_slowly)
    run = distopt.run(RUN, "launcher.timeout=10", output=tmp_path)
    assert run.status == "done", run.info["reason"]
    assert (run.folder / "model.npz").exists()
