"""Sweeps and tunings on two hosts that see none of the driver's files. Each has one core and one logical GPU."""

import json
import os
import socket
from pathlib import Path

import numpy as np
import pandas as pd
import pytest

import distopt
from distopt.config import compose
from distopt.errors import ConfigError
from distopt.runner.run import run_together
from distopt.runs import checkpoints, results, trust
from scripts.tools.network import Network, unavailable
from scripts.tools.processes import Launched
from tests.runner.interruptions import After
from tests.stand_in_gpus import StandIns

WHY = unavailable()
MODEL = """
import os
import flax.linen as nn
from sizes import WIDTH

assert os.path.exists(__file__) or os.environ["CUDA_VISIBLE_DEVICES"] == "0"

class Net(nn.Module):
    @nn.compact
    def __call__(self, x):
        return nn.Dense(2)(nn.tanh(nn.Dense(WIDTH)(x)))
"""
SMALL = ["launcher=sim", "launcher.width=1", "workers=2", "local=sgd", "evaluate.points=2", "optimizer.window=2"]


def on_two_hosts(test):
    return pytest.mark.ray(pytest.mark.skipif(WHY is not None, reason=str(WHY))(test))


@pytest.fixture(scope="module")
def home(tmp_path_factory):
    return tmp_path_factory.mktemp("driver")


@pytest.fixture(scope="module")
def network(home, tmp_path_factory):
    """The stand-in for the CUDA plugin computes on the CPU."""
    site = StandIns(tmp_path_factory.mktemp("site"), 1).variables["PYTHONPATH"]
    variables = {"PYTHONPATH": before_others(site), "XDG_CACHE_HOME": str(home / "cache"), "JAX_PLATFORMS": ""}
    with Network(1, 1, gpus=1, hidden=home, **variables) as network:
        yield network


def before_others(folder):
    return os.pathsep.join([str(folder), str(Path(distopt.__file__).parents[1])])


def driver(network, home, *words, **variables):
    variables = network.environment | {"XDG_CACHE_HOME": str(home / "own")} | variables
    return Launched(*words, f"address={network.address}", cwd=home, before=network.on(1), **variables)


def runs_in(folder):
    runs, problems = results.load_all([folder])
    assert not problems
    return sorted(runs, key=lambda run: run.info["fingerprint"])


def assert_equal(there, here):
    for one, other in zip(there, here, strict=True):
        assert one.config | {"output": None} == other.config | {"output": None}
        for key in ("status", "fingerprint", "workload", "code", "contents", "data", "warnings"):
            assert one.info[key] == other.info[key], key
        assert one.summary == other.summary
        assert (one.folder / "model.npz").read_bytes() == (other.folder / "model.npz").read_bytes()


@pytest.mark.slow
@on_two_hosts
def test_a_tuning_of_the_users_model_and_files_equals_the_local_one(network, home, monkeypatch):
    monkeypatch.chdir(home)
    Path("net.py").write_text(MODEL)
    Path("sizes.py").write_text("WIDTH = 3")
    for i, x in enumerate(np.random.default_rng(0).normal(size=(2, 100, 2))):
        pd.DataFrame({"a": x[:, 0], "b": x[:, 1], "label": (x[:, 0] > 0) * 1}).to_csv(f"part-{i}.csv", index=False)
    words = [*SMALL, "model=./net.py:Net", "dataset=csv", "dataset.file=part-*.csv", "epochs=2"]
    words += [f"teacher={distopt.run([*words, 'optimizer=agn']).folder}"]
    words += ["optimizer=agn", "searches=2", "trials=2", "seeds=1", "final_seeds=1"]
    with driver(network, home, "tune", *words, "output=there") as launched:
        assert launched.end() == 0, launched.output
    assert "Ray cluster: 2 nodes, up to 2 at a time, each with 1 CPU + 1 GPU" in launched.output
    distopt.tune([*words, "output=here"])
    there = runs_in("there")
    assert_equal(there, runs_in("here"))
    assert trust.is_own(there[0].folder)
    assert (there[0].folder / "code" / "sizes.py").read_text() == "WIDTH = 3"
    assert not [*Path("there").glob(".arriving*")]


@pytest.mark.slow
@on_two_hosts
def test_nodes_with_another_version_are_named_before_any_run(network, home):
    (other := home / "site" / "optax-0.0.1.dist-info").mkdir(parents=True)
    (other / "METADATA").write_text("Name: optax\nVersion: 0.0.1\n")
    with driver(network, home, "run", *SMALL, "output=never", PYTHONPATH=before_others(other.parent)) as launched:
        assert launched.end() == 1
    (line,) = launched.output.splitlines()
    assert all(f"the node {network.ip(host)} has optax" in line for host in (1, 2))
    assert not (home / "never").exists()


@pytest.mark.slow
@on_two_hosts
def test_runs_resume_from_their_checkpoints_after_a_killed_driver_and_a_lost_node(network, home):
    words = ["run", "-m", *SMALL, "model=logistic", "optimizer=agn", "steps=100000000", "checkpoint.seconds=1"]
    words += ["seed=0,1", "output=long", "gpus_per_trial=0"]

    def resumed():
        folders = filter(checkpoints.exists, home.glob("long/[!.]*"))
        return sorted(len(json.loads((each / "run.json").read_text()).get("resumed", ())) for each in folders)

    with driver(network, home, *words) as launched:
        launched.wait_for(lambda: resumed() == [0, 0])
    with driver(network, home, *words) as launched:
        launched.wait_for(lambda: resumed() == [1, 1])
        network.kill(2)
        launched.wait_for(lambda: f"node {network.ip(2)} was lost; its run is repeated" in launched.output)
        network.join(2)
        launched.wait_for(lambda: resumed() == [1, 2])
        launched.interrupt()
        assert launched.end() == 130, launched.output
    assert resumed() == [1, 2]
    for run in runs_in(home / "long"):
        assert run.status == "interrupted"
        assert run.info["resumed"][0]["update"] > 0
        assert run.commits["update"].tolist() == [*range(1, len(run.commits) + 1)]
        assert (run.folder / "model.npz").is_file()


@pytest.mark.slow
@on_two_hosts
def test_runs_that_were_stopped_together_resume_together_on_the_nodes(network, home):
    words = [*SMALL, "launcher.width=16", "model=logistic", "optimizer=agn", "steps=200", f"output={home / 'groups'}"]
    stopped = run_together([compose([*words, f"seed={seed}"]) for seed in range(4)], interrupt=After(100))
    with driver(network, home, "run", "-m", *words, "seed=range(4)", "gpus_per_trial=0") as launched:
        assert launched.end() == 0, launched.output
    assert len(runs_in(home / "groups")) == 4
    for cut in stopped:
        run = results.load(cut.folder)
        assert (run.status, run.info["trained_together"], run.info["seed"]) == ("done", 4, cut.info["seed"])
        assert [entry["update"] for entry in run.info["resumed"]] == [cut.summary["updates"]]
        assert not checkpoints.exists(run.folder)


@pytest.mark.parametrize(
    ("words", "message"),
    [
        ("launcher=sim address=127.0.0.1:{port}", r"^address=127.0.0.1:\d+: nobody answers there"),
        ("launcher=sim launcher.address=127.0.0.1:{port}", "nobody answers there"),
        ("launcher=sim address=head", "address=head must be auto, or the HOST:PORT"),
        ("address=auto", "is for simulated runs; add launcher=sim"),
        ("launcher=sim gpus_per_trial=1", "is for a Ray cluster; add address=auto"),
        ("launcher=sim address=auto gpus_per_trial=1.5", "a whole number, or a share"),
    ],
)
def test_a_cluster_that_cannot_be_used_is_refused_before_any_run(tmp_path, words, message):
    with socket.socket() as deaf:
        deaf.bind(("127.0.0.1", 0))
        with pytest.raises(ConfigError, match=message):
            distopt.sweep([*words.format(port=deaf.getsockname()[1]).split(), "seed=0,1", f"output={tmp_path}"])
    assert not [*tmp_path.iterdir()]
