"""The registry of workers that exchange with neighbours, called in this process: losses, late copies, and the end."""

import asyncio
from collections.abc import Coroutine
from typing import Any

import numpy as np
import pytest

from distopt import topologies
from distopt.launchers.ray.modes.gossip.client import list_message_counts
from distopt.launchers.ray.modes.gossip.protocol import Parcel, Permit
from distopt.launchers.ray.protocol import SenderId
from distopt.rules.peering import Peering
from distopt.runs.stops import Cause, Stop
from distopt.training.server.messages import Delivery
from scripts.tools.processes import LIMIT_S
from tests.launchers.ray.local import read_report, start_controller

TASK = ("launcher=ray", "model=booth", "dataset=none", "local=sgd", "workers=4", "steps=40", "optimizer.window=1")
TASK += ("budget=per_worker",)  # so that the steps of each worker are known


class Registered:
    """A registry, and what four workers tell it."""

    def __init__(self, *overrides: str) -> None:
        self.experiment, self.control = start_controller([*TASK, *overrides])
        self.registry = self.control.backend

    def commit(self, worker: int, sequence: int, incarnation: int = 0) -> Coroutine[Any, Any, Permit]:
        columns = {"commit_norm": 1.0}
        head = Delivery(worker, sequence, None, 1, 0, {"loss": 1.0}, 0.0, 0.0, 8, last=False, columns=columns)
        state_before = np.full(64, sequence - 1, np.uint8)
        return self.registry.request_turn(head._replace(incarnation=incarnation), state_before)

    async def round(self, number: int, workers: tuple[int, ...] = (0, 1, 2, 3)) -> list[Permit]:
        """Let workers exchange, and hand in what they have if that is wanted or they stop."""
        acks = await asyncio.wait_for(asyncio.gather(*[self.commit(worker, number) for worker in workers]), LIMIT_S)
        for worker, ack in zip(workers, acks, strict=True):
            if number % 5 == 0 or ack.must_stop:
                self.hand_in(worker, number)
        return acks

    def hand_in(self, worker: int, number: int) -> None:
        self.registry.store_replica(
            worker, number, self.registry._replica_wire.pack({"x": np.full(2, worker, np.float32)})
        )

    @property
    def ended(self) -> tuple[str, str | None] | None:
        """Status and reason, once training has ended."""
        return read_report(self.control).stop

    @property
    def kinds(self) -> list[tuple[int, int, str, int]]:
        """Update, worker, kind and `kept` of the events."""
        return [(e["update"], e["worker"], e["kind"], e["kept"]) for e in read_report(self.control).events]


@pytest.mark.slow
@pytest.mark.parametrize(
    ("topology", "lost", "falls"),
    [("star", [0], True), ("star", [3], False), ("path", [1], True), ("path", [0, 1], False), ("ring", [2], False)],
)
def test_those_who_no_longer_reach_each_other_end_the_run(topology: str, lost: list[int], falls: bool) -> None:
    async def scene() -> None:
        run = Registered("optimizer=dpsgd", f"topology={topology}", "launcher.on_worker_loss=continue")
        await run.round(1)
        left = tuple(k for k in range(4) if k not in lost)
        if not falls:
            run.control.lose_workers(lost, 0, "gone")
            await run.round(2, left)
            assert run.ended is None
            return
        waiting = asyncio.gather(*[run.commit(worker, 2) for worker in left])
        await asyncio.sleep(0)
        assert run.control.lose_workers(lost, 0, "gone")
        await asyncio.wait_for(waiting, LIMIT_S)
        assert all([(await run.commit(worker, 3)).must_stop for worker in left])
        told = f"worker {lost[0]} left: without it topology={topology} is disconnected"
        assert run.ended == Stop(Cause.FAILURE, f"{told}; launcher.on_worker_loss=replace keeps it connected")
        assert run.registry.server.version == 2
        for worker in left:
            run.hand_in(worker, 2)
        assert run.control.close() == [0, 2]
        head, stacked = run.control.fetch_snapshot(1)
        assert head["update"] == 2
        assert stacked["x"][:, 0].tolist() == list(left)

    asyncio.run(scene())


@pytest.mark.slow
@pytest.mark.parametrize("handed_in", [False, True])
def test_what_a_lost_worker_had_after_its_last_round_is_evaluated_if_it_is_known(handed_in: bool) -> None:
    async def scene() -> None:
        run = Registered("optimizer=dpsgd", "launcher.on_worker_loss=continue")
        for number in range(1, 5):
            await run.round(number)
        await asyncio.gather(*[run.commit(worker, 5) for worker in range(4)])
        if handed_in:
            run.hand_in(2, 5)
        run.control.lose_workers([2], 0, "gone")
        for worker in (0, 1, 3):
            run.hand_in(worker, 5)
        for number in range(6, 11):
            await run.round(number, (0, 1, 3))
        assert run.kinds == [(5, 2, "lost", 0), (5, 2, "orphaned", int(handed_in))]
        seen = [
            (head["update"], stacked["x"][:, 0].tolist()) for head, stacked in map(run.control.fetch_snapshot, range(3))
        ]
        assert [update for update, _ in seen] == [0, 5, 10]
        assert seen[1][1] == ([0, 1, 2, 3] if handed_in else [0, 1, 3])
        assert seen[2][1] == [0, 1, 3]

    asyncio.run(scene())


def test_a_replaced_worker_takes_its_last_window_again_and_is_answered_the_same() -> None:
    async def scene() -> None:
        run = Registered("optimizer=dpsgd", "launcher.on_worker_loss=replace")
        await run.round(1)
        [ack, *_] = await run.round(2)
        run.control.lose_workers([0], 0, "gone")
        assert run.ended is None
        start = await run.registry.next_assignment(SenderId(1), 0, -1)
        assert start is not None
        assert (start.sequence, start.step_range.first_step, start.center) == (1, 1, None)
        assert (start.local_state == 1).all(), "the state after round 1"
        assert await run.registry.next_assignment(SenderId(1), 0, -1) is start
        assert run.kinds == [(2, 0, "lost", 0), (2, 0, "replaced", 1)]
        assert (await run.commit(0, 2)).must_stop  # its former self
        assert (await run.commit(0, 2, incarnation=1)).turn == ack.turn

    asyncio.run(scene())


def test_a_late_copy_of_a_message_by_value_changes_nothing() -> None:
    async def scene() -> None:
        run = Registered("optimizer=dpsgd", "launcher.on_worker_loss=replace")
        size = run.registry._buffers.wire.buffer_bytes
        parts = [Parcel(0, 1, np.full(size, 1, np.uint8))]
        run.registry.write_messages(SenderId(0), 0, 1, parts)
        assert (run.registry.read_message(0, 1) == 1).all()
        await run.round(1)
        run.registry.write_messages(SenderId(0), 0, 1, [Parcel(0, 1, np.full(size, 2, np.uint8))])
        run.registry.write_messages(
            SenderId(7), 0, 2, [Parcel(0, 1, np.full(size, 2, np.uint8))]
        )  # of an incarnation that is none
        assert (run.registry.read_message(0, 1) == 1).all()

    asyncio.run(scene())


@pytest.mark.slow
def test_a_meeting_after_the_end_does_not_count() -> None:
    run = Registered("optimizer=adpsgd", "topology=pairs", "stop.updates=1")
    for worker in range(4):
        commit = Delivery(worker, 1, None, 1, 0, {"loss": 1.0}, 0.0, 0.0, 8, last=False)
        assert asyncio.run(run.registry.exchange(commit, None)).must_stop
    assert run.ended == Stop(Cause.UPDATES, "stop.updates=1 reached", "stop.updates=1")
    assert len(read_report(run.control).commits) == 1


@pytest.mark.parametrize("topology", ["complete", "star", "one_peer", "pairs"])
@pytest.mark.parametrize("timing", [{}, {"lag": 2}, {"whole": 3}])
def test_every_mix_is_compiled_beforehand_also_after_some_workers_are_done(topology, timing):
    ends = [30, 7, 22, 14, 30]
    peering = Peering(topologies.build({"name": topology}, workers=5, seed=0), **timing)
    for worker, end in enumerate(ends):
        compiled = list_message_counts(peering, ends, [worker])
        for number in range(1, end + 1):
            there = [other for other in range(5) if ends[other] >= number]
            assert len(set(peering.heard(number, there).sources[there.index(worker)])) in compiled
