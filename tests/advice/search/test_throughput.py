"""Advice without a target."""

import json

import numpy as np
import pytest

from distopt.cli import main
from scripts.advice import gpus

pytestmark = pytest.mark.slow

BILLION = "workers=8 --parameters 1e9 cluster=ethernet_1g cluster.step.seconds=1 cluster.step.law=deterministic"


def test_utilisation_is_that_of_a_ring_and_agrees_with_predict(command):
    _, out, _ = command("advise", *BILLION.split(), "optimizer=agn,diloco", "--format", "json")
    rows = {row["optimizer"]: row for row in json.loads(out)}
    found = {(each["window"], each["kind"]): each for each in rows["diloco"]["windows"]}
    ring_s = 2 * 7 / 8 * 4e9 / 117e6
    assert found[512, "plain"]["utilisation"] == pytest.approx(512 / (512 + ring_s), rel=1e-3)
    assert found[1, "modelled"]["utilisation"] == pytest.approx(1 / (1 + ring_s / 4), rel=1e-3)
    assert "fragments.overlap" in rows["diloco"]["setting"]
    assert "compression=both" in {each["kind"]: each["setting"] for each in rows["agn"]["windows"][:3]}["best"]
    for row in rows.values():
        assert "learning_rate" not in row["setting"]
        pasted = "predict", *BILLION.split(), *row["setting"].split(), "steps=20000", "--format", "json"
        predicted = json.loads(command(*pasted)[1])
        assert predicted["worker_busy"] == pytest.approx(row["utilisation"], abs=0.03)
        assert predicted["memory_worker"] == pytest.approx(row["memory_worker"], rel=0.2)


def test_sampled_clients_get_federated_methods_whose_settings_run(command):
    words = "workers=100", "clients.share=0.1", "cluster=wan"
    rows = json.loads(command("advise", *words, "optimizer.window=8", "compression=none", "--format", "json")[1])
    assert {row["optimizer"] for row in rows} == {"fedavg", "fedadam", "scaffold", "fedbuff"}
    assert "workers=10 " in next(row["setting"] for row in rows if row["optimizer"] == "fedbuff")
    assert {row["server"] for row in rows} == {
        "A parameter server is a single extra machine, with unlimited bandwidth."
    }
    assert [command("predict", *words, *row["setting"].split())[0] for row in rows] == [0] * 4


def advise_one(command, overrides):
    _, out, err = command("advise", *overrides.split(), "--format", "json")
    (row,) = json.loads(out)
    return row | {"warnings": err}


@pytest.mark.parametrize(
    ("given", "exchange_s", "server"),
    [
        ("", 2 * 7 / 8, "is sharded over the workers"),
        ("cluster.server.colocated=false", 2 * 8, "is a single extra machine, with a link like a worker's"),
        ("cluster.server.count=4", 2 * 2, "is sharded over 4 extra machines"),
    ],
)
def test_a_server_has_the_workers_links_unless_it_is_described(command, given, exchange_s, server):
    """A message takes one second."""
    overrides = f"{BILLION} --parameters 29.25e6 optimizer=diloco optimizer.window=1 compression=none {given}"
    row = advise_one(command, f"{overrides} cluster.network.collective=server")
    assert row["utilisation"] == pytest.approx(1 / (1 + exchange_s), rel=0.01)
    assert row["speedup"] == pytest.approx(8 / (1 + exchange_s), rel=0.01)
    assert server in row["server"]
    assert ("colocated=true" in row["setting"]) == (not given)
    assert ("distributing does not pay" in row["warnings"]) == (1 + exchange_s > 8)
    assert f"workers wait {exchange_s / (1 + exchange_s):.0%} of the time" in row["why"]


@pytest.mark.parametrize(("workers", "offered"), [(4, True), (8, False), (16, False)])
def test_int8_is_offered_only_where_it_sends_fewer_bytes(command, workers, offered):
    """An all-gather of int8 sends (n − 1)/4 of the model, and a ring of float32 2 (n − 1)/n."""
    overrides = f"--parameters 85000 workers={workers} optimizer=diloco optimizer.window=32 fragments.overlap=0"
    row = advise_one(command, f"{overrides} cluster=wan cluster.network.collective=ring")
    assert ("int8" in next(each["setting"] for each in row["windows"] if each["kind"] == "best")) == offered


def test_unequal_workers_have_typical_speeds_whatever_the_seed(command):
    overrides = "--parameters 1000 optimizer=averaging optimizer.window=500 cluster=heterogeneous compression=none"
    shares = [advise_one(command, f"{overrides} seed={seed}")["utilisation"] for seed in (0, 1)]
    assert shares[0] == pytest.approx(shares[1], abs=0.005)
    assert shares[0] < 0.7


def test_a_study_is_refused_with_both_remedies(capsys):
    with pytest.raises(SystemExit):
        main(["advise", "--study", "study/mine"])
    assert "target=VALUE measures your own problem, and `distopt report study/mine` opens" in capsys.readouterr().err


def test_a_model_too_large_to_train_gets_utilisation(command, tmp_path, monkeypatch):
    monkeypatch.chdir(tmp_path)
    words = "model.hidden=[400000,400000] optimizer=sync cluster=ethernet_10g cluster.step.accelerator=h100 target=0.9"
    words += " cluster.network.collective=ring optimizer.window=8"
    code, out, err = command("advise", *words.split())
    assert (code, [*tmp_path.iterdir()]) == (0, [])
    assert "target=0.9 is not measured, since a simulation needs" in err
    assert "cannot train with a quantized all-reduce" in out
    assert "proxy" not in out + err
    assert next(line for line in out.splitlines() if line.startswith("Synchronous SGD")).endswith(" %")


def test_utilisation_is_within_a_median_of_a_tenth_of_published_gpu_runs(tmp_path):
    errors = [abs(row["error"]) for row in gpus.rows(tmp_path)]
    assert len(errors) == 16
    assert np.median(errors) < 0.1


@pytest.mark.parametrize(
    ("words", "step_s"),
    [
        ("", 0.01),
        ("--parameters 1e11", round(6 * 1e11 * 32 / (0.4 * 989e12), 4)),
        ("--parameters 1e9 cluster.step.seconds=0.01", 0.01),
        ("--parameters 1e9 cluster=thesis", 0.359),
    ],
)
def test_the_default_step_of_a_large_model_takes_the_time_of_its_operations(command, words, step_s):
    steady = "steps=20 optimizer.window=1 cluster.step.cv=0 cluster.step.spread=0"
    code, out, _ = command("predict", *steady.split(), *words.split(), "--format", "json")
    assert (code, json.loads(out)["compute_s"]) == (0, pytest.approx(step_s))


@pytest.mark.parametrize(
    ("words", "told"),
    [
        ("minutes=5", "minutes=5: nothing is trained without a target"),
        ("--cost", "add target=VALUE"),
        ("target=95%", "such as target=0.95"),
        ("target=0.9,high", "the hardest first"),
        ("target=0.9,0.95 optimizer=agn", "0.95 is no easier than 0.9"),
        ("target=95 optimizer=agn", "target=95"),
        ("target=0.9 minutes=soon", "minutes=soon"),
        ("target=0.9 searches=3", "only `distopt tune`"),
        ("target=0.9 launcher=ray", "measured in simulation"),
        ("target=0.9 metric=f2 optimizer=agn", "no such metric"),
        ("optimizer=agn,dilocco", "diloco"),
        ("optimizer=agn optimizer.gamma=1", "none of agn has this setting"),
        ("optimizer=agn workers=4,8", "workers=4,8"),
        ("cluster.step.accelerator=a1000", "a100, h100"),
    ],
)
def test_bad_questions_are_refused_before_any_run(command, tmp_path, monkeypatch, words, told):
    monkeypatch.chdir(tmp_path)
    code, _, err = command("advise", *words.split())
    assert (code, [*tmp_path.iterdir()]) == (1, [])
    assert told in err


@pytest.mark.parametrize(
    ("given", "reason", "real", "exchange_s"),
    [
        ("cluster.network.collective=doubling", "collective=doubling", "collective=ring", 2 * 7 / 8),
        ("cluster.network.collective=server fragments.blend=0.5", "fragments.blend=0.5", "colocated=false", 2 * 8),
        ("cluster.network.collective=server", "", "colocated=true", 2 * 7 / 8),
    ],
)
def test_a_simulated_setting_is_marked_and_gets_one_that_runs(command, given, reason, real, exchange_s):
    """A message takes one second."""
    overrides = f"{BILLION} --parameters 29.25e6 optimizer=diloco optimizer.window=1 compression=none {given}"
    row = advise_one(command, f"{overrides} cluster.network.shared=false")
    assert reason in row["simulated_only"]
    assert real in row["ray_setting"]
    assert row["ray_utilisation"] == pytest.approx(1 / (1 + exchange_s), rel=0.01)
    printed = command("advise", *overrides.split())[1]
    assert ("is only simulated" in printed) == bool(reason)
    assert f"  {row['ray_setting']}" in printed.splitlines()


def test_overlap_that_the_advice_adds_to_shards_is_marked(command):
    overrides = f"{BILLION} optimizer=diloco optimizer.window=128 compression=none cluster.network.collective=server"
    row = advise_one(command, overrides)
    assert "shards refuse fragments.blend=0.5" in row["simulated_only"]
    assert "fragments" not in row["ray_setting"]
