"""The coordinator of workers that add up their commits, called in this process: who enters which update, and when."""

import asyncio
import math
from collections.abc import Coroutine
from typing import Any

import numpy as np
import pytest

from distopt.launchers.ray.control.controller import Controller
from distopt.launchers.ray.modes.allreduce.protocol import CompletedUpdate, UpdatePlan
from distopt.launchers.ray.protocol import SenderId
from distopt.rules import Evaluated
from distopt.runs.stops import DONE, Cause, Stop
from distopt.training.schedule.progress import Progress
from distopt.training.server.messages import Delivery
from scripts.tools.processes import LIMIT_S
from tests.launchers.ray.local import read_report, start_controller

TASK = ("launcher=ray", "launcher.exchange=allreduce", "model=booth", "dataset=none", "workers=3", "steps=40")


def coordinator(*words: str) -> Controller:
    return start_controller([*TASK, "optimizer=averaging", "local=sgd", "optimizer.window=1", *words])[1]


def commit(
    to: Controller, worker: int, sequence: int, norm: float = 1.0, last: bool = False
) -> Coroutine[Any, Any, UpdatePlan | None]:
    head = Delivery(worker, sequence, norm, 1, 0, {"loss": 1.0}, 0.0, 0.0, 8, last, bytes_down=8)
    return to.backend.announce_commit(head, CompletedUpdate(sequence - 1, {"rate": 0.5}))


@pytest.mark.slow
def test_all_enter_an_update_once_the_last_one_has_told_of_its_commit() -> None:
    async def scene() -> None:
        run = coordinator()
        waiting = [asyncio.ensure_future(commit(run, worker, 1)) for worker in (0, 1, 0)]  # the third one is a copy
        await asyncio.sleep(0.01)
        assert not any(each.done() for each in waiting)
        acks = [await commit(run, 2, 1), *await asyncio.gather(*waiting)]
        progress = Progress(updates=1, steps=3, round_steps=1, commits=3, round_size=3)
        assert acks == [UpdatePlan(1, (0, 1, 2), (1, 1, 1), progress=progress)] * 4
        assert read_report(run).commits == [], "nobody has made the update yet"
        waiting = [asyncio.ensure_future(commit(run, worker, 2)) for worker in (0, 1)]
        await asyncio.sleep(0.01)
        assert [(row["update"], row["worker"], row["rate"]) for row in read_report(run).commits] == [
            (1, worker, 0.5) for worker in range(3)
        ]
        assert run.lose_workers([2], 0, "gone")
        run.request_stop(Stop(Cause.FAILURE, "worker 2 is gone"))
        assert await asyncio.gather(*waiting) == [None, None]

    asyncio.run(scene())


@pytest.mark.slow
def test_a_worker_that_is_done_enters_the_updates_of_the_others() -> None:
    async def scene() -> None:
        run = coordinator()
        await asyncio.gather(*[commit(run, worker, 1, last=worker == 0) for worker in range(3)])
        done = asyncio.ensure_future(run.backend.join_next_update(SenderId(), 0, CompletedUpdate(1, {})))
        acks = await asyncio.gather(*[commit(run, worker, 2, last=True) for worker in (1, 2)])
        progress = Progress(updates=2, steps=5, round_steps=2, commits=5, round_size=2)
        assert [await done, *acks] == [UpdatePlan(2, (1, 2), (1, 1), progress=progress, is_last=True)] * 3
        assert await run.backend.join_next_update(SenderId(), 0, CompletedUpdate(2, {})) is None
        assert await run.backend.needs_last_snapshot(0, 2)
        run.backend.store_snapshot(2, {"x": np.ones(2)})
        assert run.close() == [0, 2]
        assert read_report(run).stop == DONE

    asyncio.run(scene())


def test_a_commit_that_is_not_finite_ends_training_before_anybody_enters_its_update() -> None:
    async def scene() -> None:
        run = coordinator()
        acks = await asyncio.gather(*[commit(run, worker, 1, norm=math.nan if worker else 1.0) for worker in range(3)])
        assert acks == [None] * 3
        stop = read_report(run).stop
        assert stop.status == "diverged"
        assert "worker 1" in stop.reason
        assert not await run.backend.needs_last_snapshot(0, 0)

    asyncio.run(scene())


def test_an_average_of_the_center_is_made_by_the_workers_and_kept_as_they_hand_it_in() -> None:
    run = coordinator("evaluate.average=ema")
    kept = run.fetch_center(-1)
    assert isinstance(kept, Evaluated)
    assert isinstance(kept.params, dict)
    np.testing.assert_array_equal(kept.average["x"], kept.params["x"])


@pytest.mark.slow
def test_a_worker_without_commits_may_be_one_plan_behind():
    async def scene():
        run = coordinator()
        await asyncio.gather(*[commit(run, worker, 1, last=worker == 0) for worker in range(3)])
        for sequence in (2, 3):
            await asyncio.gather(*[commit(run, worker, sequence) for worker in (1, 2)])
        assert (await run.backend.join_next_update(SenderId(), 0, CompletedUpdate(1))).update == 2

    asyncio.run(scene())


def test_a_retry_after_a_stop_gets_the_plan_that_the_others_have():
    async def scene():
        run = coordinator()
        plans = await asyncio.gather(*[commit(run, worker, 1) for worker in range(3)])
        run.request_stop(DONE)
        assert await commit(run, 0, 1) == plans[1]
        assert not plans[1].is_last

    asyncio.run(scene())


@pytest.mark.parametrize("is_lost", [False, True])
def test_others_send_the_last_center_only_in_place_of_a_lost_uploader(is_lost):
    async def scene():
        run = coordinator()
        run.backend.register_local_worker(2)
        plans = await asyncio.gather(*[commit(run, worker, 1, last=True) for worker in range(3)])
        assert plans[0].uploader == 2
        other = asyncio.ensure_future(run.backend.needs_last_snapshot(0, 1))
        assert await run.backend.needs_last_snapshot(2, 1)
        await asyncio.sleep(0.01)
        assert not other.done()
        if is_lost:
            run.lose_workers([2], 0, "gone")
        else:
            run.backend.store_snapshot(1, {"x": np.ones(2)})
            assert not await run.backend.needs_last_snapshot(2, 1)
        assert await asyncio.wait_for(other, LIMIT_S) == is_lost

    asyncio.run(scene())


@pytest.mark.slow
def test_a_late_registration_leaves_the_uploader_that_holds_earlier_snapshots():
    async def scene():
        run = coordinator()
        await asyncio.gather(*[commit(run, worker, 1) for worker in range(3)])
        run.backend.register_local_worker(2)
        plans = await asyncio.gather(*[commit(run, worker, 2) for worker in range(3)])
        assert [plan.uploader for plan in plans] == [0, 0, 0]

    asyncio.run(scene())


def test_a_worker_that_is_one_plan_behind_gets_none_after_a_failure():
    async def scene():
        run = coordinator()
        await asyncio.gather(*[commit(run, worker, 1, last=worker == 0) for worker in range(3)])
        await asyncio.gather(*[commit(run, worker, 2) for worker in (1, 2)])
        run.request_stop(Stop(Cause.FAILURE, "worker 2 is gone"))
        assert await run.backend.join_next_update(SenderId(), 0, CompletedUpdate(1)) is None

    asyncio.run(scene())


@pytest.mark.parametrize("is_confirmed", [False, True])
def test_a_lost_worker_is_needed_until_the_last_update_is_confirmed(is_confirmed):
    async def scene():
        run = coordinator()
        await asyncio.gather(*[commit(run, worker, 1, last=True) for worker in range(3)])
        if is_confirmed:
            await run.backend.join_next_update(SenderId(), 0, CompletedUpdate(1))
        assert run.lose_workers([2], 0, "gone") == (not is_confirmed)

    asyncio.run(scene())
