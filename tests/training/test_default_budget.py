"""With its defaults a run trains what was asked for."""

import re

import pytest

import distopt
from distopt.config import combine, compose, validate
from distopt.runs.unconverged import HEALTH, find_result_warnings
from distopt.schema.choices import descriptions

TASK = "launcher=sim launcher.width=1 model=logistic evaluate.points=2 workers=8"
UNEQUAL = "cluster=heterogeneous dataset.partition=dirichlet"
EPOCHS = 40
SETTING = re.compile(r"\b(set|add|use|choose|raise|lower|take)\b.*\w=")


@pytest.fixture(autouse=True)
def _in_empty_folder(tmp_path, monkeypatch, shipped_epochs):
    monkeypatch.chdir(tmp_path)


@pytest.mark.slow
@pytest.mark.parametrize("conditions", [pytest.param("", id="equal"), pytest.param(UNEQUAL, id="unequal")])
@pytest.mark.parametrize("name", descriptions("optimizer"))
def test_every_method_uses_its_budget_with_all_workers_and_needs_no_other_setting(name, conditions):
    run = distopt.run(f"{TASK} {conditions} optimizer={name} epochs={EPOCHS}")
    commits = run.commits
    one_round = run.info["workers"] * (commits["samples"].max() + run.config["batch_size"])
    assert 0 <= commits["samples"].sum() - EPOCHS * run.info["train_samples"] < one_round
    longest_window_s = (commits["compute_s"] + commits["exchange_s"]).max()
    assert commits.groupby("worker")["time_s"].max().min() >= commits["time_s"].max() - 2 * longest_window_s
    verdict = find_result_warnings(run).get(HEALTH)  # it concerns the untuned learning rate
    assert [warning for warning in run.info["warnings"] if warning != verdict and SETTING.search(warning)] == []


@pytest.mark.parametrize(
    ("overrides", "epochs"),
    [
        ("", 200),
        ("dataset=zipf model=logistic", 40),
        ("model=hf", 1),
        ("stop.accuracy=0.9", 200),
        ("stop.updates=null", 200),
        ("steps=3", None),
        ("tokens=3", None),
        ("stop.updates=3", None),
        ("model=hf stop.seconds=3", None),
        ("stop={seconds:3}", None),
        ("experiment=language", None),
        ("epochs=200 stop.seconds=3", 200),
        ("experiment=grid stop.seconds=3", 40),
    ],
)
def test_the_default_epochs_apply_unless_another_limit_is_given(overrides, epochs):
    assert compose(overrides.split()).epochs == epochs


def test_each_run_of_a_sweep_has_its_own_default():
    runs = combine(["stop.updates=null,3"])
    assert [validate(run.config)["epochs"] for run in runs] == [200, None]


def test_a_limit_that_is_set_in_a_composed_configuration_replaces_the_epochs():
    config = compose([])
    config.stop.seconds = 3
    assert validate(config)["epochs"] is None


@pytest.mark.slow
@pytest.mark.parametrize(("epochs", "updates"), [("", 30), ("epochs=199", None)])
def test_a_limit_replaces_the_default_epochs_of_a_finished_run(epochs, updates):
    first = distopt.run(f"{TASK} {epochs} optimizer=averaging batch_size=160 checkpoint.every=5")
    assert first.summary["updates"] < 30
    if updates:
        assert distopt.run(f"resume={first.folder} stop.updates=30").summary["updates"] == updates
    else:
        with pytest.raises(distopt.errors.ResultsError, match="already used up epochs=199"):
            distopt.run(f"resume={first.folder} stop.updates=30")


@pytest.mark.slow
@pytest.mark.parametrize("method", ["adag", "diloco", "synchronous", "dpsgd", "halos"])
def test_a_schedule_spans_a_limit_on_updates(method):
    run = distopt.run(f"{TASK} optimizer={method} stop.updates=80 schedule=cosine schedule.warmup=0 schedule.final=0")
    rates = run.commits["rate"] / run.commits["rate"].max()
    assert rates.iloc[-1] < 0.05
    assert 0.4 < rates.mean() < 0.7
