"""Runs of several servers with orders of their own, repeated in one process."""

import heapq

import jax
import numpy as np
import pytest

from distopt.cluster import Commit, Update
from distopt.launchers.inprocess.foreseen import Foreseen
from distopt.launchers.inprocess.in_parts import InParts
from distopt.training.plan.experiment import Experiment
from distopt.training.server.messages import Delivery
from distopt.training.server.parts import cut, divide, join
from distopt.training.server.server import Server
from distopt.training.worker.batches import Itinerary
from distopt.training.worker.worker_programs import Replica
from tests.small import experiment

pytestmark = pytest.mark.slow

WORKERS, COMMITS = 3, 30
Orders = list[list[tuple[int, int]]]


def trained(run: Experiment, replica: Replica) -> tuple[Orders, np.ndarray]:
    """Train with two servers to which parts travel for random times; return their orders and the center."""
    parts, delay = divide(replica.params, 2), np.random.default_rng(1)
    servers = [Server(run.method.optimizer, cut(replica.params, part), WORKERS) for part in parts]
    itineraries = [Itinerary(run, worker) for worker in range(WORKERS)]
    positions, orders, arriving = [replica.start() for _ in range(WORKERS)], Orders(([], [])), []

    def send(worker: int, sequence: int, now: float) -> None:
        flight = replica.compute_window(positions[worker], itineraries[worker].next())
        flights[worker], replies[worker] = flight, {}
        for i in range(2):
            heapq.heappush(arriving, (now + delay.exponential(), i, worker, sequence))

    flights, replies = {}, dict[int, dict[int, object]]()
    for worker in range(WORKERS):
        send(worker, 1, 0.0)
    while arriving:
        now, i, worker, sequence = heapq.heappop(arriving)
        message = cut(flights[worker].message, parts[i])
        applied = servers[i].deliver(Delivery(worker, sequence, message, 1, 0, {"loss": 0.0}, 0, 0, 0, last=False))
        assert applied
        orders[i].append((worker, sequence))
        replies[worker][i] = applied.replies[worker]
        if len(replies[worker]) == 2:
            reply = join([replies[worker][0], replies[worker][1]], replica.params)
            positions[worker] = replica.adopt_reply(jax.device_put(reply), flights[worker])
            if sequence < COMMITS:
                send(worker, sequence + 1, now)
    return orders, np.concatenate([each.center[0] for each in servers])


def test_each_part_of_the_center_follows_the_order_of_its_own_server() -> None:
    run = experiment("dynsgd", settings={"weighting": "delay_plus_one"}, workers=WORKERS, window=2)
    replica = Replica(run)
    (first, other), center = trained(run, replica)
    assert sum(a != b for a, b in zip(first, other, strict=True)) > len(first) / 2
    engine = InParts(run, replica, [other])
    coming = Foreseen([Update(0.0, (Commit(worker, 0, 0.0, 0.0, 0.0),)) for worker, _ in first], WORKERS)
    for update in coming:
        list(engine.take(update, coming))
    np.testing.assert_array_equal(np.asarray(engine.result["x"]), center)
