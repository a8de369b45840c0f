"""DiLoCo's experiment below the critical batch size: its search, and that its page follows from its runs."""

import json
import math

import numpy as np
import pytest

import distopt
from distopt.schema.overrides import Overrides
from scripts.reproduce.long_training import challenge, page, protocol
from scripts.reproduce.long_training.__main__ import measure_run
from scripts.reproduce.long_training.protocol import RATE, WINDOW
from scripts.reproduce.published import ROOT
from scripts.tools.store import Store

RESULTS = ROOT / "results" / "published" / "reproductions" / protocol.NAME


def read_summaries():
    lines = [line for path in RESULTS.glob("*.jsonl") for line in path.read_text("utf-8").splitlines()]
    return {summary["command"]: summary for summary in map(json.loads, lines)}


def test_the_search_climbs_to_the_minimum_of_a_bowl():
    best = {protocol.RATE: 0.002, protocol.WINDOW: 256}

    def measure(planned):
        return {"time_s": 1 + sum(math.log(planned.labels["setting"][key] / best[key]) ** 2 for key in best)}

    assert protocol.search_setting(protocol.LOCAL_SGD, 2.1, protocol.LOCAL_SGD.start, measure) == best


def test_the_search_stays_where_a_neighbour_ends_at_the_same_evaluation():
    def measure(planned):
        return {"time_s": 934.504 if planned.labels["setting"] == protocol.ONE_WORKER.start else 934.458}

    assert (
        protocol.search_setting(protocol.ONE_WORKER, 2.1, protocol.ONE_WORKER.start, measure)
        == protocol.ONE_WORKER.start
    )


def test_the_search_follows_a_diagonal_valley():
    def measure(planned):
        rate, window = (protocol.GRIDS[key].index(planned.labels["setting"][key]) for key in (RATE, WINDOW))
        return {"time_s": 10 - window if rate - window == 3 and window < 5 else None}

    best = protocol.search_setting(protocol.LOCAL_SGD, 2.1, protocol.LOCAL_SGD.start, measure)
    assert best == {RATE: 0.064, WINDOW: 256}


@pytest.mark.parametrize("method", protocol.METHODS, ids=lambda method: method.label)
@pytest.mark.parametrize("window", protocol.GRIDS[WINDOW])
def test_every_compared_method_can_find_every_window(method, window):
    def measure(planned):
        setting = planned.labels["setting"]
        return {"time_s": 1 + math.log(setting[WINDOW] / window) ** 2 + math.log(setting[RATE] / 0.002) ** 2}

    best = protocol.search_setting(method, 2.1, method.start, measure)
    assert (best[WINDOW], best[RATE]) == (window, 0.002)


@pytest.mark.slow
def test_one_worker_with_a_window_takes_the_steps_of_gradient_accumulation(tmp_path):
    common = ["launcher=sim", "model=logistic", "epochs=null", "evaluate.points=1", f"output={tmp_path}"]
    method = protocol.ONE_WORKER
    overrides = [*method.overrides, *method.format_setting({RATE: 0.01, WINDOW: 4})]
    ours = distopt.run([*common, *overrides, "steps=8"])
    accumulation = f"optimizer=synchronous workers=1 {WINDOW}=4 {RATE}=0.01 batch_size={protocol.BATCH_SIZE} steps=32"
    expected = distopt.run([*common, *accumulation.split(), f"cluster.step.seconds={protocol.STEP_S}"])
    for name, array in expected.params.items():
        np.testing.assert_allclose(ours.params[name], array, atol=1e-5)
    assert ours.summary["time_s"] == pytest.approx(expected.summary["time_s"], rel=0.1)


def test_the_readme_has_the_speed_ups_of_the_page():
    table = page.tabulate_speedups(page.read_runs(RESULTS))
    readme = " ".join((ROOT / "README.md").read_text("utf-8").split())
    for method in (protocol.SYNCHRONOUS, protocol.DILOCO):
        assert f"{table[method.label].iloc[0]} to {table[method.label].iloc[-1]} times" in readme


def test_the_stored_runs_are_those_of_the_protocol_and_give_the_page():
    summaries = read_summaries()

    def look_up(planned):
        summary = summaries.pop(" ".join(planned.overrides))
        assert summary["study"] == planned.study
        return summary

    protocol.run_protocol(look_up)
    challenge.run_challenges(page.read_summaries(RESULTS), look_up)
    assert not summaries
    assert (RESULTS / "README.md").read_text("utf-8") == page.render_page(RESULTS)


@pytest.mark.parametrize(("challenger_s", "study"), [(80, "challenger"), (81, "final"), (None, "final")])
def test_only_a_challenger_that_is_a_quarter_faster_is_published(challenger_s, study):
    times = {"final": [90, 100, None], "challenger": [10, challenger_s, None], "challenge": [1]}
    runs = [
        {"study": name, "method": "DiLoCo", "target": 2.1, "time_s": time_s} for name in times for time_s in times[name]
    ]
    assert {run["study"] for run in challenge.select_published(runs, protocol.DILOCO, 2.1)} == {study}


def test_every_leader_and_runner_up_was_challenged_with_as_many_trials_as_it_had():
    table = page.tabulate_challenge(page.read_summaries(RESULTS))
    assert (table["challenger's trials"].astype(int) >= table["its trials"].astype(int)).all()
    runs = page.read_runs(RESULTS).query("method != @protocol.EVERY_STEP.label")
    for target, own in runs.groupby("target"):
        placed = own.groupby("method")["time_s"].median().nsmallest(2).index
        assert {*table.loc[table["loss"] == f"{target:g}", "method"]} == {"one worker", *placed}


def test_no_search_was_cut_short_by_its_grid_or_by_its_first_evaluation():
    chosen = {pair for run in read_summaries().values() if run["study"] == "final" for pair in run["setting"].items()}
    at_edge = {(key, value) for key, value in chosen if value not in protocol.GRIDS[key][1:-1]}
    assert at_edge <= {(WINDOW, 1)}, "only that has no value beyond it"
    for summary in read_summaries().values():
        first_evaluation_s = float(Overrides.parse(summary["command"].split())["evaluate.start"])
        assert summary["time_s"] is None or summary["time_s"] > 1.1 * first_evaluation_s


@pytest.mark.slow
def test_a_stored_run_repeats_on_a_network_where_an_exchange_takes_30_steps(tmp_path, monkeypatch):
    monkeypatch.chdir(ROOT)
    planned = protocol.plan_run(protocol.DILOCO, 2.1, protocol.DILOCO.start, protocol.SEARCH_SEED)
    summary = measure_run(Store([], tmp_path), planned)
    assert summary["rounds"] == pytest.approx(Store([], RESULTS).include(planned)["rounds"], abs=1)
    assert summary["time_s"] / summary["rounds"] / protocol.STEP_S == pytest.approx(16 + 30 * 15 / 16, rel=0.03)
