"""The baselines that distopt ships are small, fresh, and were not held back by their budget."""

import json
import re
from itertools import product

import numpy as np
import pytest

import distopt
from distopt import datasets
from distopt.advice.benchmark import conditions, cost, protocol, schedule
from distopt.advice.benchmark.definition import read_benchmark
from distopt.advice.benchmark.request import read_request
from distopt.advice.benchmark.stored import read_search
from distopt.advice.report.benchmark import list_tables, read_rows
from distopt.advice.report.benchmark_figure import draw_speedups
from distopt.advice.result import RETIMED
from distopt.analysis.goal import HOLD
from distopt.schema.overrides import Overrides
from distopt.schema.run import RELEASE
from scripts.benchmark import page, placebos
from scripts.benchmark.__main__ import RESULTS
from scripts.benchmark.challenge import count_trials, locate_outcome, select_defenders
from scripts.benchmark.finalists import CONDITIONS, choose_finalists
from scripts.tools import manual, mnist

BENCHMARK = read_benchmark()
FOLDER = RESULTS / "published" / "benchmark"
TUTORIAL = manual.DOCS / "tutorials" / "new-optimizer.md"


def locate_data(workload):
    """Return the overrides that find a workload's data; skip the test if they would have to be downloaded."""
    name = BENCHMARK.workloads[workload]["dataset"]
    if name == "mnist" and mnist.FOLDER.exists():
        return Overrides({"dataset.root": str(mnist.FOLDER)})
    if not datasets.found()[name]:
        pytest.skip(f"{name} is not on this machine")
    return Overrides()


def test_they_take_less_than_a_megabyte():
    assert 0 < sum(path.stat().st_size for path in BENCHMARK.folder.rglob("*.json")) < 10**6


@pytest.mark.slow
def test_every_search_is_stored_and_every_row_has_an_interval():
    request = read_request([])
    assert schedule.list_missing(request) == []
    rows = page.tabulate_baselines(request._replace(clusters=[*BENCHMARK.clusters])).query("optimizer != 'one worker'")
    assert (rows["speedup_low"] < rows["speedup_high"]).all()


@pytest.mark.slow
def test_an_incomplete_installation_warns(command, tmp_path, monkeypatch):
    def read_all_but_one(benchmark, workload, method, search):
        return None if (method["optimizer"], search) == ("sgp", 1) else read_search(benchmark, workload, method, search)

    monkeypatch.setattr(schedule, "read_search", read_all_but_one)
    _, printed, errors = command("benchmark", "workload=text", f"output={tmp_path}", "--format", "json")
    assert "text: 1 of the baselines' 22 searches are not stored" in errors
    assert {row["optimizer"] for row in json.loads(printed) if row["searches"] < 2} == {"sgp"}


@pytest.mark.slow
def test_they_are_printed_without_data(command, tmp_path, monkeypatch):
    monkeypatch.setattr("distopt.datasets.builtin.sources.obtain", lambda *_: pytest.fail("data were loaded"))
    code, printed, _ = command("benchmark", f"output={tmp_path}", "--format", "json")
    rows = json.loads(printed)
    assert code == 0
    assert {(row["workload"], row["cluster"]) for row in rows} == {
        (workload, cluster) for workload in ("mnist", "text") for cluster in ("homogeneous", "stragglers")
    }
    assert all(row["speedup"] > 0 for row in rows)
    fastest = [row for row in rows if (row["cluster"], row["ratio"]) == ("homogeneous", 0.1)]
    assert all(row["rounds"] >= 10 for row in fastest if row["rounds"])
    assert all(row["speedup"] >= 4 for row in fastest if row["optimizer"] == "synchronous")


@pytest.mark.slow
def test_an_easier_target_has_the_speedup_that_its_row_announces(command, tmp_path):
    arguments = "benchmark", "workload=text", "cluster=homogeneous", f"output={tmp_path}", "--format", "json"
    easier = json.loads(command(*arguments)[1])[-1]["targets"][0]
    again = json.loads(command(*arguments[:2], f"target={easier['target']}", *arguments[2:])[1])[-1]
    assert (again["target"], again["speedup"]) == (easier["target"], easier["speedup"])


@pytest.mark.slow
@pytest.mark.parametrize(("searches", "is_shaded"), [(1, False), (2, True)])
def test_the_caption_explains_only_intervals_that_are_drawn(searches, is_shaded):
    rows = page.tabulate_baselines(read_request(["workload=text", "cluster=homogeneous", f"searches={searches}"]))
    figure = draw_speedups([("text", rows)], 1, "version 2")
    texts = figure.findobj(lambda artist: hasattr(artist, "get_text"))
    (caption,) = {text.get_text() for text in texts if "version 2" in text.get_text()}
    assert ("shaded" in caption) == is_shaded


@pytest.mark.slow
def test_the_page_follows_from_the_stored_searches_and_controls():
    assert manual.read(FOLDER / "benchmark.md") == page.compose_page(read_request([]), FOLDER), "run `make benchmark`"


@pytest.mark.slow
def test_the_readmes_figure_has_every_method_that_it_names():
    texts = page.draw_overview(read_request(["workload=text"])).findobj(lambda artist: hasattr(artist, "get_text"))
    assert {" ".join(text.get_text().split()) for text in texts} >= {
        "Synchronous SGD",
        "Synchronous SGD, int8",
        "DiLoCo, int8",
    }


@pytest.mark.slow
@pytest.mark.parametrize("workload", BENCHMARK.workloads)
def test_the_finalists_are_of_these_baselines_and_take_their_retimed_times(workload):
    finalists = json.loads(manual.read(page.locate_finalists(FOLDER, workload)))
    rows = page.tabulate_baselines(read_request([f"workload={workload}"]))
    steps = rows[rows["basis"] == RETIMED].set_index(["optimizer", "cluster", "ratio"])["steps"]
    lines = [steps[row["optimizer"], row["cluster"], row["ratio"]] for row in finalists]
    assert [row["retimed"] for row in finalists] == pytest.approx(lines), "delete the finalists, and make benchmark"
    assert np.median([abs(row["trained"] / row["retimed"] - 1) for row in finalists]) <= 0.15


def test_the_controls_pass():
    rows = json.loads(manual.read(page.locate_controls(FOLDER)))
    assert [(row["control"], row["passed"]) for row in rows] == [(control.name, True) for control in placebos.CONTROLS]


@pytest.mark.slow
def test_long_labels_split_no_table(command, tmp_path):
    printed = command("benchmark", "workload=text", "cluster=homogeneous", f"output={tmp_path}")[1]
    (header,) = [line.split() for line in printed.splitlines() if line.startswith("optimizer")]
    assert header == ["optimizer", "0.1", "1", "3", "10", "30", "100"]


@pytest.mark.slow
def test_the_answer_names_its_version_and_no_row_has_a_key(command, tmp_path):
    printed = command("benchmark", "workload=text", "cluster=homogeneous", f"output={tmp_path}")[1]
    version = f"benchmark small, version {BENCHMARK.version}"
    assert version in " ".join(printed.split())
    assert version in manual.read(tmp_path / "report.html")
    (section,) = list_tables(read_rows(tmp_path / "benchmark.json"))
    assert {"DiLoCo, int8", "FedBuff, unbuffered"} < {*section.table["optimizer"]}
    assert "=" not in "".join([*section.table["optimizer"], *section.statements])


@pytest.mark.slow
def test_a_narrow_terminal_gets_whole_rows_without_intervals():
    (section,) = list_tables(page.tabulate_baselines(read_request(["workload=text", "cluster=homogeneous"])))
    assert section.fit(130) is section
    assert section.fit(100).table["30"].tolist() == [re.sub(r" \[.*\]", "", cell) for cell in section.table["30"]]


@pytest.mark.slow
def test_a_trained_row_is_no_finalist():
    baselines = schedule.read_baselines(read_request(["workload=text"]))
    finalists = choose_finalists(baselines, BENCHMARK.ratios, CONDITIONS[0])
    with_int8 = "synchronous compression=both compression@compression.commits=int8"
    assert [*finalists] == ["synchronous", with_int8, "agn"], "ADAG is faster there, but was trained"


@pytest.mark.slow
def test_the_cost_of_a_workload_follows_from_its_own_baselines(tmp_path, monkeypatch):
    monkeypatch.setattr(cost, "timed_step", lambda experiment: 1e-3)
    request = read_request(
        ["optimizer=slowmo", "workload=mnist", f"output={tmp_path}", *locate_data("mnist").to_args()]
    )
    baselines = schedule.read_baselines(request)
    jobs, of_both_workloads = schedule.plan_jobs(request, baselines), schedule.read_baselines(read_request([]))
    assert cost.describe_cost(request, [job.entry for job in jobs], of_both_workloads) == cost.describe_cost(
        request, [job.entry for job in jobs], baselines
    )


@pytest.mark.slow
def test_the_tutorials_method_is_admitted_to_a_first_look(command, tmp_path, monkeypatch):
    monkeypatch.chdir(tmp_path)
    manual.write_sources(TUTORIAL)
    (arguments,) = [words for words in manual.commands(manual.DOCS / "reference/benchmark.md") if "searches=1" in words]
    code, printed, errors = command(*arguments, *locate_data("mnist").to_args(), "--cost")
    assert (code, printed[:15]) == (0, "cost: 1 search,"), errors


@pytest.mark.slow
def test_no_window_that_the_budget_ended_could_have_been_the_fastest():
    for searched in schedule.read_baselines(read_request([])):
        budget = int(BENCHMARK.workloads[searched.workload]["steps"])
        problem = searched.problem
        crossings = [
            curve.find_crossing(problem.target, problem.better) for each in searched.results for curve in each.curves
        ]
        assert np.isfinite(crossings).any(), searched[:3]
        for attempt in searched.attempts:
            assert attempt.trials <= BENCHMARK.trials
            if attempt.ending == "missed":
                slowest = min(
                    np.median([curve.find_crossing(problem.target, problem.better) for curve in result.curves])
                    * result.paces["homogeneous"][-1]
                    for result in searched.results
                    if result.basis == RETIMED
                )
                assert slowest < budget / HOLD * (1 + BENCHMARK.ratios[-1] / 2 / attempt.window), (
                    searched[:3],
                    attempt,
                )


@pytest.mark.slow
@pytest.mark.parametrize("workload", BENCHMARK.workloads)
def test_the_start_of_a_stored_curve_and_its_pace_come_out_again(workload, tmp_path):
    method = Overrides({"optimizer": "averaging"})
    searched = read_search(BENCHMARK, workload, method, 0)
    entry = protocol.enter_method(BENCHMARK, workload, method, locate_data(workload).merge({"output": str(tmp_path)}))
    assert entry.problem == searched.problem
    result = searched.results[len(searched.results) // 2]
    curve, setting = result.curves[0], Overrides.parse(result.setting)
    run = distopt.run(entry.contender.config(setting, {"seed": curve.seed, "stop.updates": curve.x[2]}))
    final = run.evals.query("split == 'validation'")[searched.problem.metric].iloc[-1]
    assert final == pytest.approx(curve.y[2], rel=2e-3), (
        "the baselines are stale: raise the version, and make benchmark"
    )
    paces = conditions.compute_paces(BENCHMARK._replace(ratios=BENCHMARK.ratios[-1:]), entry.plan, setting)
    assert [pace.steps for pace in paces.values()] == pytest.approx([row[-1] for row in result.paces.values()])


def test_their_release_refuses_no_search():
    assert {searched.release for searched in schedule.read_baselines(read_request([]))} != {RELEASE}
    request = read_request([])
    schedule._require_this_release(request, schedule.read_baselines(request))


@pytest.mark.parametrize("method", BENCHMARK.optimizers, ids=str)
def test_every_baseline_has_searched_the_momentum_of_its_inner_optimizer(method):
    for workload, search in product(BENCHMARK.workloads, range(BENCHMARK.searches)):
        attempts = read_search(BENCHMARK, workload, method, search).drop_challengers().attempts
        assert all("local.b1" in attempt.setting for attempt in attempts), (workload, search)


@pytest.mark.slow
@pytest.mark.parametrize("workload", BENCHMARK.workloads)
def test_the_leaders_were_challenged_as_long_as_they_searched_and_hold_the_challengers_that_won(workload):
    baselines = schedule.read_baselines(read_request([f"workload={workload}"]))
    outcomes = {row["optimizer"]: row for row in json.loads(manual.read(locate_outcome(FOLDER, workload)))}
    defenders = select_defenders(BENCHMARK, [searched.drop_challengers() for searched in baselines])
    assert {searches[0].optimizer for searches in defenders} == outcomes.keys()
    for searches in defenders:
        assert outcomes[searches[0].optimizer]["trials"] >= count_trials(searches)
    for searched in baselines:
        challengers = outcomes.get(searched.optimizer, {}).get("challengers", [])
        winners = [challenger["setting"] for challenger in challengers if challenger["gain"] >= 1.25]
        assert [attempt.setting for attempt in searched.attempts if not attempt.trials] == winners, searched[:3]
