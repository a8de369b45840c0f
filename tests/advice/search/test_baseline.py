"""One worker as the unit of advice, and easier targets from stored curves."""

import json
import re
from pathlib import Path

import numpy as np
import pandas as pd
import pytest
from rich.console import Console

import distopt
from distopt.advice import result as advice
from distopt.advice.search import baseline
from distopt.advice.search.baseline import Baseline
from distopt.advice.search.ladder import Rung
from distopt.advice.search.plan import plan
from distopt.advice.search.question import ask
from distopt.analysis.easier import choose_targets
from distopt.analysis.goal import Goal, Score
from distopt.analysis.tuning.record import Record
from distopt.analysis.tuning.tuned import Tuned
from distopt.cluster import Cluster, Law, Workload, predict
from distopt.config import compose, validate
from distopt.metrics.convergence import Curve
from distopt.records import LOSS
from distopt.report.table import render
from distopt.runs.results import load_all
from distopt.schema.overrides import NO_OVERRIDES, Overrides
from tests.search.tuning.made_up import search

TIME = "time_to_target_s"
BOWL = "model=booth dataset=none local=sgd cluster=regions cluster.step.law=deterministic cluster.step.seconds=0.02"
QUESTION = f"{BOWL} workers=2 steps=40 optimizer=averaging optimizer.window=2,8 local.learning_rate=0.01 trials=3"
QUESTION += " final_seeds=1 compression=none fragments.overlap=0"


@pytest.fixture(scope="module")
def advised(command, tmp_path_factory):
    folder = tmp_path_factory.mktemp("advice")
    code, out, _ = command("advise", *QUESTION.split(), "target=0.5", f"output={folder}")
    assert code == 0
    return folder, out, json.loads((folder / "advice.json").read_text())


def train_until(overrides, target, folder):
    """Return the time to a target of a plain run that is evaluated after every update."""
    more = f"launcher=sim launcher.width=1 evaluate.every=1 stop.loss={target} output={folder}"
    return distopt.run(f"{BOWL} {overrides} {more}").summary["time_s"]


@pytest.mark.slow
def test_a_speedup_is_over_a_plain_run_of_one_tuned_worker(advised, tmp_path):
    _, out, stored = advised
    alone, (row,) = stored["one_worker"], stored["rows"]
    overrides = f"{alone['setting']} optimizer.window=1 steps=80 cluster.server.colocated=true"
    assert "local.learning_rate=0.01" not in alone["setting"].split(), "the rate that was fixed is too low"
    assert alone[TIME] == pytest.approx(train_until(overrides, 0.5, tmp_path), rel=0.07)
    assert row["speedup"] == pytest.approx(alone[TIME] / row[TIME])
    answer = out[out.index("Simulated time") :]
    assert (
        f"does not pay. One worker leads. Too few seeds for a verdict: local SGD takes {1 / row['speedup']:.1f}"
        in answer
    )
    assert answer.index("\nOne worker ") < answer.index("\nLocal SGD ")
    commands = re.search(r"Best setting\n  distopt run (.*)\nBest distributed setting\n  distopt run (.*)", answer)
    for command, setting in zip(commands.groups(), (alone["setting"], row["setting"]), strict=True):
        config = compose(command)
        assert {**compose(f"{command} {setting}"), "request": []} == {**config, "request": []}


@pytest.mark.slow
def test_the_command_of_one_worker_takes_its_time_on_the_cluster(advised, tmp_path):
    _, out, stored = advised
    command = re.search(r"Best setting\n  distopt run (.*)", out)[1]
    row = distopt.compare(distopt.run(f"{command} output={tmp_path}").folder, metric="loss", target=0.5).iloc[0]
    assert row["time_to_hold_s"] == pytest.approx(stored["one_worker"][TIME], rel=0.2)


@pytest.mark.slow
def test_one_worker_may_take_the_steps_of_all(advised):
    runs, _ = load_all([*advised[0].glob("*-sequential-*")])
    assert {run.config["steps"] for run in runs} == {2 * 40}


@pytest.mark.slow
def test_an_easier_target_is_answered_without_training(command, advised, tmp_path):
    folder, _, stored = advised
    assert len({row["target"] for row in stored["targets"]}) > 1
    assert all(row["target"] > 0.5 for row in stored["targets"])
    runs = {*folder.glob("*/run.json")}
    out = command("advise", *QUESTION.split(), "target=0.5,5", f"output={folder}", "--format", "json")[1]
    assert {*folder.glob("*/run.json")} == runs
    (row,) = json.loads(out)
    (easier,) = row["targets"]
    assert easier[TIME] < row[TIME] == stored["rows"][0][TIME]
    overrides = f"workers=2 steps=40 {easier['setting']} local.learning_rate=0.01"
    assert easier[TIME] == pytest.approx(train_until(overrides, 5, tmp_path))
    overrides = f"{stored['one_worker']['setting']} optimizer.window=1 steps=80 cluster.server.colocated=true"
    assert easier["speedup"] == pytest.approx(train_until(overrides, 5, tmp_path) / easier[TIME])


def test_only_a_clear_change_of_the_leader_is_reported():
    times = {("a", 0.9): 1.2, ("b", 0.9): 1.0, ("a", 0.8): 1.0, ("b", 0.8): 0.5, ("a", 0.7): 0.1, ("b", 0.7): np.inf}
    easier = pd.DataFrame([(*key, seconds) for key, seconds in times.items()], columns=["optimizer", "target", TIME])
    (finding,) = advice.compare_leaders(easier, "a")
    assert str(finding) == "b: it is the fastest method with an easier target (0.8)"
    assert not [*advice.compare_leaders(easier[easier["target"] != 0.8], "a")]


@pytest.mark.parametrize("sign", [1, -1])
def test_default_targets_skip_a_plateau(sign):
    times = np.array([0.5, 1, 2, 4, 8, 16, 32])
    accuracies = np.array([0.1, 0.6, 0.853, 0.919, 0.922, 0.9451, 0.95])
    chosen = choose_targets(Curve(times, -sign * accuracies), 32, -sign * 0.95, sign)
    assert chosen == [-sign * accuracy for accuracy in (0.9451, 0.922, 0.853)]


def rank(alone, *methods, untried=()):
    record = Record(Path(), {}, Goal(LOSS, "train", 1.0), [alone.tuned, *methods])
    details = {label: {"slowdown": np.nan} for label in (*untried, *record.contenders)}
    return record.standings, advice.select_methods(advice.tabulate_contenders(record, details, alone.budget_s))


def make_baseline(*steps):
    scores = tuple(Score(0.0, "scored" if np.isfinite(count) else "missed", updates=count / 2) for count in steps)
    return Baseline(NO_OVERRIDES, scores, window=2, budget=100, step_s=0.5, start_s=1.0, samples=0)


@pytest.mark.parametrize(
    ("runs", "verdict"),
    [
        ([5.0] * 6, None),
        ([5.0] * 5 + [12.0], "distributing may not pay"),
        ([10.0] * 6, "distributing may not pay"),
        ([11.0] * 6, "distributing does not pay"),
        ([12.0] * 6, "distributing does not pay"),
        ([np.inf] * 6, "within this budget"),
    ],
)
def test_distributing_pays_if_one_worker_is_behind(runs, verdict):
    alone = make_baseline(*[20] * 6)
    assert alone.seconds == 1 + 20 * 0.5
    standings, _ = rank(alone, search("agn", *runs))
    assert [verdict in finding.words for finding in advice.judge_gain(standings)] == ([True] if verdict else [])


def test_a_worker_that_misses_the_target_gives_a_lower_bound():
    _, rows = rank(make_baseline(np.inf), search("agn", 3.0))
    assert np.isnan(rows["speedup"][0])
    assert "> 17.0" in render(rows, "table")


def test_rows_follow_the_standings_and_a_retimed_time_has_no_seeds():
    guess = Tuned("guess", 0, chosen=NO_OVERRIDES, final=(Score(5.5, "re-timed"),))
    standings, rows = rank(
        make_baseline(*[20] * 6), Tuned("far", 0), guess, search("fast", *[2.2] * 6), untried=["late"]
    )
    assert rows["optimizer"].tolist() == ["fast", "guess", "far", "late"]
    np.testing.assert_allclose(rows[["speedup", "speedup_low", "slowdown"]][:2], [[5, 5, 1], [2, np.nan, 2.5]])
    assert [place.entry.seeds for place in standings.places] == [6, 0, 6, 0]


@pytest.mark.slow
def test_the_mean_step_has_stragglers_and_downtime():
    cluster = Cluster(Law(0.5), straggler_chance=0.25, straggler_factor=3.0, failure_s=100.0, downtime_s=20.0)
    found = predict(cluster, Workload(1, 1, np.array([20_000])))
    assert cluster.mean_step_s == pytest.approx(found["time_s"] / found["steps"], rel=0.04)


@pytest.mark.slow
@pytest.mark.parametrize(
    ("overrides", "lead", "inner"),
    [
        ("optimizer=agn compression=int8 fragments.count=2 dataset.partition=dirichlet dataset.alpha=0.1", "", []),
        ("optimizer=diloco quorum.size=3 fold=median local.on_pull=reset cluster.server.count=2", "", []),
        ("experiment=federated", "", ["sgd"]),
        ("optimizer=sgp topology=exponential", "local=sgd local.learning_rate=2", ["sgd"]),
    ],
)
def test_one_worker_has_all_data_and_nothing_distributed(tmp_path, overrides, lead, inner):
    (tmp_path / "experiment").mkdir()
    Path(tmp_path, "experiment", "federated.yaml").write_text(
        "# @package _global_\ndefaults: [{override /optimizer: fedavg}, {override /compression: int8}]\n"
        "clients: {share: 0.5}\noptimizer: {window: 3}\ndataset: {partition: contiguous}\n"
    )
    named = [] if "optimizer" in overrides else ["optimizer=fedavg"]
    planned = plan(ask([*overrides.split(), *named, "model=logistic", "steps=10", "target=0.9"], str(tmp_path)))
    (method,) = planned.ideal.values()
    setting = Overrides.parse(f"optimizer.window=2 {lead}")
    rung = Rung(2, (), setting, (), 0, inner=method.config(setting).local.name)
    contender = baseline.build_contender(method, rung, 40)
    config, plain = (
        validate(contender.config()),
        validate(compose(["optimizer=sequential", "cluster.step.seconds=0.01"])),
    )
    for key in ("optimizer", "compression", "fold", "topology", "fragments", "quorum", "clients", "dataset", "cluster"):
        assert config[key] == plain[key], key
    assert (config["workers"], config["steps"], config["local"]["on_pull"]) == (1, 40, "keep")
    assert "local.learning_rate" in contender.space
    assert {each.config().local.name for each in (contender, *contender.variants)} - {"adam"} == {*inner}


@pytest.mark.slow
def test_one_worker_straggles_like_any_other(tmp_path):
    stragglers = "cluster.stragglers.chance=0.25 cluster.stragglers.factor=5"
    planned = plan(ask(f"{QUESTION} {stragglers} trials=1 target=0.5 output={tmp_path}".split()))
    alone = baseline.measure_baseline(planned, {}, range(1), np.inf, Console(quiet=True))
    assert alone.step_s == pytest.approx(0.75 * 0.02 + 0.25 * 5 * 0.02)
