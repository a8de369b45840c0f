"""The one-worker baseline takes the time of its steps on every cluster, as advice and the benchmark count it."""

import pytest

from distopt.cluster import predict
from distopt.launchers.workload import cluster, workload
from distopt.schema.choices import descriptions
from tests.absences.tools import build_task

pytestmark = pytest.mark.slow

STEADY = "cluster.step.law=deterministic cluster.step.seconds=0.01 cluster.stragglers.chance=0 cluster.start_s=0"


def predict_seconds(overrides):
    experiment = build_task(f"{overrides} steps=200 stop.updates=null {STEADY} cluster.failures.mean_time_s=null")
    return predict(cluster(experiment), workload(experiment))["time_s"]


@pytest.mark.parametrize("name", descriptions("cluster"))
def test_one_worker_takes_the_time_of_its_steps(name):
    assert predict_seconds(f"optimizer=sequential cluster={name}") == pytest.approx(2)


def test_it_accepts_the_slow_links_and_stragglers_of_its_rivals():
    unequal = "cluster.network.workers.latency_s=[1,2] cluster.stragglers.workers=[0,3] cluster.stragglers.factor=5"
    assert predict_seconds(f"optimizer=sequential {unequal}") == pytest.approx(2)


def test_a_remote_server_keeps_its_network():
    assert predict_seconds("optimizer=downpour workers=1 cluster=wan") > 4
