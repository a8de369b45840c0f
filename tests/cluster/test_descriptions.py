"""Clusters as people describe them: accelerators, links of single workers, quantized all-reduce, and proxies."""

import json

import numpy as np
import pytest

from distopt.cli import main
from distopt.cluster import Cluster, Draws, Law, Workload

pytestmark = pytest.mark.slow

EXACT = "cluster.step.law=deterministic launcher=sim steps=10 optimizer.window=1"
LINKS = "cluster.network.up.bytes_per_s=4e6 cluster.network.down.bytes_per_s=4e6"
MILLION = f"--parameters 1e6 --samples 1000 {LINKS}"  # a message takes one second


@pytest.fixture
def predicted(capsys):
    def predict(words):
        assert main(["predict", *EXACT.split(), *words.split(), "--format", "json"]) == 0
        printed = capsys.readouterr()
        return json.loads(printed.out) | {"warnings": printed.err}

    return predict


def test_a_step_takes_its_flops_on_an_accelerator(predicted):
    found = predicted("model.hidden=[1000] cluster.step.accelerator=a100 cluster.step.mfu=0.5")
    flops = 2 * 32 * (2 * 64 * 1000 + 3 * 1000 * 10)  # the inputs need no gradient
    assert found["compute_s"] == pytest.approx(flops / (0.5 * 156e12))
    assert "cannot fill the device" in found["warnings"]
    assert "156 TFLOP/s (float32" in found["warnings"]


def test_a_stand_in_takes_six_operations_per_parameter_and_token(predicted):
    found = predicted("--parameters 1e9 model=gpt dataset=pydoc dataset.context=128 cluster.step.accelerator=h100")
    assert found["compute_s"] == pytest.approx(6e9 * 32 * 128 / (0.4 * 989e12))
    assert "a step of 4,096 tokens" in found["warnings"]
    assert "16 bits, assumed" in found["warnings"]
    assert "32 samples, taken as 32 tokens" in predicted("--parameters 8e9 cluster.step.accelerator=h100")["warnings"]


def test_unequal_speeds_are_named_unless_the_command_gives_them(predicted):
    assert "cluster.step.spread=0" in predicted("cluster=heterogeneous")["warnings"]
    assert predicted("cluster=heterogeneous cluster.step.spread=0.2")["warnings"] == ""


def test_a_timed_step_is_printed_and_used(predicted):
    found = predicted("cluster.step.accelerator=here")
    assert f"a step takes {found['compute_s']:.3g} s on this machine" in found["warnings"]


def test_a_pipeline_adds_its_bubble(predicted):
    words = "model=gpt dataset=pydoc batch_size=8 micro_batch_size=2 launcher.devices_per_worker=2"
    assert predicted(f"{words} model.sharding=pipeline")["compute_s"] == pytest.approx(1.25 * 0.0025)


@pytest.mark.parametrize(
    ("words", "exchange_s"),
    [
        ("optimizer=averaging", 2 * (4 + 0.5)),
        ("optimizer=averaging cluster.network.collective=ring", 6 * 0.5 + 1.5 * 4),
        ("optimizer=agn", 2 / (1 / (2 * (4 + 0.5)) + 1 / (2 * 1))),  # those with the fast link commit more often
        ("optimizer=dpsgd topology=ring", 2 * 4 + 0.5),  # one message after the other
    ],
)
def test_workers_have_their_own_links(predicted, words, exchange_s):
    own = "cluster.network.workers.bytes_per_s=[1e6,4e6] cluster.network.workers.latency_s=[0.5,0]"
    assert predicted(f"{MILLION} {own} {words} steps=400")["exchange_s"] == pytest.approx(exchange_s, rel=0.005)


def test_a_slow_link_follows_its_sampled_client(predicted):
    words = f"{MILLION} optimizer=fedavg workers=4 clients.share=0.25 steps=200"
    found = predicted(f"{words} cluster.network.workers.latency_s=[0,0,0,2]")
    assert found["exchange_s"] == pytest.approx(2 + 2 * 2 / 4, rel=0.1)


def test_a_quantized_ring_sends_a_quarter_of_a_plain_one(predicted):
    words = f"{MILLION} workers=16 optimizer=diloco cluster.network.collective=ring compression=int8"
    gathered, reduced = predicted(words), predicted(f"{words} cluster.network.requantize=true")
    assert [each["exchange_s"] for each in (gathered, reduced)] == pytest.approx([15 / 4, 2 * 15 / 16 / 4], rel=1e-4)
    assert "models only the time" in reduced["warnings"]
    assert "has no effect" in predicted("cluster.network.requantize=true")["warnings"]


@pytest.mark.parametrize(
    "words", ["optimizer=agn", "optimizer=sgp", "optimizer=diloco cluster.network.collective=ring"]
)
def test_a_proxy_takes_the_time_of_the_large_model(predicted, words):
    small = predicted(f"{LINKS} {words} cluster.proxy_for=1e6")
    assert small["time_s"] == pytest.approx(predicted(f"{MILLION} {words}")["time_s"], rel=1e-3)
    assert "this model is a proxy" in small["warnings"]


@pytest.mark.parametrize(
    ("words", "told"),
    [
        ("predict cluster.step.accelerator=a1000", "l40s, a100, h100"),
        ("predict cluster.step.mfu=0.3", "needs a name"),
        ("predict cluster.step.accelerator=a100 cluster.step.mfu=40", "cluster.step.mfu=40"),
        ("predict cluster.step.accelerator=a100 model=booth dataset=none", "set cluster.step.seconds"),
        ("predict cluster.step.accelerator=here --parameters 1000", "no model to time"),
        ("run cluster.step.accelerator=here", "which it took just now"),
        ("predict cluster.network.workers.latency_s=[1,1,1,1,1]", "only 4 workers"),
        ("predict cluster.network.workers.bytes_per_s=[0]", "a list of positive numbers"),
        ("predict cluster.network.workers.latency_s=[1] optimizer=hierarchical", "cluster.network.local"),
    ],
)
def test_bad_descriptions_are_refused(capsys, tmp_path, words, told):
    assert main([*words.split(), *EXACT.split(), f"output={tmp_path}"]) == 1
    assert told in capsys.readouterr().err


def test_typical_speeds_are_the_medians_of_the_ranks_over_seeds():
    cluster = Cluster(Law(1.0), spread=0.3)

    def draw_slowness(cluster, seed):
        return Draws(cluster, Workload(4, 1, np.ones(4, int), seed=seed)).slowness

    medians = np.median([sorted(draw_slowness(cluster, seed)) for seed in range(1000)], axis=0)
    for seed in range(3):
        assert sorted(draw_slowness(cluster._replace(typical_speeds=True), seed)) == pytest.approx(medians, rel=0.02)
