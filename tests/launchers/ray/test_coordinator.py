"""The coordinator of workers that add up their commits, called in this process: who enters which update, and when."""

import asyncio
import math
from collections.abc import Coroutine
from typing import Any

import jax
import numpy as np

from distopt.config import compose, validate
from distopt.launchers.ray.coordinator import Coordinator, Due, Made
from distopt.launchers.ray.server_actor import Ack
from distopt.rules import Evaluated
from distopt.training.building import build
from distopt.training.cadence import Cadence
from distopt.training.messages import Delivery
from distopt.training.shapes import shapes
from distopt.training.worker_programs import Replica

TASK = ("launcher=ray", "launcher.exchange=allreduce", "model=booth", "dataset=none", "workers=3", "steps=40")


def coordinator(*words: str) -> Coordinator:
    experiment = build(validate(compose([*TASK, "optimizer=averaging", "local=sgd", "optimizer.window=1", *words])))
    made = Coordinator(experiment.source, 3, experiment.budget.tolist())
    made.prepare(shapes(experiment))
    made.start(jax.tree.map(np.asarray, Replica(experiment).params), Cadence(5))
    return made


def commit(
    to: Coordinator, worker: int, sequence: int, norm: float = 1.0, last: bool = False
) -> Coroutine[Any, Any, Ack]:
    head = Delivery(worker, sequence, norm, 1, 0, {"loss": 1.0}, 0.0, 0.0, 8, last, bytes_down=8)
    return to.exchange(head, Made(sequence - 1, {"rate": 0.5}))


def test_all_enter_an_update_once_the_last_one_has_told_of_its_commit() -> None:
    async def scene() -> None:
        run = coordinator()
        waiting = [asyncio.ensure_future(commit(run, worker, 1)) for worker in (0, 1, 0)]  # the third one is a copy
        await asyncio.sleep(0.01)
        assert not any(each.done() for each in waiting)
        acks = [await commit(run, 2, 1), *await asyncio.gather(*waiting)]
        assert acks == [Ack(stop=False, turn=Due(1, (0, 1, 2), (1, 1, 1)))] * 4
        assert run.news(0, 0)[0] == [], "nobody has made the update yet"
        waiting = [asyncio.ensure_future(commit(run, worker, 2)) for worker in (0, 1)]
        await asyncio.sleep(0.01)
        assert [(row["update"], row["worker"], row["rate"]) for row in run.news(0, 0)[0]] == [
            (1, worker, 0.5) for worker in range(3)
        ]
        assert run.lose([2], 0, "gone")
        run.end("failed", "worker 2 is gone")
        assert [ack.turn for ack in await asyncio.gather(*waiting)] == [None, None]

    asyncio.run(scene())


def test_a_worker_that_is_done_enters_the_updates_of_the_others() -> None:
    async def scene() -> None:
        run = coordinator()
        await asyncio.gather(*[commit(run, worker, 1, last=worker == 0) for worker in range(3)])
        done = asyncio.ensure_future(run.attend(0, Made(1, {}), 0, 0))
        acks = await asyncio.gather(*[commit(run, worker, 2, last=True) for worker in (1, 2)])
        assert [ack.turn for ack in (await done, *acks)] == [Due(2, (1, 2), (1, 1))] * 3
        assert await run.attend(0, Made(2, {}), 0, 0) == Ack(stop=True)
        assert run.lacks(2)
        run.hand_in(2, {"x": np.ones(2)})
        assert run.close() == 2
        assert run.news(0, 0)[3] == ("done", None)

    asyncio.run(scene())


def test_a_commit_that_is_not_finite_ends_training_before_anybody_enters_its_update() -> None:
    async def scene() -> None:
        run = coordinator()
        acks = await asyncio.gather(*[commit(run, worker, 1, norm=math.nan if worker else 1.0) for worker in range(3)])
        assert acks == [Ack(stop=True)] * 3
        status, reason = run.news(0, 0)[3] or ("", "")
        assert status == "diverged"
        assert "worker 1" in str(reason)
        assert not run.lacks(0)

    asyncio.run(scene())


def test_an_average_of_the_center_is_made_by_the_workers_and_kept_as_they_hand_it_in() -> None:
    run = coordinator("evaluate.average=ema")
    kept = run.final()
    assert isinstance(kept, Evaluated)
    assert isinstance(kept.params, dict)
    np.testing.assert_array_equal(kept.average["x"], kept.params["x"])
