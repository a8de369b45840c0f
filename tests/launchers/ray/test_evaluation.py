"""Once training has ended, its snapshots are evaluated where they are, unless sending them is faster."""

import threading
from collections import Counter

import numpy as np
import pytest

import distopt
from distopt.launchers.ray import evaluators, worker_actor
from distopt.launchers.ray.control.snapshots import Snapshots
from distopt.launchers.ray.transport.probe import estimate_transfer_s
from distopt.launchers.ray.worker_actor import EvaluatorService
from scripts.tools.processes import LIMIT_S
from tests.launchers.ray.thread_nodes import spread_actors

pytestmark = pytest.mark.threads
RUN = "model=logistic workers=2 optimizer=synchronous steps=5 evaluate.every=1"


def run_watched(monkeypatch, folder, watch, overrides=""):
    """Return a run in which `watch` gets the actor's workers and the update before each evaluation."""
    measure = EvaluatorService._measure_center

    def measure_watched(service, head, center):
        watch(tuple(service._setup.workers), head["update"])
        return measure(service, head, center)

    monkeypatch.setattr(EvaluatorService, "_measure_center", measure_watched)
    return distopt.run(RUN, overrides, output=folder)


def assert_evaluated_as_in_simulation(run, folder):
    assert run.finished, run.info["reason"]
    expected = distopt.run(RUN, "launcher=sim", output=folder).evals
    np.testing.assert_allclose(run.evals[["update", "loss"]], expected[["update", "loss"]], rtol=1e-5)


@pytest.mark.slow
@pytest.mark.parametrize("overrides", ["", "launcher.servers=2"])
def test_actors_evaluate_side_by_side(monkeypatch, tmp_path, overrides):
    both, counts = threading.Barrier(2), Counter()

    def meet(workers, update):
        counts[workers] += 1
        both.wait(LIMIT_S)

    assert_evaluated_as_in_simulation(run_watched(monkeypatch, tmp_path, meet, overrides), tmp_path)
    assert counts == {(0,): 3, (1,): 3}


@pytest.mark.slow
@pytest.mark.parametrize("failing", [[(0,)], [(1,)], [(0,), (1,)]], ids=["first", "second", "both"])
def test_another_actor_takes_the_snapshot_of_a_lost_one(monkeypatch, tmp_path, failing):
    def fail(workers, update):
        if workers in failing and update >= 2:
            raise MemoryError

    assert_evaluated_as_in_simulation(run_watched(monkeypatch, tmp_path, fail), tmp_path)


@pytest.mark.slow
def test_a_run_fails_if_not_even_a_new_actor_can_evaluate(monkeypatch, tmp_path):
    run = run_watched(monkeypatch, tmp_path, lambda *_: 1 / 0)
    assert run.status == "failed"
    assert "the center cannot be evaluated" in run.info["reason"]


@pytest.mark.slow
@pytest.mark.parametrize(
    ("hosts", "download_s", "expected"),
    [((1, 0), 100, {(1,)}), ((1, 0), 0, {(0,), (1,)}), ((1, 2), 100, {()}), ((1, 2), 0, {(0,), (1,)})],
)
def test_snapshots_leave_their_node_only_if_that_is_faster(monkeypatch, tmp_path, hosts, download_s, expected):
    spread_actors(monkeypatch, *hosts)
    monkeypatch.setattr(evaluators, "PROBE_S", 0)
    monkeypatch.setattr(worker_actor, "estimate_transfer_s", lambda transfer, size: download_s)
    actors = set()
    run = run_watched(monkeypatch, tmp_path, lambda workers, _: actors.add(workers))
    assert actors == expected
    assert_evaluated_as_in_simulation(run, tmp_path)


@pytest.mark.parametrize(("bytes_per_s", "latency_s"), [(1e5, 0), (4e6, 0.04), (1e9, 0.0001)])
@pytest.mark.parametrize("size", [8, 500_000_000])
def test_a_transfer_is_estimated_within_a_second(bytes_per_s, latency_s, size):
    elapsed_s = []
    estimate_s = estimate_transfer_s(
        lambda sent: elapsed_s.append(latency_s + sent / bytes_per_s), size, lambda: sum(elapsed_s)
    )
    assert estimate_s == pytest.approx(latency_s + size / bytes_per_s, rel=0.01, abs=0.001)
    assert sum(elapsed_s) < 1


def test_a_server_forgets_only_evaluated_snapshots():
    snapshots = Snapshots()
    for update in range(3):
        snapshots.add(update, 0.0, 0, np.float32(update))
    snapshots.get(2, evaluated=1)
    assert [snapshots.peek(index) for index in range(3)] == [None, 1, 2]
