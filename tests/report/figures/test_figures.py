"""Figures over a grid and of single runs: axes, labels, number of curves, and what they leave out."""

from dataclasses import replace

import matplotlib
import numpy as np
import pandas as pd
import pytest

from distopt.analysis.comparison.grid import cells, profiles
from distopt.analysis.comparison.grouping import group
from distopt.analysis.labels import Label
from distopt.report.comparison.compare import Comparison, compare_runs
from distopt.report.figures.attackers import attackers_figure
from distopt.report.figures.bandwidth import bandwidth_figure
from distopt.report.figures.curves import convergence_figure
from distopt.report.figures.distances import distance_figure
from distopt.report.figures.exchanges import exchanges_figure
from distopt.report.figures.factors import factors_figure, quantiles
from distopt.report.figures.heatmap import difference_figure, efficiency_figure, grid_figure
from distopt.report.figures.histograms import staleness_figure
from distopt.report.figures.looks import MANY
from distopt.report.figures.momenta import momentum_figure
from distopt.report.figures.options import Options, using
from distopt.report.figures.plots import save
from distopt.report.figures.profile import profile_figure
from distopt.report.figures.progress import x_label
from distopt.report.figures.scaling import scaling, scaling_figure
from distopt.report.figures.sensitivity import sensitivity_figure
from distopt.report.figures.style import STYLE, color
from distopt.report.figures.timeline import spans, timeline_figure
from distopt.runs.results import load
from scripts.tools import folders
from tests.report.figures.written import plot_runs

pytestmark = pytest.mark.figures


@pytest.fixture(scope="module")
def found(tmp_path_factory) -> Comparison:
    """Two optimizers over three numbers of workers and two windows, two seeds each, and one lone optimizer."""
    folder = tmp_path_factory.mktemp("grid")
    for name in ("agn", "adag"):
        for workers in (2, 4, 8):
            for window in (5, 10):
                for seed in (0, 1):
                    settings = folders.config(name, seed=seed, workers=workers)
                    settings["optimizer"]["window"] = window
                    step_s = 0.4 / workers
                    tables = {"eval_rows": folders.evals(name, seed=seed, step_s=step_s)}
                    tables |= {"commit_rows": folders.commits(workers, seed=seed, step_s=step_s)}
                    folders.write(folder / f"{name}{workers}-{window}-{seed}", settings=settings, **tables)
    folders.write(folder / "lone", settings=folders.config("easgd", workers=4))
    return compare_runs([load(each) for each in sorted(folder.iterdir())], reference="agn", target=0.7)


MANY_SETTINGS = Label("", {f"some.setting{i}": "value" for i in range(9)})


def configurations(tmp_path, **tables):
    runs = [load(folders.write(tmp_path / name, settings=folders.config(name), **tables)) for name in ("adag", "agn")]
    return group(runs)[0].configurations


@pytest.mark.slow
def test_scaling_has_a_curve_per_optimizer_and_the_line_of_linear_speed_up(found):
    (part,) = found.parts
    figure = scaling_figure(*part)
    left, right = figure.axes
    assert (left.get_xlabel(), left.get_ylabel()) == ("workers", "time to hold the target (s)")
    assert right.get_ylabel() == "speed-up over 2 workers\n(time to hold)"
    assert len(left.containers) == 2
    assert [line.get_label() for line in right.lines][-1] == "linear"
    assert right.lines[0].get_xdata().tolist() == [2, 4, 8]
    np.testing.assert_allclose(right.lines[0].get_ydata(), [1, 2, 4])
    assert [text.get_text() for text in figure.legends[0].get_texts()] == ["ADAG", "AGN", "linear"]


@pytest.mark.slow
def test_a_baseline_with_one_number_of_workers_is_no_part_of_the_scaling(found, tmp_path):
    alone = load(folders.write(tmp_path / "one", settings=folders.config("sequential", workers=1)))
    (part,) = compare_runs([*found.groups[0].runs, alone], target=0.7).parts
    curves = scaling(*part)
    assert "sequential" not in curves
    np.testing.assert_allclose(curves["adag"]["speedup"], [1, 2, 4])


def test_a_run_that_was_never_evaluated_has_no_figure(tmp_path):
    rows = folders.evals()[:0].assign(perplexity=0.0)
    facts = folders.info("interrupted", metrics=[{"name": "perplexity", "better": "lower"}])
    run = load(folders.write(tmp_path / "cut", facts=facts, eval_rows=rows))
    assert convergence_figure(group([run])[0].configurations) is None


@pytest.mark.slow
def test_scaling_where_the_target_is_not_reached(found):
    (each, rows) = found.parts[0]
    late = rows.assign(time_to_hold_s=np.where(each_workers(each) == 2, np.inf, rows["time_to_hold_s"]))
    curves = scaling(each, late)
    assert curves["adag"]["time"].tolist()[0] == np.inf
    np.testing.assert_allclose(curves["adag"]["speedup"], [0, 2, 4])
    crosses = [line for line in scaling_figure(each, late).axes[0].lines if line.get_marker() == "x"]
    assert sum(len(line.get_xdata()) for line in crosses) == 2


@pytest.mark.slow
def test_scaling_where_nobody_arrives_or_everybody_at_once(found, tmp_path):
    (each, rows) = found.parts[0]
    never, at_once = ({f"time_to_hold_s{end}": x for end in ("", "_low", "_high")} for x in (np.inf, 0.0))
    assert save(scaling_figure(each, rows.assign(**never)), tmp_path, "scaling")[0].is_file()
    assert scaling_figure(each, rows.assign(**at_once)) is None


def each_workers(each) -> np.ndarray:
    return np.array([c.runs[0].config["workers"] for c in each.configurations])


@pytest.mark.slow
def test_maps_over_workers_and_windows(found):
    (part,) = found.parts
    figure = grid_figure(*part)
    panels = [axes for axes in figure.axes if axes.get_title(loc="left")]
    assert [axes.get_title(loc="left") for axes in panels] == ["ADAG", "AGN"]
    assert panels[0].get_ylabel() == "workers"
    assert [label.get_text() for label in panels[0].get_yticklabels()] == ["2", "4", "8"]
    assert [label.get_text() for label in panels[1].get_xticklabels()] == ["5", "10"]
    assert len(panels[0].texts) == 6
    (title,) = [a.get_title(loc="left") for a in difference_figure(*part).axes if a.get_title(loc="left")]
    assert title == "ADAG − AGN"  # the reference of the comparison


@pytest.mark.slow
def test_an_infinite_value_does_not_decide_the_colours_of_a_map(found):
    ((each, rows),) = found.parts
    final = rows["final"].where(rows["configuration"] != "agn window=5 workers=2", np.inf)
    (image, *_) = grid_figure(each, rows.assign(final=final)).axes[0].images
    assert np.isfinite(image.get_clim()).all()


@pytest.mark.slow
def test_losses_over_decades_are_compared_by_their_ratio(found):
    ((each, rows),) = found.parts
    steep = rows.assign(final=np.where(rows["configuration"].str.startswith("agn"), 2e-7, 5e-4), better="lower")
    assert {text.get_text() for text in grid_figure(each, steep).axes[0].texts} == {"0.0005"}
    ratios = difference_figure(each, steep).axes[0]
    assert ratios.get_title(loc="left") == "ADAG / AGN"
    assert {text.get_text() for text in ratios.texts} == {"2.5e+03"}


@pytest.mark.slow
def test_profile_and_sensitivity(found):
    every = found.groups[0].configurations
    axes = profile_figure(profiles(cells(found.parts)), every).axes[0]
    assert len(axes.lines) == 3
    assert axes.lines[0].get_ydata()[-1] == 1
    assert axes.lines[0].get_label().startswith("adag (1.00)")
    (windows,) = sensitivity_figure(*found.parts[0]).axes
    assert (windows.get_xlabel(), windows.get_ylabel()) == ("window", "final validation accuracy")
    assert len(windows.containers) == 6  # two optimizers, three numbers of workers


@pytest.mark.slow
@pytest.mark.parametrize(("draw", "column"), [(sensitivity_figure, "final"), (momentum_figure, "implicit_momentum")])
def test_wide_intervals_stay_in_the_frame(found, draw, column):
    ((each, rows),) = found.parts
    values = np.linspace(0.5, 0.9, len(rows))
    wide = {column: values, f"{column}_low": values - 9, f"{column}_high": values + 9}
    low, top = draw(each, rows.assign(**wide)).axes[0].get_ylim()
    assert -10 < low < -8.4
    assert 9.8 < top < 11


@pytest.mark.slow
def test_sensitivity_shows_whole_intervals_of_almost_equal_values_and_a_steep_loss_on_a_logarithmic_axis(found):
    ((each, rows),) = found.parts
    equal = rows.assign(final=0.9, final_low=0.88, final_high=0.92)
    low, top = sensitivity_figure(each, equal).axes[0].get_ylim()
    assert low < 0.88
    assert top > 0.92
    steep = rows.assign(final=np.geomspace(1e-6, 1, len(rows)), final_low=-9.0, final_high=9.0, better="lower")
    axes = sensitivity_figure(each, steep).axes[0]
    assert axes.get_yscale() == "log"
    assert axes.get_ylim()[0] > 1e-7


@pytest.mark.slow
def test_worse_settings_that_are_not_drawn_leave_the_range_over_attackers(tmp_path):
    for count in (0, 1):
        for rate in (0.1, 10.0):
            other = {"local": {"name": "sgd", "learning_rate": rate}, "attack": {"name": "noise", "attackers": count}}
            facts = folders.info(attackers=[0] * count)
            folders.write(tmp_path / f"{count}-{rate}", settings=folders.config(**other), facts=facts)
    ((each, rows),) = compare_runs([load(folder) for folder in tmp_path.iterdir()]).parts
    good = [c.runs[0].config["local"]["learning_rate"] < 1 for c in each.configurations]
    axes = attackers_figure(each, rows.assign(final=np.where(good, 0.9, 0.1))).axes[0]
    assert axes.get_ylim()[0] > 0.5


def test_one_configuration_has_none_of_the_figures_over_a_grid(tmp_path):
    found = compare_runs([load(folders.write(tmp_path / "a"))])
    for draw in (scaling_figure, grid_figure, difference_figure, sensitivity_figure, bandwidth_figure):
        assert draw(*found.parts[0]) is None
    assert profile_figure(profiles(cells(found.parts)), found.groups[0].configurations) is None


@pytest.mark.slow
def test_many_configurations_of_few_methods_are_all_drawn(found, tmp_path):
    runs = [run for each in found.groups for run in each.runs]
    assert len(found.rows) > MANY
    said, chosen = list[str](), {"reference": "agn", "target": 0.7}
    with using(Options(formats=["svg"])):
        names = {path.stem for path in plot_runs(runs, tmp_path, "updates", ["accuracy"], **chosen, say=said.append)}
    assert said == []
    over_grid = {"grid", "grid_difference", "scaling", "sensitivity", "overview"}
    assert names == over_grid | {"convergence_updates", "staleness", "distance", "timeline", "temporal_efficiency"}
    assert "EASGD" in (tmp_path / "convergence_updates.svg").read_text()


@pytest.mark.slow
def test_distance_is_a_cumulative_share(tmp_path):
    axes = distance_figure(configurations(tmp_path)).axes[0]
    assert [line.get_label() for line in axes.lines] == ["adag", "agn"]
    assert axes.lines[0].get_ydata()[-1] == 1
    commits = folders.commits()
    np.testing.assert_allclose(axes.lines[0].get_ydata()[0], (commits["distance"] <= 0.01).mean(), atol=0.2)
    still = configurations(tmp_path / "still", commit_rows=commits.assign(distance=0.0))
    assert distance_figure(still) is None


@pytest.mark.slow
def test_the_legend_of_distances_lists_only_the_lines_that_are_drawn(tmp_path):
    for i, name in enumerate(("adag", "averaging", "dana", "dcasgd", "downpour", "dynsgd", "easgd", "synchronous")):
        rows = folders.commits()
        folders.write(tmp_path / name, settings=folders.config(name), commit_rows=rows.assign(distance=1.0 - i % 2))
    with matplotlib.rc_context(STYLE):
        figure = distance_figure(group([load(folder) for folder in tmp_path.iterdir()])[0].configurations)
        figure.draw_without_rendering()
    assert figure.axes[0].get_position().height * figure.get_figheight() > 1.5
    assert len(figure.legends[0].get_texts()) == len(figure.axes[0].lines) == 4


@pytest.mark.slow
@pytest.mark.parametrize(
    "draw", [convergence_figure, distance_figure, exchanges_figure, factors_figure, staleness_figure, timeline_figure]
)
def test_long_labels_are_seen_whole_and_leave_room_for_the_panels(draw, tmp_path):
    scales = dict.fromkeys(("scale_mean", "scale_q05", "scale_min"), 0.5)
    short = configurations(tmp_path, commit_rows=folders.commits().assign(hidden_s=0.0, **scales))
    long = [replace(each, label=each.label.add_settings(MANY_SETTINGS)) for each in short]
    with matplotlib.rc_context(STYLE):
        figure = draw(long)
        figure.draw_without_rendering()
        seen = figure.get_tightbbox()
    for axes in figure.axes:
        assert axes.get_position().height * figure.get_figheight() > 0.3
        assert axes.get_position().width * figure.get_figwidth() > 1.5
    assert seen.x0 > -0.05
    assert seen.x1 < figure.get_figwidth() + 0.05


@pytest.mark.slow
def test_a_map_of_all_pairs_numbers_its_columns_where_labels_are_long(tmp_path):
    short = configurations(tmp_path)
    long = [replace(each, label=each.label.add_settings(MANY_SETTINGS)) for each in short]
    axes = efficiency_figure(long, np.ones((2, 2)), "accuracy").axes[0]
    assert [tick.get_text() for tick in axes.get_xticklabels()] == ["1", "2"]
    assert [tick.get_text()[:7] for tick in axes.get_yticklabels()] == ["1: ADAG", "2: AGN "]


@pytest.mark.slow
def test_staleness_tells_the_mean_of_workers_that_never_wait_only_where_there_is_one(tmp_path):
    note, rows = "dotted: workers − 1", folders.commits()
    assert note in staleness_figure(configurations(tmp_path / "server")).get_supxlabel()
    figure = staleness_figure(configurations(tmp_path / "pairs", commit_rows=rows.assign(partner=1)))
    assert not figure.axes[0].lines
    assert note not in figure.get_supxlabel()


@pytest.mark.slow
def test_staleness_has_no_panel_without_a_stale_commit(tmp_path):
    fresh, _ = configurations(tmp_path / "fresh", commit_rows=folders.commits().assign(staleness=0))
    _, stale = configurations(tmp_path / "stale")
    assert staleness_figure([fresh]) is None
    figure = staleness_figure([fresh, stale])
    assert [axes.get_title(loc="left") for axes in figure.axes] == ["AGN"]
    assert "never stale: ADAG" in figure.get_supxlabel()


@pytest.mark.slow
def test_factors_over_time(tmp_path):
    commits = folders.commits(updates=120)
    assert factors_figure(configurations(tmp_path / "none")) is None
    scaled = commits.assign(scale_mean=0.9, scale_q05=np.linspace(0.2, 0.8, 120), scale_min=0.1)
    figure = factors_figure(configurations(tmp_path / "some", commit_rows=scaled))
    assert len(figure.axes) == 2
    assert [line.get_label() for line in figure.axes[0].lines] == ["mean over the weights", "5 % quantile", "minimum"]
    assert figure.axes[0].get_xlabel() == "simulated time (s)"
    binned = quantiles(scaled, bins=4)
    assert binned["scale_min"].tolist() == [0.1] * 4
    assert binned["scale_q05"].is_monotonic_increasing


def test_spans_of_a_worker_follow_one_another():
    rows = {"compute_s": [2.0, 3.0], "exchange_s": [0.0, 1.5], "time_s": [2.75, 6.75], "server_s": [0.25, 0.25]}
    compute, wait, exchange = spans(pd.DataFrame(rows))
    assert compute.tolist() == [[0, 2], [3.5, 3]]
    assert wait.tolist() == [[2, 0.5]]  # until the server begins at 2.75 - 0.25
    assert exchange.tolist() == [[2.5, 1]]


def test_a_worker_that_computes_during_exchanges_waits_within_its_windows():
    rows = {"compute_s": [2.0, 2.0], "exchange_s": [0.0, 0.5], "hidden_s": [0.0, 1.5]}
    compute, wait, exchange = spans(pd.DataFrame(rows | {"time_s": [3.75, 6.0], "server_s": [0.125, 0.125]}))
    assert compute.tolist() == [[0, 3.5], [4, 0.5]]
    assert wait.tolist() == [[3.5, 0.125]]
    assert exchange.tolist() == [[3.625, 0.375]]


@pytest.mark.slow
def test_timeline_has_a_panel_per_configuration_and_a_row_per_worker(tmp_path):
    figure = timeline_figure(configurations(tmp_path))
    assert [axes.get_title(loc="left") for axes in figure.axes] == ["ADAG", "AGN"]
    for axes, name in zip(figure.axes, ("adag", "agn"), strict=True):
        assert len(axes.get_yticklabels()) == 4
        assert tuple(axes.collections[0].get_facecolor()[0][:3]) == color(name)
    assert [text.get_text() for text in figure.legends[0].get_texts()] == ["compute", "exchange"], "nobody waits"
    queued = folders.commits().assign(time_s=lambda rows: 0.45 + 0.4 * rows.groupby("worker").cumcount())
    slower = configurations(tmp_path / "slower", commit_rows=queued)
    assert "wait" in [text.get_text() for text in timeline_figure(slower).legends[0].get_texts()]
    assert "first" not in figure.get_supxlabel().replace("first seed", "")
    many = configurations(tmp_path / "many", commit_rows=folders.commits(workers=20))
    assert "first 16 workers" in timeline_figure(many).get_supxlabel()
    without = folders.commits().drop(columns="compute_s")
    assert timeline_figure(configurations(tmp_path / "old", commit_rows=without)) is None


def test_the_time_axis_says_whose_clock_it_is(tmp_path):
    virtual = load(folders.write(tmp_path / "v"))
    wall = load(folders.write(tmp_path / "w", facts=folders.info(clock="wall")))
    assert x_label("time", [virtual]) == "simulated time (s)"
    assert x_label("time", [wall]) == "wall-clock time (s)"
    assert x_label("time", [virtual, wall]) == "time (s)"
    assert x_label("epochs", [wall]) == "epochs"


def test_a_worker_that_starts_late_waits_and_exchanges_as_recorded():
    commits = pd.DataFrame(
        {"compute_s": [1.0, 1.0], "exchange_s": [0.0, 3.0], "time_s": [13.0, 18.0], "server_s": [1.0, 1.0]}
    )
    found = spans(commits)
    assert found.compute.tolist() == [[9, 1], [13, 1]]
    assert (found.wait.tolist(), found.exchange.tolist()) == ([[10, 2]], [[12, 1]])


@pytest.fixture(scope="module")
def networks(tmp_path_factory) -> Comparison:
    """Averaging with a server and with a ring, over three bandwidths and two numbers of workers; agn over two."""
    folder = tmp_path_factory.mktemp("networks")
    runs = [("averaging", c, w, b) for c in ("server", "ring") for w in (2, 4) for b in (1e6, 1e7, 1e8)]
    for name, collective, workers, speed in [*runs, ("agn", "server", 2, 1e6), ("agn", "server", 2, 1e7)]:
        settings = folders.config(name, workers=workers)
        ways = {"up": {"bytes_per_s": 2 * speed}, "down": {"bytes_per_s": speed}}
        settings["cluster"] = {"name": "any", "network": {"collective": collective, **ways}}
        settings["request"] = ["cluster.network.collective"]
        step_s = 1e6 / speed * (workers if collective == "server" else 2)
        tables = {
            "eval_rows": folders.evals(name, step_s=step_s),
            "commit_rows": folders.commits(workers, step_s=step_s),
        }
        folders.write(folder / f"{name}{collective}{workers}-{speed}", settings=settings, **tables)
    return compare_runs([load(each) for each in sorted(folder.iterdir())], target=0.7)


@pytest.mark.slow
def test_time_over_bandwidth_has_a_panel_per_number_of_workers_and_a_curve_per_pattern(networks):
    (part,) = networks.parts
    figure = bandwidth_figure(*part)
    ring, server = (line[0] for line in figure.axes[1].containers)
    assert ring.get_xdata().tolist() == [1e6, 1e7, 1e8]  # of the slower direction
    ring_s, server_s = (np.asarray(line.get_ydata(), float) for line in (ring, server))
    np.testing.assert_allclose(server_s, 2 * ring_s)
    np.testing.assert_allclose(ring_s[1], 0.1 * ring_s[0])
    assert [axes.get_title(loc="left") for axes in figure.axes] == ["2 workers", "4 workers"]
    assert [len(axes.containers) for axes in figure.axes] == [2, 2]
    assert [text.get_text() for text in figure.legends[0].get_texts()] == ["Local SGD, ring", "Local SGD, server"]


@pytest.mark.slow
@pytest.mark.parametrize(("draw", "runs"), [(scaling_figure, "found"), (bandwidth_figure, "networks")])
def test_finite_intervals_fit_into_the_panel_and_infinite_ones_do_not_set_its_range(draw, runs, request):
    ((each, rows),) = request.getfixturevalue(runs).parts
    times = rows["time_to_hold_s"]
    high = np.where(times == times.max(), np.inf, 10 * times)
    low, top = draw(each, rows.assign(time_to_hold_s_low=times / 10, time_to_hold_s_high=high)).axes[0].get_ylim()
    assert low < times.min() / 10
    assert times.max() < top < 100 * times.max()


@pytest.mark.slow
def test_two_bandwidths_make_no_curve_and_a_missed_target_a_cross(networks):
    (each, rows) = networks.parts[0]
    alone = group([c.runs[0] for c in each.configurations if c.optimizer == "agn"])[0]
    own = rows[[c.optimizer == "agn" for c in each.configurations]]
    assert bandwidth_figure(alone, own) is None
    never = {f"time_to_hold_s{end}": np.inf for end in ("", "_low", "_high")}
    crosses = [line for line in bandwidth_figure(each, rows.assign(**never)).axes[0].lines if line.get_marker() == "x"]
    assert sum(len(line.get_xdata()) for line in crosses) == 6


@pytest.mark.slow
def test_exchanges_have_bars_of_what_is_hidden_and_of_what_is_not(tmp_path):
    rows = folders.commits()
    assert exchanges_figure(configurations(tmp_path / "plain")) is None
    figure = exchanges_figure(configurations(tmp_path / "overlap", commit_rows=rows.assign(hidden_s=0.3)))
    times, rates = figure.axes
    assert [bar.get_width() for bar in times.patches] == pytest.approx([0.3, 0.1] * 2)
    assert (times.get_xlabel(), rates.get_xlabel()) == ("time per exchange", "total bandwidth")
