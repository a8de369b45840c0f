"""A small benchmark of a user's own, from its file to the table, the figure and the controls."""

import json
import re
import shutil
from pathlib import Path

import pytest
from rich.console import Console

import distopt
from distopt.advice.benchmark import conditions, cost, protocol, schedule
from distopt.advice.benchmark.definition import read_benchmark
from distopt.advice.benchmark.request import read_request
from distopt.advice.benchmark.stored import read_search, write_search
from distopt.advice.search.ladder import Rung
from distopt.analysis.goal import Score
from distopt.runner.progress import ProgressLine
from distopt.runner.sweep import duration
from distopt.schema.overrides import Overrides
from distopt.search.tuning.search import Interrupted
from scripts.benchmark import __main__ as script
from scripts.benchmark import challenge, finalists, page, placebos
from tests.advice.benchmark.conftest import BOWL

pytestmark = pytest.mark.slow


@pytest.fixture(scope="module", autouse=True)
def few_commits():
    with pytest.MonkeyPatch.context() as patch:
        patch.setattr("distopt.advice.search.timing.PACE_COMMITS", 80)
        yield


@pytest.fixture(scope="module")
def searched(tmp_path_factory, command):
    """A folder with the benchmark, its baselines and their runs."""
    folder = tmp_path_factory.mktemp("benchmark")
    (folder / "bowl.yaml").write_text(BOWL)
    code, _, errors = command("benchmark", folder / "bowl.yaml", f"output={folder}/benchmark-runs", "processes=1")
    assert code == 0, errors
    return folder


@pytest.fixture
def copy(searched, tmp_path):
    """The benchmark's file beside its baselines, in another folder and without any run."""
    shutil.copytree(searched / "bowl", tmp_path / "bowl")
    return shutil.copy(searched / "bowl.yaml", tmp_path)


def read_rows(command, *arguments):
    code, printed, errors = command("benchmark", *arguments, "processes=1", "--format", "json")
    assert code == 0, errors
    return {(row["optimizer"], row["cluster"], row["ratio"]): row for row in json.loads(printed)}


@pytest.mark.figures
def test_stored_baselines_answer_without_training(command, copy, tmp_path):
    output = tmp_path / "out"
    rows = read_rows(command, copy, f"output={output}")
    assert {path.stem for path in output.iterdir()} == {"benchmark", "report", ".distopt"}
    assert (output / "benchmark.png").read_bytes().startswith(b"\x89PNG")
    assert {key[:2] for key in rows} == {(name, "homogeneous") for name in ("one worker", "averaging", "diloco")}
    row = rows["averaging", "homogeneous", 30]
    printed = command("benchmark", copy, f"output={output}", "--format", "markdown")[1]
    assert f"{row['speedup']:.2f} |" in next(line for line in printed.splitlines() if line.startswith("| Local SGD"))
    assert "is harder than the benchmark's 0.5" in command("benchmark", copy, "target=0.1")[2]


def test_a_row_is_what_its_setting_takes_on_that_network(command, copy, tmp_path):
    row = read_rows(command, copy, f"output={tmp_path}/out")["diloco", "homogeneous", 30]
    links = [f"cluster.network.{way}.bytes_per_s={2 * 8 / (30 * 0.01)}" for way in ("up", "down")]  # two parameters
    problem = "launcher=sim model=booth dataset=none local=sgd workers=4 steps=400 optimizer=diloco evaluate.every=1"
    where = "cluster.step.law=deterministic cluster.network.collective=ring stop.loss=0.5"
    run = distopt.run(problem, row["setting"], where, links, output=str(tmp_path))
    assert run.summary["time_s"] / 0.01 == pytest.approx(row["steps"], rel=0.01)


def test_a_search_has_the_budget_the_own_settings_and_the_special_case(searched):
    benchmark = read_benchmark(searched / "bowl.yaml")
    simple, general = (
        read_search(benchmark, "bowl", Overrides({"optimizer": name}), 0) for name in ("averaging", "diloco")
    )
    trials = {attempt.window: attempt.trials - 1 for attempt in general.attempts}  # beside the special case
    assert benchmark.trials < trials[8] <= 4 * benchmark.trials, "the first window also finds the step size"
    assert trials[1] == benchmark.trials
    assert all("optimizer.momentum=" in attempt.setting for attempt in general.attempts)
    for plain, outer in zip(simple.results, general.results, strict=False):
        assert outer.curves[0].find_crossing(0.5, "lower") <= plain.curves[0].find_crossing(0.5, "lower")
        assert [curve.seed for curve in outer.curves] == [1, 2], "the seed that chose the setting is left out"


def test_a_method_that_cannot_be_retimed_is_trained_and_resumes(command, copy, tmp_path, monkeypatch):
    monkeypatch.setattr("distopt.advice.benchmark.protocol.PATIENCE", 20)  # it oscillates before it holds the target
    method = "optimizer=fedbuff", "optimizer.buffer=2", "optimizer.window=8", "optimizer.learning_rate=0.5"
    arguments = copy, *method, "optimizer.exponent=0", f"output={tmp_path}/out"
    rows = [row for row in read_rows(command, *arguments).values() if not row["baseline"]]
    assert [(row["basis"], row["ratio"]) for row in rows] == [("trained", 0.1), ("trained", 30)]
    problem = "launcher=sim model=booth dataset=none local=sgd workers=4 steps=400 evaluate.start=0.01"
    run = distopt.run(problem, method, "optimizer.exponent=0", rows[1]["setting"], output=str(tmp_path), seed=1)
    last_miss_s = run.evals.query("loss > 0.5")["time_s"].max()
    assert run.evals.query(f"time_s > {last_miss_s}")["time_s"].min() / 0.01 == pytest.approx(rows[1]["steps"], rel=0.1)
    folders = sorted((tmp_path / "out" / "bowl").iterdir())
    assert [row for row in read_rows(command, *arguments).values() if not row["baseline"]] == rows
    assert sorted((tmp_path / "out" / "bowl").iterdir()) == folders


@pytest.mark.parametrize("optimizer", ["averaging", "fedbuff"], ids=["re-timed", "trained"])
def test_a_method_that_misses_fails_the_command(command, copy, tmp_path, optimizer):
    method = f"optimizer={optimizer}", "optimizer.window=8", "local.learning_rate=1e-6"
    code, printed, errors = command("benchmark", copy, *method, f"output={tmp_path}/out", "processes=1")
    assert code == 1
    assert "cost: 1 search" in errors
    assert ["–", "–"] in [line.split()[-2:] for line in printed.splitlines() if "1e-6" in line]
    assert "trial" not in errors
    assert "window 8: misses the target" in (tmp_path / "out" / "trials.log").read_text()


def test_the_cost_ranges_from_the_cheapest_baseline_to_the_dearest(copy, monkeypatch):
    monkeypatch.setattr(cost, "timed_step", lambda experiment: 1.0)
    monkeypatch.setattr(cost, "OVERHEAD_S", 0)
    request = read_request([str(copy), "optimizer=agn,adag"])
    jobs = schedule.plan_jobs(request, baselines := schedule.read_baselines(request))
    steps = {"one worker": 1, "averaging": 10, "diloco": 25}
    batch_size = jobs[0].entry.plan.experiment.budget.batch_size
    baselines = [searched._replace(samples=steps[searched.optimizer] * batch_size) for searched in baselines]
    assert f"; {duration(20)} to {duration(50)} in one process" in cost.describe_cost(
        request, [job.entry for job in jobs], baselines
    )


def test_the_cost_without_a_speedup_has_every_worker_take_the_steps_of_one(copy, monkeypatch):
    monkeypatch.setattr(cost, "timed_step", lambda experiment: 1.0)
    monkeypatch.setattr(cost, "OVERHEAD_S", 0.5)
    request = read_request([str(copy), "optimizer=agn", "optimizer.window=8"])
    jobs = schedule.plan_jobs(request, baselines := schedule.read_baselines(request))
    one_worker, *others = baselines
    runs_of_one_worker = one_worker.attempts[0].trials + 2
    one_worker = one_worker._replace(samples=3 * runs_of_one_worker * jobs[0].entry.plan.experiment.budget.batch_size)
    estimate = cost.describe_cost(request, [job.entry for job in jobs], [one_worker, *others])
    assert "about 8 runs" in estimate  # four trials, two added seeds and two fresh ones
    assert f"about {duration(8 * (4 * 3 + 0.5))} for one that is no faster" in estimate  # four workers, three steps
    assert "in one process" not in cost.describe_cost(request, [job.entry for job in jobs], [])


def test_compare_says_where_the_result_of_its_runs_is(command, searched):
    code, printed, errors = command("compare", searched / "benchmark-runs" / "bowl")
    assert code == 0
    assert "repeat the tune, advise or benchmark command" in " ".join((printed + errors).split())


def test_stale_and_damaged_baselines_are_refused(command, copy, tmp_path):
    (tmp_path / "bowl.yaml").write_text(BOWL.replace("workers=4", "workers=8"))
    assert "set version: 2 to search the baselines again" in command("benchmark", copy)[2]
    (tmp_path / "bowl.yaml").write_text(BOWL)
    path = tmp_path / "bowl" / "version-1" / "bowl" / "averaging-1.json"
    stored = json.loads(path.read_text())
    path.write_text(json.dumps(stored | {"problem": stored["problem"] | {"data": "0123"}}))
    assert "those of the baselines 0123" in command("benchmark", copy, "optimizer=agn", "--cost")[2]
    path.write_text(json.dumps(stored | {"format": 99}))
    assert "upgrade distopt" in command("benchmark", copy)[2]
    path.write_text(json.dumps(stored)[:100])
    assert "averaging-1.json: cannot be read" in command("benchmark", copy)[2]


def test_own_baselines_of_the_first_format_give_the_same_rows_and_meet_no_new_search(command, copy, tmp_path):
    _, rows, errors = command("benchmark", copy, "--format", "json")
    assert "warning" not in errors
    for path in (tmp_path / "bowl" / "version-1" / "bowl").glob("*.json"):
        stored = json.loads(path.read_text())
        del stored["release"], stored["inputs"], stored["has_small_commits"], stored["label"]
        del stored["protocol"]["server_momentum"], stored["protocol"]["worker_momentum"]
        path.write_text(json.dumps(stored | {"format": 1}))
    _, upgraded, errors = command("benchmark", copy, "--format", "json")
    assert upgraded == rows
    assert "warning" not in errors
    status, _, errors = command("benchmark", copy, "optimizer=agn")
    assert status != 0
    assert "its baselines are of release 0.5, whose defaults" in errors


def test_baselines_are_stale_once_the_trace_of_a_cluster_is_edited(command, tmp_path):
    (trace := tmp_path / "absences.csv").write_text("worker,start_s,end_s\n1,0.1,0.2\n")
    clusters = f"clusters:\n  spot: cluster.failures.trace={trace}\n"
    (path := tmp_path / "bowl.yaml").write_text(BOWL.partition("clusters:")[0].replace(", diloco]", "]") + clusters)
    path.write_text(path.read_text().replace("[1, 8]", "[8]").replace("[0.1, 30]", "[1]"))
    code, _, errors = command("benchmark", path, f"output={tmp_path}/runs", "processes=1")
    assert code == 0, errors
    trace.write_text("worker,start_s,end_s\n1,0.1,0.9\n")
    errors = command("benchmark", path, "optimizer=diloco", "--cost")[2]
    assert "absences.csv has changed since the baselines were stored" in errors
    code, printed, errors = command("benchmark", path)
    assert (code, printed, "absences.csv has changed" in errors) == (1, "", True)


def test_a_renamed_baseline_is_not_called_faster(command, bowl, tmp_path):
    bowl.write_text(BOWL.replace("final_seeds=2", "final_seeds=6").replace(", diloco]", "]"))
    code, printed, _ = command("benchmark", bowl, f"optimizer={placebos.COPY}", f"output={tmp_path}/out", "processes=1")
    assert code == 0
    assert len(re.findall(r"links \(ratio \S+\): (undecided|slower); gain \S+ \[", printed)) == 2


def test_a_search_records_its_given_windows_and_its_own_compression(bowl, tmp_path):
    bowl.write_text(bowl.read_text().replace("steps=400", "steps=16").replace("trials: 4", "trials: 1"))
    benchmark, output = read_benchmark(bowl), Overrides({"output": str(tmp_path)})

    def search(method):
        entry = protocol.enter_method(benchmark, "bowl", Overrides.parse(method), output)
        searched = protocol.search_method(entry, 0, [], [], Console(quiet=True))
        return searched.given_windows, searched.compresses

    assert search("optimizer=averaging optimizer.window=8") == ([8], False)
    assert search("optimizer=choco") == ([], True)


def test_another_inner_optimizer_gets_no_verdict(command, copy, tmp_path):
    method = "optimizer=averaging", "optimizer.window=8", "local=momentum", "local.momentum=0.01"
    rows = read_rows(command, copy, *method, f"output={tmp_path}/out").values()
    assert {(row["gain"] > 0, row["verdict"]) for row in rows if not row["baseline"]} == {(True, None)}


def test_finalists_and_controls_agree_with_the_table(searched, monkeypatch):
    monkeypatch.setattr(challenge, "count_trials", lambda searches: 1)
    monkeypatch.setattr(challenge, "REPLACES", float("inf"))  # other tests share these baselines
    monkeypatch.setattr(finalists, "CONDITIONS", finalists.CONDITIONS[1:])
    monkeypatch.setattr(placebos, "CONTROLS", [each for each in placebos.CONTROLS if each.name == "a renamed copy"])
    script.main(["--file", str(searched / "bowl.yaml"), "--results", str(searched), "--processes", "1"])
    folder = searched / "published" / "benchmark"
    rows = json.loads((folder / "finalists-bowl.json").read_text())
    assert [row["trained"] / row["retimed"] for row in rows] == pytest.approx([1, 1], rel=0.01)
    (control,) = json.loads((folder / "controls.json").read_text())
    assert control["score"] == pytest.approx(1, rel=0.05)
    assert re.search(r"by a median of 0%.*\| a renamed copy .* yes", (folder / "benchmark.md").read_text(), re.DOTALL)


def slow_down(result, factor):
    return result._replace(curves=[curve._replace(x=[factor * x for x in curve.x]) for curve in result.curves])


def test_a_challenger_replaces_a_slow_baseline_once(command, copy, tmp_path, monkeypatch):
    file, output = Path(copy), f"output={tmp_path}/runs"
    file.write_text(BOWL.replace("[averaging, diloco]", "[averaging]"))
    request = read_request([str(file), output, "processes=1"])
    for searched in schedule.read_baselines(request):
        write_search(request.benchmark, searched._replace(results=[slow_down(each, 20) for each in searched.results]))
    before = read_rows(command, file, output, "cluster=homogeneous,stragglers")
    unchallenged = schedule.read_baselines(request)
    monkeypatch.setattr(challenge, "count_trials", lambda searches: 3)
    monkeypatch.setattr(cost, "timed_step", lambda experiment: 1e-3)
    challenge.challenge_workload(request, "bowl", tmp_path)

    outcome = {row["optimizer"]: row for row in json.loads(challenge.locate_outcome(tmp_path, "bowl").read_text())}
    after = read_rows(command, file, output, "cluster=homogeneous,stragglers")
    for label, row in outcome.items():
        gains = [before[key]["steps"] / after[key]["steps"] for key in before if key[0] == label]
        assert max(gains) == pytest.approx(max(each["gain"] for each in row["challengers"]), rel=0.01)
        assert max(gains) >= 1.25
    assert [*outcome] == ["one worker", "averaging"]
    for name, label, rival in ("sequential", "one worker", "averaging"), ("averaging", "averaging", "one worker"):
        borrowed = json.loads((tmp_path / "challenge" / "bowl" / f"{name}-borrowed.json").read_text())
        won = [each["setting"] for each in outcome[rival]["challengers"] if each["gain"] >= 1.25]
        rates = [Overrides.parse(each)["local.learning_rate"] for each in (won[0], borrowed[0]["setting"])]
        assert rates[0] == rates[1], "each tries what won for the other"
        assert outcome[label]["trials"] == 3 + len(borrowed)

    row = after["averaging", "homogeneous", 30.0]
    entry = protocol.enter_method(request.benchmark, "bowl", Overrides({"optimizer": "averaging"}), Overrides())
    run = distopt.run(entry.contender.config(Overrides.parse(row["setting"]), {"output": tmp_path / "again"}))
    assert run.evals.query(f"update >= {row['rounds']}")["loss"].iloc[0] <= 0.5, "the stored setting has that curve"
    renewed = schedule.read_baselines(request)
    assert [searched.drop_challengers() for searched in renewed] == unchallenged
    assert {key for key in after if after[key]["challenger"]} == {
        key for key in after if after[key]["setting"] != before[key]["setting"]
    }
    assert cost._estimate_range(entry, renewed) == cost._estimate_range(entry, unchallenged)
    challenge.challenge_workload(request, "bowl", tmp_path)
    assert schedule.read_baselines(request) == renewed


def test_a_challenger_is_trained_only_where_it_promises_a_gain(copy, tmp_path, monkeypatch):
    request, quiet = read_request([copy]), Console(quiet=True)
    _, stored, _ = schedule.read_baselines(request)
    method, output = Overrides({"optimizer": "fedbuff"}), Overrides({"output": str(tmp_path / "runs")})
    entry = protocol.enter_method(request.benchmark, "bowl", method, output)
    published = challenge.time_searches(request.benchmark, [stored])
    setting, promising = Overrides.parse(stored.attempts[0].setting), conditions.Condition("homogeneous", 30.0)
    times = {key: timed.time / (2 if key == promising else 1.1) for key, timed in published.items()}
    monkeypatch.setattr(challenge.challenge, "run_challenge", lambda *_: [challenge.challenge.Trial(setting, 3, times)])
    (row,) = challenge.list_trials(entry, [stored], 1, [], quiet)
    assert row["steps"] == [[*promising, round(times[promising])]]
    final = challenge.Trainer(entry, [stored], quiet).train_final_runs(setting, {promising: 400}, stored)
    assert [result.paces for result in final.results] == [{"homogeneous": [None, 1]}]
    assert final.is_challenger(final.results[0]), "although its setting also names the cluster"


def test_the_progress_line_counts_the_runs_that_are_trained_under_a_condition(copy, tmp_path, monkeypatch):
    request, quiet = read_request([copy]), Console(quiet=True)
    method, output = Overrides({"optimizer": "fedbuff"}), Overrides({"output": str(tmp_path / "runs")})
    entry = protocol.enter_method(request.benchmark, "bowl", method, output)
    rung = Rung(8, (), Overrides({"optimizer.window": 8}), (Score(1.0, "scored", updates=5),), 0)
    wanted = [conditions.Condition("homogeneous", ratio) for ratio in request.benchmark.ratios]
    counts, progress = [], ProgressLine(quiet, "trials")
    monkeypatch.setattr(progress, "_print_occasionally", lambda: counts.append(progress.describe().split()[0]))
    with progress:
        conditions.time_method(request.benchmark, entry.plan, [rung], wanted, 0, quiet)
    assert counts == ["2/4", "4/4"]


def test_only_leaders_runners_up_and_one_worker_are_challenged():
    request = read_request(["workload=mnist"])
    baselines = schedule.read_baselines(request)
    rows = page.tabulate_baselines(request._replace(clusters=[*request.benchmark.clusters]))
    placed = rows.sort_values("steps", kind="stable").groupby(["cluster", "ratio"]).head(2)["optimizer"]
    defenders = challenge.select_defenders(request.benchmark, baselines)
    assert {searches[0].optimizer for searches in defenders} == {"one worker", *placed} < {*rows["optimizer"]}
    for searches in defenders:
        own = rows[rows["optimizer"] == searches[0].optimizer]
        timed = challenge.time_searches(request.benchmark, searches)
        assert [each.time for each in timed.values()] == own["steps"].tolist()


def test_a_failed_control_stops_before_the_baselines_are_searched(tmp_path, monkeypatch):
    (tmp_path / "bowl.yaml").write_text(BOWL)
    monkeypatch.setattr(placebos, "measure_controls", lambda request: [{"control": "a placebo", "passed": False}])
    with pytest.raises(SystemExit, match=r"failed: a placebo.*controls\.json"):
        script.main(["--file", str(tmp_path / "bowl.yaml"), "--results", str(tmp_path), "--processes", "1"])
    assert not (tmp_path / "bowl").exists()


def test_given_windows_divide_the_cost_of_a_search(copy, monkeypatch):
    monkeypatch.setattr(cost, "timed_step", lambda experiment: 1.0)

    def estimate_seconds(*overrides):
        request = read_request([str(copy), "optimizer=agn", *overrides])
        baselines = schedule.read_baselines(request)[:2]
        return cost._estimate_range(schedule.plan_jobs(request, baselines)[0].entry, baselines)[0]

    parts = [estimate_seconds(f"optimizer.window={window}") for window in (1, 8)]
    assert min(parts) > 0
    assert sum(parts) == pytest.approx(estimate_seconds())


def test_an_interrupted_command_keeps_the_provisional_verdict_of_the_cheapest_workload(command, copy, monkeypatch):
    search_method = protocol.search_method

    def search_only_bowl(entry, *arguments):
        if entry.workload != "bowl":
            raise Interrupted
        return search_method(entry, *arguments)

    monkeypatch.setattr(protocol, "search_method", search_only_bowl)
    Path(copy).write_text(BOWL.replace("workloads:\n", "workloads:\n  digits: model=mlp target=0.9\n"))
    output = Path(copy).parent / "provisional"
    code, _, errors = command("benchmark", copy, "optimizer=averaging", "optimizer.window=8", f"output={output}")
    assert code == 130
    assert "(provisional: only bowl so far): Fast links" in " ".join(errors.split())
    assert command("report", output)[0] == 0
    assert "provisional: only bowl so far" in (output / "report.html").read_text()
