"""What curves are drawn over, and the labels of logarithmic axes."""

import numpy as np
import pytest
from matplotlib.figure import Figure

import distopt
from distopt.report.figures import run_plots
from distopt.report.figures.progress import choose_tuned_x, x_label
from distopt.report.figures.ticks import label_logarithmic
from distopt.runs.results import load
from scripts.tools import folders
from tests.report.comparison.curves import write_run
from tests.report.figures.labels import read_labels, require_three_labels
from tests.search.tuning.made_up import FINAL, TIME


def make_logarithmic(marks=()):
    axes = Figure().subplots()
    axes.set_xscale("log")
    label_logarithmic(axes.xaxis, marks)
    return axes


@pytest.mark.slow
def test_every_range_has_three_to_six_labels():
    axes = make_logarithmic()
    for low in np.geomspace(1e-3, 1e-2, 19):
        for ratio in (*np.geomspace(1.001, 2000, 50), 1e5, 1e6, 1e17, 1e40):
            axes.set_xlim(low, low * ratio)
            assert 3 <= len(read_labels(axes.xaxis)) <= 6, (low, ratio)


@pytest.mark.parametrize(
    ("marks", "limits", "labels"),
    [
        ((), (0.7, 12), "1 2 5 10"),
        ((), (0.4, 26), "1 3 10"),
        ((), (2.1, 19), "5 10 15"),
        ((), (2e-7, 3), "1e−06 0.0001 0.01 1"),
        ((4, 8, 64), (3, 70), "4 8 64"),
        ((4, 8, 64), (3, 30), "5 10 20"),
    ],
)
def test_labels_are_the_marks_or_round(marks, limits, labels):
    axes = make_logarithmic(marks)
    axes.set_xlim(limits)
    assert read_labels(axes.xaxis) == labels.split()


def test_the_law_refuses_matplotlibs_own_labels():
    axes = Figure().subplots()
    axes.set(yscale="log", ylim=(0.4, 26))
    with pytest.raises(AssertionError, match="has only"):
        require_three_labels(axes.figure)


@pytest.mark.slow
@pytest.mark.parametrize(
    ("stop", "question", "name"),
    [
        ({"updates": 30}, {"metric": "accuracy"}, "convergence_updates"),
        ({"updates": 30}, {"metric": "accuracy", "target": 0.5}, "convergence_time"),
        ({"updates": 30}, {"metric": "accuracy", "cost": "bytes"}, "convergence_bytes"),
        ({"updates": 30, "seconds": 20}, {"metric": "accuracy"}, "convergence_time"),
        ({}, {"metric": "accuracy"}, "convergence_time"),
    ],
)
def test_final_values_after_a_budget_in_rounds_are_drawn_over_rounds(tmp_path, stop, question, name):
    for optimizer in ("agn", "adag"):
        write_run(tmp_path, optimizer, stop=stop, **question)
    overview, curves = distopt.plot(tmp_path, names=["overview", name]).values()
    assert overview.axes[0].get_xlabel() == curves.axes[0].get_xlabel()


def test_so_are_those_of_a_tuning(tmp_path):
    runs = [load(write_run(tmp_path, "agn", stop={"updates": 30}))]
    goals = FINAL, FINAL._replace(within=1.0), TIME._replace(within=None), TIME._replace(axis="bytes")
    assert [choose_tuned_x(goal, runs) for goal in goals] == ["updates", "time", "time", "bytes"]


def test_a_run_with_a_budget_in_rounds_is_drawn_over_them(tmp_path, monkeypatch):
    saved = {}
    monkeypatch.setattr(run_plots, "save", lambda figure, folder, name: [saved.setdefault(name, figure)])
    run_plots.plot_run(load(write_run(tmp_path, "agn", stop={"updates": 30})), tmp_path)
    assert saved["loss_accuracy"].axes[0].get_xlabel() == "updates of the center"


@pytest.mark.parametrize(("staleness", "label"), [(0, "rounds"), (1, "updates of the center")])
def test_updates_that_join_fresh_commits_are_rounds(tmp_path, staleness, label):
    commits = folders.commits()
    commits = commits.assign(update=(commits["update"] + 3) // 4, staleness=staleness)
    assert x_label("updates", [load(folders.write(tmp_path / "run", commit_rows=commits))]) == label


@pytest.mark.slow
def test_a_workload_without_rivals_gets_no_panel_where_they_are_compared(tmp_path):
    for optimizer, workers in (("adag", 2), ("adag", 4), ("agn", 4), ("adag", 8), ("agn", 8)):
        write_run(tmp_path, optimizer, workers=workers)
    overview, pairs = distopt.plot(tmp_path, names=["overview", "temporal_efficiency"]).values()
    for figure in (overview, pairs):
        assert {axes.get_title("left") for axes in figure.axes} - {""} == {"4 workers", "8 workers"}
    assert "2 of 3 workloads" in overview.get_supxlabel()
