"""Advice with a target: search, re-timing, finalists and files."""

import json
import re
import shlex
from pathlib import Path

import pytest

from distopt.advice.search import crossover
from distopt.advice.search.candidates import Candidate, shortlist
from distopt.advice.search.plan import plan
from distopt.advice.search.question import ask
from distopt.advice.search.timing import Timing
from distopt.config import compose, validate
from distopt.runs.results import load_all
from distopt.schema.overrides import Overrides
from scripts.advice.runs import rerun
from scripts.tools.browser import executable, launched, show

pytestmark = pytest.mark.slow

TUTORIAL = Path(__file__).parents[3] / "docs" / "tutorials" / "choose.md"
BOWL = ("model=booth", "dataset=none", "workers=2", "local=sgd", "steps=30", "final_seeds=1", "launcher.width=1")
PLAIN = ("compression=none", "fragments.overlap=0")


def test_train_once_and_answer_for_every_network(command, tmp_path):
    words = "advise", *BOWL, *PLAIN, "optimizer=sync,averaging", "target=0.5", f"output={tmp_path}", "--format", "json"
    words += ("optimizer.window=1,8",)
    code, out, err = command(*words, "cluster=regions")
    assert (code, err[:11]) == (0, "cost: about")
    best, other = json.loads(out)
    assert (best["optimizer"], best["basis"]) == ("averaging", "measured")
    assert best["time_to_target_s"] < other["time_to_target_s"]
    compared = json.loads(command("compare", tmp_path, "--format", "json")[1])
    assert repr(best["time_to_target_s"]) in json.dumps(compared)
    stored = json.loads((tmp_path / "advice.json").read_text())
    drawn = [row for row in stored["networks"] if (row["bytes_per_s"], row["latency_s"]) == (12.5e6, 0.05)]
    assert min(row["time_to_target_s"] for row in drawn) == pytest.approx(best["time_to_target_s"])

    before = {*tmp_path.glob("*/run.json")}
    assert command(*words, "cluster=stragglers")[0] == 0
    added, _ = load_all([path.parent for path in {*tmp_path.glob("*/run.json")} - before])
    assert {run.config["cluster"]["name"] for run in added} == {"stragglers"}

    doubled, _ = json.loads(command(*words, "cluster=regions", "cluster.network.collective=doubling")[1])
    in_ring, _ = json.loads(command(*words, "cluster=regions", "cluster.network.collective=ring")[1])
    assert (bool(doubled["simulated_only"]), in_ring["simulated_only"]) == (True, "")
    assert doubled["ray_setting"] == f"{in_ring['setting']} cluster.network.collective=ring"
    assert doubled["time_to_target_s"] < doubled["ray_time_s"] == pytest.approx(in_ring["time_to_target_s"])


def test_the_chart_has_the_tables_times_on_a_cluster_of_unequal_workers():
    planned, seeds = plan(ask([*BOWL, "workers=4", "optimizer=averaging,agn", "cluster=wan", "target=0.5"])), range(6)
    candidates = {
        each.label: [Candidate.of(each, Overrides({"optimizer.window": 8}), 3, planned.build)]
        for each in planned.question.methods
    }
    timing = planned.timings["averaging"]
    grid = crossover.grid(planned.question, timing, candidates, seeds)
    drawn = grid.set_index(["optimizer", "bytes_per_s", "latency_s"])["time_to_target_s"]
    for label, (each,) in candidates.items():
        assert drawn[label, *crossover.own_network(timing)] == pytest.approx(each.retimed(seeds).seconds)


def test_the_rates_of_different_inner_optimizers_are_not_averaged():
    planned = plan(ask([*BOWL, *PLAIN, "optimizer=averaging", "target=0.5"]))
    settings = "optimizer.window=2 local.learning_rate=1.6", "optimizer.window=8 local=adam local.learning_rate=0.064"
    own = [Candidate.of(planned.question.methods[0], Overrides.parse(each), 3, planned.build) for each in settings]
    listed = [each.candidate.setting for each in shortlist(planned.question, own, range(1), planned.build)]
    assert {"optimizer.window": "4", "local.learning_rate": "1.6"} in listed


@pytest.mark.parametrize(("workers", "offered"), [(4, True), (16, False)])
def test_a_shortlist_has_int8_only_where_it_sends_fewer_bytes(workers, offered):
    words = f"workers={workers} model=logistic optimizer=diloco cluster=wan cluster.network.collective=ring target=0.9"
    planned = plan(ask([*words.split(), "fragments.overlap=0", "cluster.proxy_for=1e6"]))
    own = [Candidate.of(planned.question.methods[0], Overrides({"optimizer.window": 2}), 3, planned.build)]
    listed = shortlist(planned.question, own, range(1), planned.build)
    assert any("compression" in each.setting for each in listed) == offered


@pytest.mark.parametrize(
    ("words", "programs"), [("steps=1000", 1), ("steps=1000 launcher.share_programs=false", 3), ("steps=100000", 3)]
)
def test_the_windows_of_a_short_search_share_their_program(words, programs):
    planned = plan(ask([*words.split(), "model=logistic", "optimizer=averaging", "target=0.9"]))
    configs = [planned.ideal["averaging"].config({"optimizer.window": window}) for window in (2, 32, 128)]
    assert len({planned.build(validate(config)).sizes.rows for config in configs}) == programs


def test_a_time_budget_gives_a_partial_answer_that_resumes(command, tmp_path):
    words = "advise", *BOWL, "optimizer=sync,averaging", "optimizer.window=2", "local.learning_rate=0.05", "target=0.5"
    words += *PLAIN, "local.clip_norm=null", f"output={tmp_path}", "--format", "json"
    _, out, err = command(*words, "minutes=1e-9")
    assert [row["basis"] for row in json.loads(out)] == ["measured", "not tried"]
    assert [row["speedup"] for row in json.loads(out)] == [None, None]
    assert "repeat the command to resume" in err
    made = len([*tmp_path.glob("*/run.json")])
    assert [row["basis"] for row in json.loads(command(*words)[1])] == ["measured"] * 2
    assert len([*tmp_path.glob("*-n2-*/run.json")]) == 2 * made + 1  # and one for the whole budget


def test_a_target_that_no_candidate_reaches_reports_the_best_value(command, tmp_path):
    words = "optimizer=sync", "optimizer.window=2", "local.learning_rate=0.001", "target=1e-9", f"output={tmp_path}"
    for name in ("crossover.png", "crossover.py"):
        (tmp_path / name).touch()
    code, out, _ = command("advise", *BOWL, *PLAIN, *words)
    assert [path.name for path in tmp_path.glob("crossover.*")] == ["crossover.py"], "only an outdated chart goes"
    best = min(run.evals["loss"].min() for run in load_all([tmp_path])[0] if run.info["workers"] == 2)
    assert code == 1
    assert f"the best loss was {best:.4g}" in " ".join(out.split())
    assert "distopt run optimizer=sync" not in out


def test_the_cost_is_told_without_a_run(command, tmp_path):
    _, out, _ = command("advise", *BOWL, "optimizer=averaging", "target=1", f"output={tmp_path / 'out'}", "--cost")
    assert out.startswith("cost: about 65 runs")
    assert not (tmp_path / "out").exists()


@pytest.mark.parametrize(
    ("setting", "accuracy"),
    [
        ("optimizer=diloco optimizer.momentum=0 compression=int8 fragments.overlap=1 fragments.blend=0.5", "exact"),
        ("optimizer=sgp optimizer.overlap=1", "exact"),
        ("optimizer=fedavg workers=4 clients.share=0.5", "exact"),
        ("optimizer=agn optimizer.window=8", "approximate"),
        ("optimizer=agn", "unknown"),
        ("optimizer=fedbuff optimizer.window=8", "unknown"),
        ("optimizer=diloco workers=4 quorum.size=3", "unknown"),
        ("optimizer=averaging cluster.failures.mean_time_s=1", "unknown"),
    ],
)
def test_retiming_is_exact_where_it_says_so(tmp_path, setting, accuracy):
    planned = plan(ask([*BOWL, "optimizer=averaging", "target=0.5", f"output={tmp_path}"]))
    words = ["optimizer.window=2", "local.learning_rate=0.05", "evaluate.every=1", *setting.split()]
    words.append("cluster.network.collective=server")
    timing = Timing.of(planned.build(validate(compose([*planned.question.overrides.to_args(), *words, "cluster=wan"]))))
    assert timing.accuracy == accuracy
    if accuracy == "exact":
        (ideal,), (real,) = (rerun(planned, [*words, *more], range(3, 4), 1) for more in ([], ["cluster=wan"]))
        assert real.value > 1.5 * ideal.value
        assert timing.seconds(ideal.updates, 3) == pytest.approx(real.value)


@pytest.mark.figures
def test_the_tutorial_ends_with_a_run_that_confirms_its_advice(command, tmp_path, monkeypatch):
    monkeypatch.chdir(tmp_path)
    text = TUTORIAL.read_text(encoding="utf-8").replace("\\\n", "")
    predict, measure, _ = (shlex.split(line) for line in re.findall(r"^distopt (advise .*)", text, re.MULTILINE))
    assert "Predicted utilisation" in command(*predict)[1]
    code, out, _ = command(
        *measure, "model.hidden=[32]", "optimizer.window=8", "steps=200", "target=0.9", "final_seeds=3", *PLAIN
    )
    assert code == 0
    best = json.loads(Path("advice/advice.json").read_text())["rows"][0]
    printed = re.findall(r"distopt (run .*)", out)
    pasted = shlex.split(next(line for line in printed if "optimizer=sequential" not in line))  # which leads here
    with_setting = Overrides.parse(shlex.join(pasted[1:])).merge(Overrides.parse(best["setting"]))
    assert {**compose(with_setting.to_args()), "request": []} == {**compose(pasted[1:]), "request": []}, "only defaults"
    (seconds,) = re.findall(r"held since (\S+) s", "".join(command(*pasted)[1:]))
    assert float(seconds) == pytest.approx(best["time_to_target_s"], rel=1e-3)
    assert Path("advice/crossover.png").read_bytes().startswith(b"\x89PNG")
    assert command("report", "advice")[0] == 0

    if (path := executable()) is None:
        pytest.skip("no browser")
    with launched(path) as browser:
        page, wrong = show(browser, Path("advice/report.html"))
        link = page.get_by_role("link", name="Other networks").get_attribute("href")
        assert wrong == []
        page, wrong = show(browser, Path("advice", link))
        times = [float(page.locator("#other td").nth(1).inner_text())]
        for name in ("#latency", "#bandwidth"):
            page.select_option(name, index=0)
            times.append(float(page.locator("#other td").nth(1).inner_text()))
        assert times[1] < times[0] < times[2]
        assert (page.locator("#chart .trace").count(), wrong) == (3, [])


def test_a_figure_that_fails_is_a_warning(command, tmp_path, monkeypatch, failing_figures):
    monkeypatch.setattr("distopt.report.figures.plots.save", lambda *given: [][0])
    words = "optimizer=sync", "optimizer.window=2", "local.learning_rate=0.05", "target=0.5", f"output={tmp_path}"
    code, out, err = command("advise", *BOWL, *PLAIN, *words)
    assert code == 0
    assert "warning: no figure: IndexError" in err
    assert "report: " in out
    assert "figure: " not in out
