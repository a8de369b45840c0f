"""A simulated method takes the faster of the server and the ring, and a named collective only if it has one."""

import json

import pytest

import distopt
from distopt.cli import main
from distopt.config import compose, validate
from distopt.launchers.exchange import choose_exchange
from distopt.training.building import outline

pytestmark = pytest.mark.slow

TASK = "launcher=sim model=logistic workers=8 steps=20 evaluate.points=1"
ETHERNET = "cluster=ethernet_1g cluster.proxy_for=1e6"


@pytest.mark.parametrize(
    ("words", "mode"),
    [
        (f"{ETHERNET} optimizer=synchronous", "allreduce"),
        (f"{ETHERNET} optimizer=diloco compression=int8", "allreduce"),
        (f"{ETHERNET} optimizer=synchronous cluster.failures.mean_time_s=1", "allreduce"),
        ("cluster=wan optimizer=synchronous", "server"),  # a ring pays the latency 14 times
        ("cluster=wan optimizer=synchronous cluster.proxy_for=1e9", "allreduce"),
        (f"{ETHERNET} optimizer=fedavg clients.epochs=1 steps=200", "allreduce"),
        ("cluster=homogeneous optimizer=synchronous", "server"),
        ("cluster=thesis optimizer=synchronous", "server"),
        (f"{ETHERNET} optimizer=synchronous cluster.network.collective=server", "server"),
        (f"{ETHERNET} optimizer=synchronous cluster.server.colocated=true", "server"),
        (f"{ETHERNET} optimizer=synchronous cluster.server.count=2", "shards"),
        (f"{ETHERNET} optimizer=synchronous quorum.size=6", "server"),
        (f"{ETHERNET} optimizer=fedavg clients.share=0.5", "server"),
        (f"{ETHERNET} optimizer=adag", "server"),
        (f"{ETHERNET} optimizer=dpsgd", "gossip"),
    ],
)
def test_the_default_exchange(words, mode):
    assert choose_exchange(outline(validate(compose(f"{TASK} {words}")))).mode == mode


def test_a_run_and_its_prediction_take_the_time_of_the_ring(tmp_path, capsys):
    words = f"{TASK} {ETHERNET} optimizer=synchronous cluster.step.cv=0"
    run = distopt.run(words, output=str(tmp_path))
    ring_s = 2 * 7 * 1e-4 + 2 * 7 / 8 * 4e6 / 117e6
    assert (run.info["mode"], run.summary["time_s"]) == ("allreduce", pytest.approx(20 * (0.01 + ring_s)))
    capsys.readouterr()
    assert main(["predict", "--format=json", *words.split()]) == 0
    assert json.loads(capsys.readouterr().out)["time_s"] == pytest.approx(run.summary["time_s"])


def test_a_named_collective_fails_no_row_of_a_sweep(tmp_path):
    methods = {"optimizer": ["synchronous", "adag", "dpsgd", "hierarchical"]}
    runs = distopt.sweep(f"{TASK} {ETHERNET} cluster.network.collective=tree", methods, output=str(tmp_path))
    assert [(run.status, run.info["mode"]) for run in runs] == [
        ("done", mode) for mode in ("allreduce", "server", "gossip", "regions")
    ]
    told = ["collective=tree has no effect" in " ".join(run.info["warnings"]) for run in runs]
    assert told == [False, True, True, True]
    assert runs.table["configuration"].str.contains("collective").sum() == 0
