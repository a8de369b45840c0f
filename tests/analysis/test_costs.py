"""Rankings by another cost than time, by any evaluated column, and of whatever a sweep varies."""

import json
import re
from pathlib import Path

import numpy as np
import pandas as pd
import pytest

import distopt
from distopt.analysis.comparison.experiment import describe_experiment
from distopt.analysis.comparison.grouping import flatten
from distopt.analysis.comparison.sources import gather
from distopt.analysis.goal import Goal
from distopt.analysis.labels import Label
from distopt.analysis.setups import Setup
from distopt.analysis.tuning.contest import rank_searches
from distopt.analysis.verdicts import Verdict, judge_differences
from distopt.config import compose, validate
from distopt.errors import ConfigError, ResultsError
from distopt.metrics.statistics import Interval
from distopt.records import LOSS
from distopt.report.answer.paper import save_answer
from distopt.report.comparison.compare import compare_runs
from distopt.report.decimals import format_costs
from distopt.report.labels import Names
from distopt.report.page.answers import list_answers
from distopt.runs import commands, results
from distopt.schema import SETTINGS, Affects, affects
from distopt.schema.choices import descriptions
from distopt.schema.costs import COSTS
from distopt.schema.overrides import Overrides
from distopt.search.tuning.settings import read_settings
from distopt.training import building
from distopt.training.evaluation import evaluation_budget
from distopt.training.plan.evaluations import index_metrics
from scripts.tools import folders
from tests.report.comparison.curves import read_caveats, read_statements, read_table, write_run
from tests.search.tuning.made_up import TIME, search

DIGITS = "launcher=sim model=logistic workers=4 optimizer.window=2 local.learning_rate=0.03 epochs=2 evaluate.points=8"
BOWL = "launcher=sim model=quadratic dataset=none local=sgd workers=2 epochs=null steps=64 target=0.05"


@pytest.mark.slow
@pytest.mark.parametrize(
    ("method", "counts_replies"),
    [
        ("optimizer=agn compression=topk cluster=heterogeneous evaluate.average=ema evaluate.clients=true", True),
        ("optimizer=dpsgd model.l2=0.001", False),  # each message is also in the commit of its sender
        ("optimizer=ensemble evaluate.average=ema", True),
        ("optimizer=fedavg clients.share=0.5 local.learning_rate=0.3", True),
        ("optimizer=backup cluster=stragglers", True),
        ("optimizer=hierarchical cluster=regions", True),
    ],
)
def test_each_cost_is_a_sum_over_commits_and_each_column_a_metric(tmp_path, method, counts_replies):
    overrides = f"{DIGITS} {method} output={tmp_path}".split()
    run = distopt.run(*overrides)
    evals = run.evals[run.evals["split"] == "validation"]
    row = distopt.compare(tmp_path, metric="loss", target=evals["loss"].iloc[4]).iloc[0]
    update = evals[evals["time_s"] == row["time_to_hold_s"]]["update"].max()
    commits = run.commits[run.commits["time_s"] <= row["time_to_hold_s"]]
    assert 0 < update < run.summary["updates"]
    regions = run.config["optimizer"].get("regions", 1)
    assert commits["update"].nunique() == update
    assert row["updates_to_hold"] == update // regions
    assert row["samples_to_hold"] == commits["samples"].sum()
    assert row["epochs_to_hold"] == commits["samples"].sum() / run.info["train_samples"]
    assert row["bytes_up_to_hold"] == commits["bytes_up"].sum()
    assert row["bytes_to_hold"] == commits["bytes_up"].sum() + counts_replies * commits["bytes_down"].sum()
    assert np.isnan(row["tokens_to_hold"])

    built = building.build(validate(compose(overrides)))
    declared = index_metrics(built.spec, built.problem.model, built.method.optimizer)
    assert set(declared) == set(run.columns) - {"update", "time_s", "samples", "split"}
    assert {metric.name: metric for metric in run.all_metrics} == declared


def write_sender(folder, name, size, arrival_s, **settings):
    """Write a run that sends `size` bytes up with each of ten commits per second, and gets as many back."""
    run = write_run(folder, name, arrival_s=arrival_s, **settings)
    folders.commits().assign(bytes_up=size, bytes_down=size).to_parquet(run / "commits.parquet")
    return run


@pytest.fixture
def senders(tmp_path):
    write_sender(tmp_path, "agn", 1000, 4, compression={"name": "none"})
    write_sender(tmp_path, "agn", 100, 8, compression={"name": "topk", "share": 0.1})
    return tmp_path


@pytest.mark.slow
def test_bytes_rank_otherwise_than_time_and_the_screen_says_so(senders, capsys):
    assert read_statements(senders)[0].startswith("Uncompressed leads.")
    assert read_caveats(senders)["order"] == "By bytes, top-k 10 % leads; rank by them with cost=bytes"
    assert read_statements(senders, cost="bytes") == [
        "Top-k 10 % leads. Too few seeds for a verdict: uncompressed needs 5.0 times as many bytes."
    ]
    assert "order" not in read_caveats(senders, cost="bytes")
    best = json.loads(read_table(senders, capsys, "--table", "best", "--cost", "bytes_up", "--format", "json"))
    assert [row["bytes_up_to_hold"] for row in best["rows"]] == [40_000, 8_000]
    assert "16.0 kB" in read_table(senders, capsys, "--cost", "bytes")
    assert "16.0 kB *" in read_table(senders, capsys, "--table", "best", "--columns", "bytes_to_hold")


@pytest.mark.slow
def test_the_latest_cost_ranks_a_sweep_unless_another_is_asked_for(senders):
    runs = results.load_all([senders])[0]
    for cost, leader in [("time", "Uncompressed"), ("bytes", "Top-k")]:
        for run in runs:
            with commands.recording(["run", "-m", f"cost={cost}"]):
                commands.record(run.folder)
        assert read_statements(senders)[0].startswith(leader)
    assert read_statements(senders, cost="time")[0].startswith("Uncompressed")


@pytest.mark.slow
def test_a_gap_in_bytes_must_exceed_the_spacing_of_the_evaluations(tmp_path):
    for seed in range(6):
        write_sender(tmp_path, "agn", 1000, 8, seed=seed)
        write_sender(tmp_path, "adag", 1030, 8, seed=seed)  # 3 % more, and evaluations are 6 % apart
    assert "Open: ADAG may need as few bytes; more evaluations" in read_statements(tmp_path, cost="bytes")[0]


def test_the_report_has_every_cost(senders):
    costs = list_answers(compare_runs(gather([senders])))[0]["costs"]
    assert dict(zip(costs.headings, costs.rows[1], strict=True)) == {
        "": "Top-k 10 %",
        "time to hold (s)": "8.00",
        "updates to hold": "80",
        "samples to hold": "25,600",
        "bytes to hold": "16.0 kB",
        "uploaded bytes to hold": "8.0 kB",
        "epochs to hold": "25.6",
    }
    assert sorted(costs.bold) == [(0, 1), (0, 2), (0, 3), (0, 6), (1, 4), (1, 5)]


@pytest.mark.slow
@pytest.mark.figures
def test_figures_take_the_axis_of_the_cost(senders):
    overview = distopt.plot(senders, cost="bytes", names=["overview", "convergence_bytes"])["overview"]
    assert overview.axes[0].get_xlabel() == "data sent, up and down"
    assert (
        max(overview.axes[0].lines, key=lambda line: line.get_linewidth())
        .get_label()
        .startswith("agn compression=topk")
    )


def test_the_screen_is_silent_on_bytes_if_only_the_optimizer_varies(tmp_path):
    write_sender(tmp_path, "agn", 1000, 4)
    write_sender(tmp_path, "adag", 100, 8)
    assert "order" not in read_caveats(tmp_path)


@pytest.mark.slow
def test_one_worker_is_shown_but_not_ranked_by_bytes(tmp_path, capsys):
    write_sender(tmp_path, "agn", 1000, 4)
    write_sender(tmp_path, "adag", 100, 8)
    alone = write_sender(tmp_path, "sequential", 1, 2)
    (alone / "run.json").write_text(json.dumps(folders.info(workers=1)))
    (statement,) = read_statements(tmp_path, cost="bytes")
    assert statement.startswith("ADAG leads.")
    assert statement.endswith("Sequential SGD sends nothing, and is not ranked.")
    assert "Sequential SGD –" in read_table(tmp_path, capsys, "--table", "best", "--cost", "bytes")
    assert read_statements(tmp_path, cost="samples")[0].startswith("Sequential SGD leads.")


def test_one_worker_neither_leads_a_tuning_by_bytes_nor_keeps_it_open():
    searches = [search("sequential", *[0.0] * 6), search("agn", *[1e4] * 6), search("adag", *[3e4] * 6)]
    standings = rank_searches(searches, TIME._replace(axis="bytes"))
    assert [place.name for place in standings.places] == ["agn", "adag", "sequential"]
    assert standings.winner.name == "agn"


def test_a_budget_of_seconds_bounds_no_other_cost():
    searches = [search("agn", *[500.0] * 6), search("adag", *[900.0] * 6), search("dynsgd", np.inf)]
    first, second, missed = rank_searches(searches, TIME._replace(axis="updates")).places
    assert (first.estimate.cost, second.gap.verdict) == (pytest.approx(500), Verdict.BEHIND)
    assert np.isnan(missed.estimate.bound)


def test_of_evaluations_at_one_time_the_first_at_the_target_counts(tmp_path):
    rows = folders.evals(points=5, updates=4).assign(time_s=np.repeat([0, 1, 1, 1, 2], 2))
    run = results.load(folders.write(tmp_path / "run", eval_rows=rows.assign(loss=np.repeat([4, 3, 1, 1, 1], 2))))
    assert Goal(LOSS, "validation", 2.0, axis="updates").score(run).value == 2


@pytest.mark.slow
def test_updates_of_synchronous_and_asynchronous_methods_get_a_caveat(tmp_path):
    write_run(tmp_path, "agn", arrival_s=19)
    rounds = write_run(tmp_path, "averaging")
    folders.commits().assign(update=np.arange(200) // 4 + 1).to_parquet(rounds / "commits.parquet")
    caveats = read_caveats(tmp_path, cost="updates")
    assert caveats["conditions"].startswith("An update of AGN is one worker's commit")
    assert caveats["budget"].startswith("AGN: the budget ends soon")
    assert not {"conditions", "budget"} & read_caveats(tmp_path).keys()


@pytest.mark.parametrize(
    ("costs", "axis", "cells"),
    [
        ([15e6, 1.2e9, np.inf], "bytes", ["15 MB", "1,200 MB", "∞"]),
        ([2.5e6, 4e6], "tokens", ["2.50 million", "4.00 million"]),
        ([39, 1950], "updates", ["39", "1,950"]),
        ([3.5, 5], "updates", ["3.5", "5"]),
        ([3.27, 5], "updates", ["3.27", "5"]),
    ],
)
def test_costs_share_a_unit(costs, axis, cells):
    assert format_costs([Interval(cost, np.nan, np.nan) for cost in costs], axis) == cells


@pytest.mark.slow
def test_a_cost_that_runs_lack_is_refused_before_training(senders, tmp_path):
    with pytest.raises(ResultsError, match="cost=tokens: needs runs that train on text"):
        distopt.compare(senders, cost="tokens")
    with pytest.raises(ConfigError, match="cost=epochs: needs runs that train on data"):
        distopt.tune(*BOWL.split(), cost="epochs", output=tmp_path / "tuning")
    with pytest.raises(ConfigError, match="cost=bytes target=null"):
        read_settings(Overrides.parse(["cost=bytes", "target=null"]))
    with pytest.raises(ConfigError, match="changes no run"):
        distopt.sweep(*BOWL.split(), cost=["bytes", "time"], output=tmp_path / "tuning")
    assert not (tmp_path / "tuning").exists()


def test_each_cost_is_another_search_and_time_keeps_its_stored_ones():
    plain, *others = (read_settings(Overrides({"target": 0.9, "cost": axis}))[0] for axis in (None, *COSTS))
    assert plain.tuned_for() == "None 0.9"
    assert len({each.tuned_for() for each in others} | {plain.tuned_for()}) == len(COSTS)
    assert len({each.identity for each in others} | {plain.identity}) == len(COSTS)
    assert read_settings(Overrides({"cost": "bytes"}))[0].target == "95%"


@pytest.mark.slow
@pytest.mark.figures
def test_a_tuning_by_bytes_keeps_its_budget_and_shows_what_it_found(tmp_path, monkeypatch):
    monkeypatch.chdir(tmp_path)
    windows = "optimizer=averaging optimizer.window=1,4,16 local.learning_rate=0.1 local.clip_norm=null cluster=wan"
    overrides = f"{BOWL} {windows} trials=3 seeds=1 final_seeds=2 processes=1 cost=bytes".split()
    (row,) = distopt.tune(*overrides).table.to_dict("records")
    trials = distopt.compare("tuning", trials=True, target=0.05).groupby("optimizer.window")["bytes_to_hold"].min()
    assert (row["setting"], row["bytes_to_hold"]) == (f"optimizer.window={trials.idxmin()}", trials.min())
    for run in results.load_all(["tuning"])[0]:
        assert (run.config["steps"], run.config["stop"]["seconds"], run.config["stop"]["deadline"]) == (64, None, None)
    (stored,) = distopt.compare("tuning").to_dict("records")
    assert stored["bytes_to_hold"] == row["bytes_to_hold"] > 10 * stored["time_to_hold_s"] > 0
    assert f"window {trials.idxmin()}}}" in Path("tuning/answer.tex").read_text()
    _, _, final, _ = Path("tuning/answer.md").read_text().splitlines()[-1].strip("|").split("|")
    assert float(final.split()[0]) == pytest.approx(stored["final"], rel=0.05)
    (figure,) = distopt.plot("tuning", names="tuning").values()
    assert {axes.get_xlabel() for axes in figure.axes} == {"data sent, up and down", "bytes to train loss 0.05"}


def write_gossip(folder, topology, mean, own, **options):
    facts = folders.info(peering={"meetings": False, "lag": 0, "whole": None}, evaluated="workers' mean")
    run = write_run(folder, "dpsgd", final=mean, facts=facts, topology={"name": topology}, **options)
    evals = pd.read_parquet(run / "evals.parquet")
    evals.assign(mean_replica_accuracy=evals["accuracy"] * own / mean).to_parquet(run / "evals.parquet")


@pytest.mark.slow
@pytest.mark.parametrize("target", [None, 0.8, 0.88])
@pytest.mark.parametrize(("own", "has_caveat"), [(0.7, True), (0.89, False)])
def test_a_gossip_sweep_says_if_the_workers_own_models_rank_otherwise(tmp_path, capsys, own, has_caveat, target):
    write_gossip(tmp_path, "ring", 0.9, own)
    write_gossip(tmp_path, "complete", 0.85, 0.85)
    assert read_statements(tmp_path, target=target)[0].startswith("Ring leads.")
    caveat = (
        "complete graph is ahead of ring, ending at 0.85 against 0.7; rank by them with metric=mean_replica_accuracy"
    )
    found = read_caveats(tmp_path, target=target).get("replicas")
    assert found == (f"By the workers' own models, {caveat}" if has_caveat else None)
    assert "Evaluated: the average of the workers' models." in read_table(tmp_path, capsys, "--table", "best")
    by_replicas = read_table(tmp_path, capsys, "--table", "best", "--metric", "mean_replica_accuracy")
    assert ("Complete graph leads." in by_replicas) == has_caveat
    assert "Evaluated: each worker's own model" in by_replicas


def test_replicas_that_equal_their_average_get_no_caveat_although_the_faster_ends_lower(tmp_path):
    write_gossip(tmp_path, "ring", 0.85, 0.85, arrival_s=2)
    write_gossip(tmp_path, "complete", 0.9, 0.9)
    assert "replicas" not in read_caveats(tmp_path)


def test_a_run_that_stops_by_its_replicas_evaluates_them_every_time(monkeypatch):
    monkeypatch.setattr(evaluation_budget, "NEGLIGIBLE", 0)
    strides = []
    for metric in ("accuracy", "mean_replica_accuracy"):
        overrides = f"{DIGITS} optimizer=dpsgd stop.metric={metric} stop.target=0.9".split()
        strides.append(evaluation_budget.choose_replica_stride(building.build(validate(compose(overrides)))))
    assert strides[0] > strides[1] == 1


def test_trials_keep_the_replicas_that_they_are_scored_by():
    goal = TIME._replace(metric=TIME.metric.add_prefix("mean_replica_"))
    assert "evaluate.replicas" not in goal.stop_early(1.0).merge(goal.whole_budget)
    assert TIME.stop_early(1.0)["evaluate.replicas"] == TIME.whole_budget["evaluate.replicas"] == "false"


@pytest.mark.slow
@pytest.mark.parametrize(
    ("slow", "fast", "leader"),
    [
        ({"workers": 4}, {"workers": 8}, "AGN (8 workers)"),
        ({"clients": {"share": 0.1}}, {"clients": {"share": 0.3}}, "Client share 0.3"),
        ({"fragments": {"overlap": 0}}, {"fragments": {"overlap": 5}}, "Overlap of 5 steps"),
        ({"batch_size": 16}, {"batch_size": 64}, "AGN (batch size 64)"),
    ],
)
def test_whatever_a_sweep_varies_competes(tmp_path, slow, fast, leader):
    write_run(tmp_path, "agn", arrival_s=10, **slow)
    write_run(tmp_path, "agn", arrival_s=5, **fast)
    (statement,) = read_statements(tmp_path, target=0.9)
    assert statement.startswith(f"{leader} leads.")
    assert statement.endswith("takes 2.0 times as long.")
    save_answer(compare_runs(gather([tmp_path])), tmp_path)
    assert "=" not in (tmp_path / "answer.md").read_text()


@pytest.mark.slow
def test_groups_compete_only_with_the_same_data_and_target(tmp_path):
    write_run(tmp_path, "agn", final=0.8, batch_size=16)
    write_run(tmp_path, "agn", final=0.9, batch_size=64)
    assert (read_statements(tmp_path), "own target" in read_caveats(tmp_path)["conditions"]) == ([], True)
    write_run(tmp_path, "agn", arrival_s=1, dataset={"name": "mnist"})
    (statement,) = read_statements(tmp_path, target=0.7)
    assert "batch size 64) leads" in statement
    assert "mnist" not in statement
    write_run(tmp_path, "agn", arrival_s=1, batch_size=8, facts=folders.info(clock="wall"))
    assert "batch size 8" not in "".join(read_statements(tmp_path, target=0.7))


@pytest.mark.slow
def test_no_packaged_experiment_or_declared_setting_is_shown_as_key_and_value():
    for experiment in descriptions("experiment"):
        config = validate(compose([f"experiment={experiment}"]))
        settings = dict(flatten(config))
        decisive = {key: value for key, value in settings.items() if affects(key, Affects.ROW)}
        phrases = describe_experiment([Setup(decisive, config["request"])])
        assert not re.search(r"\w=|\w\.[a-z_]+ \d", ", ".join(phrases)), experiment
    for key in SETTINGS.keys() - {"dataset", "model", "cluster", "dataset.file"}:
        assert not re.search(r"\w=|[._]", Names().name_heading(Label("", {key: "2"}))), key


@pytest.mark.slow
def test_an_open_verdict_names_the_seeds_that_decide_it():
    differences = np.array([0.3, 0.25, 0.4, -0.1, 0.35, 0.2])
    gap = judge_differences(differences, 0.0, 0.2)
    assert (gap.verdict, gap.deciding_pairs) == (Verdict.OPEN, 12)
    assert judge_differences(np.tile(differences, 2), 0.0, 0.2).verdict is Verdict.BEHIND
    assert judge_differences(differences, 0.27, 0.01).deciding_pairs == 0
