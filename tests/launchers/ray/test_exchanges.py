"""The actor of the parameter server, called in this process: what is kept of workers, and when training is over."""

import asyncio
from collections.abc import Coroutine
from typing import Any

import jax
import numpy as np
import pytest

from distopt.launchers.ray.modes.server.protocol import Response
from distopt.launchers.ray.protocol import SenderId
from distopt.launchers.ray.transport.shared_memory import Wire
from distopt.training.plan.shapes import shapes
from distopt.training.server.messages import Delivery
from scripts.tools.processes import LIMIT_S
from tests.launchers.ray.local import read_report, start_controller

TASK = ("launcher=ray", "model=logistic", "workers=4", "epochs=4", "optimizer.window=1", "batch_size=32")
TASK += ("budget=per_worker",)  # so that the steps of each worker are known


class Served:
    """A server, and what workers on other nodes send it."""

    def __init__(self, *overrides: str) -> None:
        self.experiment, self.server = start_controller([*TASK, *overrides], every=1000)

    def commit(
        self, worker: int, sequence: int, *, last: bool = False, value: float = 0.001
    ) -> Coroutine[Any, Any, Response]:
        """A commit of one number, that comes with a state of others."""
        like = shapes(self.experiment).message
        message = jax.tree.map(lambda leaf: np.full(leaf.shape, value, leaf.dtype), like)
        head = Delivery(worker, sequence, None, 1, 32, {"loss": 1.0}, 0.0, 0.0, 0, last)
        kept = np.full(self.server.backend.local_states._wire.buffer_bytes, sequence, np.uint8)
        return self.server.backend.exchange(head, Wire(like).pack(message), kept)

    @property
    def ended(self) -> tuple[str, str | None] | None:
        """Status and reason, once training has ended."""
        return read_report(self.server).stop


@pytest.mark.slow
def test_the_state_of_a_refused_commit_is_not_kept_however_often_it_comes() -> None:
    async def scene() -> None:
        served = Served("optimizer=downpour", "launcher.on_worker_loss=replace", "on_bad_commit=restart")
        await served.commit(0, 1)
        for _ in range(2):
            assert (await served.commit(0, 2, value=np.nan)).is_refused
        served.server.lose_workers([0], 0, "gone")
        start = await served.server.next_assignment(SenderId(1), 0, -1)
        assert start is not None
        assert start.local_state is None
        await served.commit(1, 1)
        served.server.lose_workers([1], 0, "gone")
        start = await served.server.next_assignment(SenderId(1), 1, -1)
        assert start is not None
        assert start.local_state is not None
        assert (start.local_state == 1).all()

    asyncio.run(scene())


def test_rows_that_were_handed_out_stay_the_same_when_more_commits_come() -> None:
    async def scene() -> None:
        served = Served("optimizer=downpour")
        await served.commit(0, 1)
        rows = read_report(served.server).commits
        await served.commit(1, 1)
        assert len(read_report(served.server).commits) == 2
        assert len(rows) == 1

    asyncio.run(scene())


async def whose_first_worker_is_done() -> Served:
    """Return a server after the first update of three of its four workers, of which one had no more to do."""
    served = Served("optimizer=backup", "optimizer.backups=1", "launcher.on_worker_loss=continue")
    await asyncio.gather(served.commit(0, 1, last=True), served.commit(1, 1), served.commit(2, 1))
    served.server.backend.members.step_ranges[0] = served.server.backend.members.step_ranges[0]._replace(end=1)
    return served


@pytest.mark.slow
def test_who_was_done_takes_over_what_the_others_need_for_a_whole_quorum() -> None:
    async def scene() -> None:
        served = await whose_first_worker_is_done()
        served.server.lose_workers([1], 0, "gone")
        await served.commit(3, 1)  # late: it is dropped, and two workers are left
        assert served.ended is None
        start = await served.server.next_assignment(SenderId(0), 0, 1)
        assert start is not None
        assert start.step_range.owner == 1
        await asyncio.gather(*[served.commit(worker, 2, last=worker == 0) for worker in (0, 2, 3)])
        assert served.server.backend.server.version == 2

    asyncio.run(scene())


@pytest.mark.slow
def test_nobody_waits_for_workers_that_were_done_and_are_gone() -> None:
    async def scene() -> None:
        served = await whose_first_worker_is_done()
        await served.commit(3, 1)
        served.server.lose_workers([0, 1], 0, "they were on one machine")
        await asyncio.wait_for(asyncio.gather(served.commit(2, 2), served.commit(3, 2)), timeout=LIMIT_S)
        assert served.ended is None

    asyncio.run(scene())


@pytest.mark.slow
@pytest.mark.parametrize(("value", "status"), [(0.001, "done"), (np.nan, "diverged")])
def test_training_ends_with_the_last_whole_quorum_and_says_how(value: float, status: str) -> None:
    async def scene() -> None:
        served = Served("optimizer=backup", "optimizer.backups=1")
        commits = [served.commit(0, 1, last=True), served.commit(1, 1, last=True), served.commit(2, 1, value=value)]
        assert all(ack.must_stop for ack in await asyncio.gather(*commits))
        assert (await served.commit(3, 1)).must_stop
        assert served.ended is not None
        assert served.ended.status == status

    asyncio.run(scene())


@pytest.mark.slow
def test_an_update_that_has_its_quorum_waits_for_its_grace_time_and_no_longer_than_for_all() -> None:
    async def scene() -> None:
        served = Served("optimizer=diloco", "quorum.size=2", "quorum.grace=0.2")
        await asyncio.gather(*(served.commit(worker, 1) for worker in range(4)))
        late = asyncio.ensure_future(served.commit(3, 2))
        await asyncio.gather(served.commit(0, 2), served.commit(1, 2), late)
        rows = read_report(served.server).commits
        assert [(row["update"], row["worker"]) for row in rows] == [*((1, k) for k in range(4)), (2, 0), (2, 1), (2, 3)]
        assert rows[-1]["time_s"] - rows[0]["time_s"] >= 0.2

    asyncio.run(scene())
