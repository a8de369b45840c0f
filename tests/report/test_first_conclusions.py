"""What a sweep, its table, figures and report conclude from curves that are known."""

import io
import re
import shlex
from itertools import product

import numpy as np
import pandas as pd
import pytest

import distopt
from distopt.analysis.comparison.sources import gather
from distopt.cli import main
from distopt.report.comparison.compare import compare_runs
from distopt.report.ends import list_failures
from distopt.report.figures.style import color
from distopt.report.page.content import content
from distopt.runner.sweep import End
from scripts.tools import folders

#: accuracy after 0, 2, ..., 20 seconds
CURVES = {
    "downpour": [0.1, 0.9, 0.3, 0.2, 0.5, 0.3, 0.2, 0.5, 0.3, 0.4, 0.4],
    "agn": [0.1, 0.5, 0.8, 0.9, 0.9, 0.9, 0.9, 0.9, 0.9, 0.9, 0.9],
    "adag": [0.1, 0.3, 0.5, 0.7, 0.82, 0.8, 0.8, 0.8, 0.8, 0.8, 0.8],
}


@pytest.fixture
def raced(tmp_path):
    for window, (name, accuracy) in enumerate(CURVES.items(), start=5):
        values = np.repeat(accuracy, 2)
        settings = folders.config() | {"optimizer": {"name": name, "window": window}}
        folders.write(
            tmp_path / name,
            settings=settings,
            eval_rows=folders.evals(points=11).assign(accuracy=values, loss=1 - values),
        )
    return tmp_path


@pytest.mark.slow
def test_the_default_target_is_held_by_all_healthy_runs_and_a_spike_is_marked(raced):
    assert distopt.compare(raced)[
        ["optimizer", "health", "target", "time_to_target_s", "time_to_hold_s", "lost_target", "optimizer.window"]
    ].to_numpy().tolist() == [
        ["adag", "converged", 0.8, 8, 8, False, 7],
        ["agn", "converged", 0.8, 4, 4, False, 6],
        ["downpour", "unstable", 0.8, 2, np.inf, True, 5],
    ]


@pytest.mark.parametrize(
    ("metric", "values", "arguments", "printed"),
    [
        ("accuracy", [0.1, 0.5, 33 / 35, 33 / 35], [], "0.9428"),
        ("loss", [2, 1, 0.12341, 0.12341], [], "0.1235"),
        ("loss", [2, 0.12345, 0.123412, 0.123412], [], "0.12342"),
        ("accuracy", [0.1, 0.99995, 0.99996, 1], ["--target", "0.99996"], "0.99996"),
    ],
)
def test_a_printed_target_is_the_one_that_gave_the_times(tmp_path, capsys, metric, values, arguments, printed):
    for name in ("agn", "adag"):
        settings = folders.config() | {"optimizer": {"name": name, "window": 5}}
        rows = folders.evals(points=4, updates=60).assign(**{metric: np.repeat(values, 2)})
        folders.write(tmp_path / name, settings=settings, eval_rows=rows)
    assert main(["compare", str(tmp_path), "--metric", metric, *arguments]) == 0
    assert set(re.findall(r"(?:[≤≥]|[<>]=) (\d[\d.]*\d)", capsys.readouterr().out)) == {printed}
    assert main(["compare", str(tmp_path), "--metric", metric, *arguments, "--format", "csv"]) == 0
    rows = pd.read_csv(io.StringIO(capsys.readouterr().out))
    assert rows[["target", "time_to_hold_s"]].to_numpy().tolist() == [[float(printed), 4]] * 2


@pytest.mark.slow
def test_the_table_explains_what_it_shows_and_nothing_else(raced, capsys):
    assert main(["compare", str(raced)]) == 0
    printed = " ".join(capsys.readouterr().out.split())
    assert re.findall(r"(\w+ \w+) \* 1", printed) == ["Downpour SGD"]
    assert "window 5 (Downpour SGD) or 6 (AGN) or 7 (ADAG)" in printed
    assert "Downpour SGD: the only run became unstable and missed the target." in printed
    assert "Evaluations are too far apart" in printed
    assert not re.search(r"±|\[|SE|still improving| p ", printed)


@pytest.mark.slow
def test_the_report_and_the_profile_crown_no_spike(raced):
    comparison = compare_runs(gather([raced]))
    assert content(comparison, [], raced)["answers"][0]["statements"] == [
        "AGN leads. Too few seeds for a verdict: ADAG takes 2.0 times as long. "
        "Downpour SGD misses the target, ending at 0.4."
    ]
    assert comparison.profile["fastest_share"].tolist() == [0, 1, 0]


@pytest.mark.slow
def test_each_worker_count_has_a_panel_with_all_methods_in_their_colours(tmp_path):
    folders.sweep(tmp_path, workers=(16, 4, 8))
    names, labels = ["convergence_time", "temporal_efficiency"], {"time": "Seconds", "accuracy": "Top-1"}
    curves, matrix = distopt.plot(tmp_path, names=names, metric="accuracy", split="train", labels=labels).values()
    for figure in (curves, matrix):
        assert [axes.get_title("left") for axes in figure.axes[:3]] == ["4 workers", "8 workers", "16 workers"]
    for axes in curves.axes:
        assert {line.get_label(): line.get_color() for line in axes.lines} == {
            f"{name} (train)": color(name) for name in folders.SPEED
        }
        assert (axes.get_xlabel(), axes.get_ylabel()) == ("Seconds", "Top-1")


@pytest.mark.slow
def test_default_windows_are_an_axis_that_can_be_named(raced):
    (figure,) = distopt.plot(raced, x="window", labels={"window": "Local steps"}).values()
    assert figure.axes[0].get_xlabel() == "Local steps"


@pytest.mark.slow
def test_a_sweep_saves_its_table_and_its_suggestion_trains_on(tmp_path, monkeypatch, capsys):
    monkeypatch.chdir(tmp_path)
    problem = "model=booth dataset=none workers=2 local=sgd local.learning_rate=0.003 optimizer.window=1 steps=6"
    command = ["run", "-m", "launcher=sim", "optimizer=agn,averaging", *problem.split(), "output=my runs"]
    assert main(command) == 0
    printed = capsys.readouterr()
    assert "still improving" not in printed.err
    (longer,) = re.findall(r"2 of these 2 runs were still improving; repeat all with (.*)", printed.out)
    assert main(command + shlex.split(longer)) == 0
    saved = pd.read_csv("my runs-longer/comparison.csv")
    assert saved["final"].max() < distopt.compare("my runs")["final"].min() / 100
    assert saved["te_area"].tolist() == pytest.approx(distopt.compare("my runs-longer")["te_area"].tolist())
    assert main(["report", *map(str, (tmp_path / "my runs").glob("2*")), "--output", "page.html"]) == 0
    assert "2 of these 2 runs were still improving" in (tmp_path / "page.html").read_text()
    assert main(["plot", "my runs-longer"]) == 0
    tables = [file.read_text() for file in (tmp_path / "my runs-longer").rglob("comparison.md")]
    assert tables[0] == tables[1]


@pytest.mark.slow
def test_many_methods_are_reduced_to_the_leaders_of_each_worker_count(tmp_path):
    for name, workers, rate in product(("adag", "agn"), (4, 8), range(1, 8)):
        settings = folders.config(name, workers=workers, local={"name": "sgd", "learning_rate": rate})
        rows = folders.evals(points=5, step_s=1 + abs(rate - workers / 2))
        folders.write(tmp_path / f"{name}{workers}{rate}", settings=settings, eval_rows=rows)
    (figure,) = distopt.plot(tmp_path, names="convergence_time", metric="loss", split="train").values()
    assert [[line.get_label() for line in axes.lines] for axes in figure.axes] == [
        [f"{name} learning_rate={rate} (train)" for name in ("adag", "agn")] for rate in (2, 4)
    ]


@pytest.mark.parametrize(
    ("accuracy", "is_lost"),
    [([0.1, 0.9, 0.5, 0.9, 0.9], False), ([0.1, 0.9, 0.5, 0.5, 0.5], True), ([0.1] * 5, False)],
)
def test_a_target_is_lost_if_it_is_reached_and_never_held(tmp_path, accuracy, is_lost):
    folders.write(tmp_path / "run", eval_rows=folders.evals(points=5).assign(accuracy=np.repeat(accuracy, 2)))
    assert distopt.compare(tmp_path, target=0.8)["lost_target"].tolist() == [is_lost]


@pytest.mark.slow
@pytest.mark.parametrize(("step_s", "warns"), [(0.102, True), (0.12, False)])
def test_a_lead_within_one_evaluation_is_no_ranking(tmp_path, capsys, step_s, warns):
    for name, seconds in (("adag", 0.1), ("agn", step_s)):
        rows = folders.evals(points=21, step_s=seconds).assign(accuracy=np.repeat(np.linspace(0, 1, 21), 2))
        folders.write(tmp_path / name, settings=folders.config(name), eval_rows=rows)
    assert main(["compare", str(tmp_path)]) == 0
    assert ("too far apart" in capsys.readouterr().out) == warns


@pytest.mark.parametrize("improving", [2, 0])
def test_no_table_guesses_a_remedy(tmp_path, capsys, improving):
    falling = np.linspace(2, 0.5, 21)
    overfitting = np.interp(range(21), [0, 10, 20], [2, 0.6, 1.2])
    for name, validation in zip(CURVES, [overfitting] + [falling] * improving, strict=False):
        rows = folders.evals(points=21).assign(loss=np.column_stack([falling, validation]).ravel())
        folders.write(tmp_path / name, settings=folders.config(name), eval_rows=rows)
    assert main(["compare", str(tmp_path)]) == 0
    printed = " ".join(capsys.readouterr().out.split())
    assert "past its best" in printed
    assert not re.search("lower|regularize", printed)
    assert printed.count("repeat all with") == bool(improving)


def test_a_sweep_ends_with_each_reason_for_failures_once():
    ends = [End(f"seed={seed}", "failed", "no labels") for seed in range(3)] + [End("seed=3", "diverged", "NaN")]
    assert list_failures(ends) == ["failed: seed=0, seed=1 and 1 more: no labels"]
