"""Any metric over any setting or measure of progress, against numbers that the test wrote into the runs."""

import io
from itertools import combinations

import numpy as np
import pandas as pd
import pytest
from scipy import stats

import distopt
from distopt import cli
from distopt.analysis.comparison.varied import find_setting
from distopt.errors import ResultsError
from distopt.report.figures.looks import MANY, choose_looks
from distopt.report.figures.over_setting import read_result
from distopt.report.figures.style import color, marker
from scripts.tools import folders

pytestmark = pytest.mark.figures

FINALS = {0.5: 0.6, 1.0: 0.8, 2.0: 0.7}  # by factor, of seed 0; seed 1 has 0.02 more


def write_run(root, optimizer, final, seed=0, status="done", logged=None, facts=None, **settings):
    """Write a run whose accuracy rises in a straight line to `final`, in 20 s."""
    evals = folders.evals(points=5)
    evals = evals.assign(accuracy=final * evals["update"] / 200, loss=1 - final * evals["update"] / 200)
    write = {
        "settings": folders.config(seed=seed, **settings) | {"optimizer": optimizer},
        "facts": folders.info(status, **(facts or {})),
        "commit_rows": folders.commits().assign(**(logged or {})),
    }
    folders.write(root / str(len(list(root.iterdir()))), eval_rows=evals, **write)


@pytest.fixture(scope="module")
def sweep(tmp_path_factory):
    """A method of the user's with three factors, which logs `spread`, and a baseline; two seeds each."""
    root = tmp_path_factory.mktemp("sweep")
    for seed in (0, 1):
        write_run(root, {"name": "diloco"}, 0.65 + 0.02 * seed, seed)
        for factor, final in FINALS.items():
            logged = {"spread": factor * np.arange(1, 201)}
            write_run(root, {"name": "mine", "factor": factor}, final + 0.02 * seed, seed, logged=logged)
    return root


def plot_one(runs, **options):
    (figure,) = distopt.plot(runs, **options).values()
    return figure


def read_lines(figure):
    lines = {each.get_label(): each[0] for each in figure.axes[0].containers}
    return {label: dict(zip(*np.asarray(line.get_data(), float), strict=True)) for label, line in lines.items()}


@pytest.mark.slow
def test_the_final_metric_over_a_setting_has_its_interval_and_a_baseline(sweep):
    figures = distopt.plot(sweep, x="factor")
    assert list(figures) == ["accuracy_over_optimizer-factor"]
    (figure,) = figures.values()
    (axes,) = figure.axes
    assert read_lines(figure) == {"mine": pytest.approx({0.5: 0.61, 1: 0.81, 2: 0.71})}
    bar = axes.containers[0][2][0].get_segments()[0][:, 1]
    assert bar == pytest.approx(stats.t.interval(0.95, 1, 0.61, stats.sem([0.6, 0.62])))
    (baseline,) = [line for line in axes.lines if line.get_label() == "diloco"]
    assert baseline.get_ydata() == pytest.approx([0.66, 0.66])
    assert (axes.get_xlabel(), axes.get_xscale()) == ("optimizer.factor", "log")
    assert plot_one(sweep, x="factor", xscale="linear", yscale="log").axes[0].get_xscale() == "linear"


@pytest.mark.slow
def test_each_metric_gets_its_own_figure(sweep):
    metrics = ["accuracy", "loss", "time_to_target_s", "spread"]
    figures = distopt.plot(sweep, x="optimizer.factor", metric=metrics, target=0.65)
    _, loss, time_s, spread = (read_lines(figure)["mine"] for figure in figures.values())
    assert loss == pytest.approx({0.5: 0.39, 1: 0.19, 2: 0.29})
    assert time_s == pytest.approx({0.5: np.nan, 1: 20, 2: 20}, nan_ok=True)
    assert spread == pytest.approx({factor: 100.5 * factor for factor in FINALS})
    crosses = [line for line in list(figures.values())[2].axes[0].lines if line.get_marker() == "x"]
    assert [list(line.get_xdata()) for line in crosses] == [[0.5]]


@pytest.mark.slow
@pytest.mark.parametrize(("x", "per_update"), [("time", 0.1), ("samples", 320), ("bytes", 4000), ("bytes_up", 1000)])
def test_a_logged_quantity_is_drawn_over_progress(sweep, x, per_update):
    figure = plot_one(sweep, x=x, metric="spread", names=f"convergence_{x}")
    updates = np.arange(1, 201)
    for line, factor in zip(figure.axes[0].lines, FINALS, strict=True):
        np.testing.assert_allclose(line.get_xydata(), np.stack([per_update * updates, factor * updates], axis=1))
    assert "without values: DiLoCo" in figure.get_supxlabel()


@pytest.mark.slow
def test_many_updates_of_a_logged_quantity_are_averaged(tmp_path):
    folders.write(tmp_path / "run", commit_rows=folders.commits(updates=1000).assign(spread=np.arange(1000.0)))
    (line,) = plot_one(tmp_path, x="updates", metric="spread", names="convergence_updates").axes[0].lines
    np.testing.assert_allclose(line.get_xydata(), [[last, last - 1.5] for last in range(2, 1001, 2)])


@pytest.mark.slow
def test_tokens_are_samples_times_their_length_and_axes_can_be_logarithmic(tmp_path):
    write_run(tmp_path, {"name": "adag"}, 0.5, facts={"kind": "tokens", "shape": [64]})
    options = {"xscale": "log", "yscale": "log", "split": "validation", "names": "convergence_tokens"}
    (axes,) = plot_one(tmp_path, x="tokens", metric="loss", **options).axes
    assert axes.lines[0].get_xdata().tolist() == [320 * 64 * update for update in (50, 100, 150, 200)]
    assert (axes.get_xscale(), axes.get_yscale()) == ("log", "log")


@pytest.mark.slow
def test_groups_that_differ_only_in_the_setting_share_a_figure_and_need_one_target(tmp_path):
    for batch_size, final in {16: 0.9, 64: 0.5}.items():
        write_run(tmp_path, {"name": "adag"}, final, batch_size=batch_size)
    assert read_lines(plot_one(tmp_path, x="batch_size")) == {"adag": {16: 0.9, 64: 0.5}}
    with pytest.raises(ResultsError, match="each value of batch_size has its own target; give --target"):
        distopt.plot(tmp_path, x="batch_size", metric="time_to_target_s")
    timed = plot_one(tmp_path, x="batch_size", metric="time_to_target_s", target=0.4)
    assert read_lines(timed) == {"adag": {16: 10, 64: 20}}


@pytest.mark.slow
def test_other_settings_make_lines_unless_they_follow_the_axis(tmp_path):
    for workers in (2, 4):
        for window in (5, 10):
            write_run(tmp_path, {"name": "adag", "window": window, "gamma": 1 / workers}, window / 20, workers=workers)
    figure = plot_one(tmp_path, x="workers")
    assert read_lines(figure) == {"adag window=5": {2: 0.25, 4: 0.25}, "adag window=10": {2: 0.5, 4: 0.5}}
    assert "changes with it: gamma" in figure.get_supxlabel()


@pytest.mark.slow
def test_an_edit_of_the_method_between_two_values_is_named(tmp_path):
    for factor in (1, 2):
        facts = {"contents": {"optimizer.name": f"version{factor}"}}
        write_run(tmp_path, {"name": "/project/mine.py:mine", "factor": factor}, 0.5, facts=facts)
    assert "changes with it: code" in plot_one(tmp_path, x="factor").get_supxlabel()


@pytest.mark.slow
def test_too_many_lines_become_the_best_of_each_optimizer(tmp_path):
    for workers in (2, 4):
        for window in range(1, MANY + 2):
            write_run(tmp_path, {"name": "adag", "window": window}, 0.9 - abs(window - workers) / 20, workers=workers)
    assert read_lines(plot_one(tmp_path, x="workers")) == {"adag": pytest.approx({2: 0.9, 4: 0.9})}
    assert read_lines(plot_one(tmp_path, x="workers", metric="loss")) == {"adag": pytest.approx({2: 0.1, 4: 0.1})}


@pytest.mark.slow
def test_words_are_not_joined_and_a_diverged_setting_is_a_cross(tmp_path):
    write_run(tmp_path, {"name": "mine", "form": "norm"}, 0.7)
    write_run(tmp_path, {"name": "mine", "form": "sign"}, 0.1, status="diverged")
    figure = plot_one(tmp_path, x="form")
    assert [label.get_text() for label in figure.axes[0].get_xticklabels()] == ["norm", "sign"]
    assert figure.axes[0].containers[0][0].get_linestyle() == "None"
    assert read_lines(figure) == {"mine": pytest.approx({0: 0.7, 1: np.nan}, nan_ok=True)}
    assert "×: no value, diverged" in figure.get_supxlabel()


@pytest.mark.slow
def test_null_is_a_value_beside_one_number_and_a_baseline_beside_several(tmp_path):
    for clip, final in {None: 0.3, 1: 0.5}.items():
        write_run(tmp_path, {"name": "mine", "clip": clip}, final)
    assert [label.get_text() for label in plot_one(tmp_path, x="clip").axes[0].get_xticklabels()] == ["null", "1"]
    write_run(tmp_path, {"name": "mine", "clip": 2}, 0.7)
    figure = plot_one(tmp_path, x="clip")
    assert read_lines(figure) == {"mine": {1: 0.5, 2: 0.7}}
    assert [text.get_text() for text in figure.legends[0].get_texts()] == ["No clip", "mine"]


@pytest.mark.slow
def test_a_swept_budget_is_an_axis_of_both_kinds(tmp_path):
    for epochs in (1, 2):
        write_run(tmp_path, {"name": "adag"}, epochs / 4, epochs=epochs)
    figures = distopt.plot(tmp_path, x="epochs", names=["convergence_epochs", "accuracy_over_epochs"])
    assert read_lines(figures["accuracy_over_epochs"]) == {"adag": {1: 0.25, 2: 0.5}}


@pytest.mark.slow
@pytest.mark.parametrize(
    ("options", "problem"),
    [
        ({"x": "workers"}, "x=workers: no such axis, and no setting that varies .* optimizer.factor"),
        ({"x": "tokens"}, "x=tokens: no run trained on text"),
        ({"metric": "sprad"}, "metric=sprad: no run has such a metric; choose from accuracy, loss, .*spread"),
        ({"metric": "time_to_target_s"}, "draw it over a setting"),
        ({"xscale": "cubic"}, "xscale=cubic must be linear or log"),
        ({"yscale": "log", "ylim": (0, 1)}, "LOW must be above 0"),
        ({"x": "factor", "log_error": True}, "--log-error: is for curves"),
    ],
)
def test_what_cannot_be_drawn_is_refused(sweep, options, problem):
    with pytest.raises(ResultsError, match=problem):
        distopt.plot(sweep, **options)


@pytest.mark.slow
def test_sensitivity_covers_the_users_own_setting(sweep, capsys):
    assert read_lines(plot_one(sweep, names="sensitivity")) == {"mine": pytest.approx({0.5: 0.61, 1: 0.81, 2: 0.71})}
    assert cli.main(["compare", str(sweep), "--table", "sensitivity", "--format", "csv"]) == 0
    (row,) = pd.read_csv(io.StringIO(capsys.readouterr().out)).to_dict("records")
    assert (row["optimizer"], row["settings"], row["best_setting"]) == ("mine", 3, "factor=1")


@pytest.mark.slow
def test_of_many_grids_sensitivity_shows_each_optimizers_best(tmp_path):
    for workers in range(1, 10):
        for window in (5, 10):
            write_run(tmp_path, {"name": "adag", "window": window}, 0.9 - abs(workers - 7) / 10, workers=workers)
    assert list(read_lines(plot_one(tmp_path, names="sensitivity"))) == ["adag workers=7"]


def test_the_lower_bound_of_a_tunings_miss_is_no_time():
    times = {"time_to_target_s": [2.0, 10.0], "time_to_target_s_bound": [np.nan, 10.0]}
    rows = pd.DataFrame(times).assign(metric="test loss", better="lower", target=0.1, time_order=[0, 1], final_order=0)
    assert read_result(rows, "time_to_target_s", [])[1]["value"].tolist() == [2, np.inf]


def test_a_short_name_of_two_settings_is_refused():
    with pytest.raises(ResultsError, match="x=momentum: several settings"):
        find_setting("momentum", {"optimizer.momentum": [], "local.momentum": []})
    assert find_setting("workers", {"workers": [], "cluster.stragglers.workers": []}) == "workers"


@pytest.mark.slow
def test_tables_have_a_column_for_each_setting_that_varies(sweep, capsys, tmp_path):
    table = distopt.compare(sweep)
    assert list(table.columns[-2:]) == ["optimizer", "optimizer.factor"]
    assert table["optimizer"].tolist() == ["diloco", "mine", "mine", "mine"]
    np.testing.assert_array_equal(table["optimizer.factor"], [np.nan, 0.5, 1, 2])
    for rate in (0.001, 0.01):
        write_run(tmp_path, {"name": "adag"}, 0.5, local={"name": "sgd", "learning_rate": rate})
    assert cli.main(["compare", str(tmp_path), "--columns", "local.learning_rate"]) == 0
    assert [line.split()[-1] for line in capsys.readouterr().out.splitlines()[-2:]] == ["0.001", "0.01"]


@pytest.mark.parametrize(
    "optimizers", [["adag", "synchronous", "backup"], ["mine"] * 4, ["adag"] * 6 + ["agn"] * 6, list("abcdefghijkl")]
)
def test_lines_differ_in_colour_and_also_without_it(optimizers):
    looks = choose_looks(optimizers)
    assert looks[0].marker == marker(optimizers[0])
    assert looks[0].color == color(optimizers[0])
    assert len({look.marker for look in looks}) == len(optimizers)
    colors = {look.color for look in looks}
    assert len(colors) == (len(set(optimizers)) if len(set(optimizers)) > 1 else len(optimizers))
    assert min(np.linalg.norm(np.subtract(a, b)) for a, b in combinations(colors, 2)) > 0.13
