"""What is said and drawn of a tuned curve, whose results are made up."""

from dataclasses import replace
from pathlib import Path

import numpy as np
import pytest

import distopt
from distopt.analysis.comparison.compare import compare_runs
from distopt.analysis.comparison.sources import gather
from distopt.analysis.tuning.record import Record
from distopt.analysis.tuning.result import assembled
from distopt.report.answer.screen import render_screen
from distopt.report.answer.statements import list_statements
from distopt.report.figures.plots import plan_figures
from distopt.report.labels import choose_names
from tests.search.tuning.made_up import FINAL, TIME, search

pytestmark = pytest.mark.figures

NOISE = np.array([0.97, 1.0, 1.03, 0.98, 1.02, 1.0])
WIDE = np.array([0.5, 2.0, 0.6, 1.8, 1.1, 1.2])  # leaves a rival open
MISS = np.inf


def record(listed, results, goal=TIME, **settings):
    """The results are medians, or else the values of all seeds."""
    searches = [search(name, *(value if np.ndim(value) else value * NOISE)) for name, value in results.items()]
    workload = {"workers": listed.get("workers", "4"), "launcher.name": "sim", "cluster.name": "wan", **settings}
    return Record(Path("tuning", str(listed)), workload, goal, searches, listed=listed)


def curve(key, values, goal=TIME, **results):
    records = []
    for i, value in enumerate(values):
        records.append(record({key: str(value)}, {name: own[i] for name, own in results.items()}, goal))
    (tuning,) = assembled(reversed(records))
    return tuning


def grid(**results):
    points = [{"workers": workers, "model.norm": norm} for norm in ("batch", "group") for workers in ("4", "8", "16")]
    records = [record(point, {name: own[i] for name, own in results.items()}) for i, point in enumerate(points)]
    (tuning,) = assembled(records)
    return tuning


def state(tuning):
    comparison = compare_runs(gather([tuning]))
    return list_statements(comparison.rank().workloads, choose_names(comparison.groups))


def read_lines(figure):
    return {each.get_label(): each.lines[0].get_xydata().tolist() for each in figure.axes[0].containers}


def test_the_statement_says_between_which_values_the_lead_changes():
    tuning = curve("workers", [2, 4, 8, 16, 32], adag=[1, 1, 1, 4, 8], diloco=[4, 3, WIDE, 2, 2], agn=[9] * 4 + [MISS])
    lead, still_open, behind, missed = state(tuning)
    assert lead == (
        "ADAG leads at 2 to 8 workers, and DiLoCo wins at 16 and 32 workers. "
        "The lead passes from ADAG to DiLoCo between 4 and 16 workers."
    )
    assert still_open.startswith("Open: DiLoCo at 8 workers (")
    assert behind == (
        "Behind: DiLoCo at 2 and 4 workers (3.0 to 4.0 times as long), AGN at 2 to 16 workers (4.5 to 9.0 times as "
        "long), and ADAG at 16 and 32 workers (2.0 to 4.0 times as long)."
    )
    assert missed == "AGN misses the target at 32 workers."


def test_a_change_of_the_lead_is_open_unless_each_beats_the_other_somewhere():
    lead, *_ = state(curve("optimizer.window", [1, 5, 20], adag=[1, 1, 1.3], diloco=[4, 3, WIDE]))
    assert lead.endswith("DiLoCo leads at window 20. Whether the lead really changes is open.")
    lead, *_ = state(curve("optimizer.window", [1, 5, 20], adag=[1, 1, 1], diloco=[4, 3, 2]))
    assert lead == "ADAG wins throughout."


def test_a_tie_is_no_lead():
    lead, *_ = state(curve("optimizer.window", [1, 5, 20], adag=[1, 2, 4], diloco=[4, 2, 1]))
    assert lead.startswith("ADAG wins at window 1, ADAG and DiLoCo are tied at window 5, and DiLoCo wins at window 20.")


@pytest.mark.parametrize(
    ("special", "where"),
    [([0, 3], "4 workers"), ([0, 1, 2], "norm batch"), ([0, 1, 5], "3 of 6 workloads"), ([1], "norm batch, 8 workers")],
)
def test_a_special_case_is_located_in_few_words(special, where):
    tuning = grid(adag=[1] * 6)
    records = [
        replace(each, special={"adag": {"agn": 1}} if i in special else {}) for i, each in enumerate(tuning.records)
    ]
    names = choose_names(compare_runs(gather([replace(tuning, records=records)])).groups)
    assert names.name_line("adag") == f"ADAG (as AGN on {where})"


def test_of_three_leaders_only_the_nearest_changes_are_named():
    lead, *_ = state(curve("optimizer.window", [1, 5, 20], adag=[1, 3, 9], agn=[3, 1, 3], diloco=[9, 3, 1]))
    assert lead.endswith(
        "passes from ADAG to AGN between window 1 and 5, and from AGN to DiLoCo between window 5 and 20."
    )


def test_nothing_lies_between_words_or_the_points_of_a_grid():
    lead, *_ = state(curve("model.norm", ["batch", "group", "layer"], adag=[1, 4, 1], diloco=[2, 2, 2]))
    assert lead == "ADAG wins with norm batch and norm layer, and DiLoCo wins with norm group."
    lead, *_ = state(grid(adag=[1, 1, 1, 1, 4, 4], diloco=[2] * 6))
    assert lead == (
        "ADAG wins with norm batch and with norm group at 4 workers, "
        "and DiLoCo wins with norm group at 8 and 16 workers."
    )


def test_the_values_of_an_only_method_are_judged_against_each_other():
    (statement,) = state(curve("model.norm", ["batch", "group"], fedavg=[3, 1]))
    assert statement == "Norm group wins. Behind: norm batch takes 3.0 times as long."


@pytest.mark.parametrize("width", [80, 100])
def test_many_values_fit_the_screen_as_rows(width):
    shares = [0.0001, 0.0003, 0.001, 0.003, 0.01, 0.03, 0.1, 0.3, 0.5, 0.7, 0.9, 1]
    tuning = curve("compression.share", shares, adag=range(1, 13), agn=[30] * 12, diloco=range(14, 2, -1))
    lines = render_screen(compare_runs(gather([tuning])), [], width).splitlines()
    assert max(map(len, lines)) <= width
    rows = [line for line in lines if line.count("[") == 3]
    assert [float(row.partition("  ")[0].split()[-1]) for row in rows] == shares
    assert len(lines) <= 40


def test_the_figure_over_the_keys_comes_first_unless_a_cost_is_asked_for():
    def list_figures(tuning, x=None):
        return list(plan_figures(gather([tuning]), x, None, None, None, None)[1])

    windows = curve("optimizer.window", [1, 5], adag=[1, 2])
    assert list_figures(windows)[:2] == ["curve", "tuning"]
    assert list_figures(windows, "bytes")[:2] == ["tradeoff_bytes", "curve"]
    assert list_figures(grid(adag=[1] * 6))[:3] == ["grid", "scaling_batch", "scaling_group"]


@pytest.mark.slow
def test_the_first_figure_has_each_result_over_the_key_and_a_reference_as_a_line():
    tuning = curve("compression.share", [0.01, 0.1, 1], adag=[MISS, 4, 2], diloco=[3, 3, 3])
    assert tuning.table["compression.share"].tolist() == [0.01, 0.01, 0.1, 0.1, 1, 1]
    figure = distopt.plot(tuning, names="curve")["curve"]
    (axes,) = figure.axes
    assert (axes.get_xscale(), axes.get_xlabel()) == ("log", "compression share")
    np.testing.assert_equal(read_lines(figure), {"adag": [[0.01, np.nan], [0.1, 4], [1, 2]]})
    bars = axes.containers[0].lines[2][0].get_segments()
    np.testing.assert_allclose(bars[-1], [[1, 2 * 0.97], [1, 2 * 1.03]])
    assert [line.get_ydata() for line in axes.lines if line.get_label() == "diloco"] == [[3, 3]]
    assert [list(line.get_xdata()) for line in axes.lines if line.get_marker() == "x"] == [[0.01]]


def test_words_are_categories_with_their_titles():
    tuning = curve("compression", ["int8", "none"], FINAL, adag=[0.8, 0.9])
    (axes,) = distopt.plot(tuning, names="curve")["curve"].axes
    assert [label.get_text() for label in axes.get_xticklabels()] == ["int8", "uncompressed"]


@pytest.mark.slow
def test_two_keys_give_a_heat_map_for_each_method_on_one_scale():
    figures = distopt.plot(grid(adag=[1, 2, 3, 4, 5, MISS], diloco=[2.5] * 6), names=["grid", "speedup_group"])
    maps = {axes.get_title("left"): axes for axes in figures["grid"].axes if axes.images}
    np.testing.assert_equal(maps["ADAG"].images[0].get_array().filled(np.nan), [[1, 2, 3], [4, 5, np.nan]])
    assert [axes.images[0].get_clim() for axes in maps.values()] == [(1, 5)] * 2
    assert [label.get_text() for label in maps["ADAG"].get_xticklabels()] == ["4", "8", "16"]
    assert [tuple(np.round(frame.get_center())) for frame in maps["ADAG"].patches] == [(0, 0), (1, 0)]
    assert read_lines(figures["speedup_group"]) == {"adag": [[4, 1], [8, 0.8]]}


def test_records_form_a_curve_only_if_nothing_else_differs():
    def make(noise, width, content):
        settings = {"dataset.noise": noise, "model.width": width}
        made = record({"dataset.noise": noise}, {"adag": 1}, **settings)
        return replace(made, varied=("dataset.noise",), contents={"dataset.content": content})

    tunings = assembled([make("0.1", "32", "a"), make("1", "64", "b"), make("10", "32", "c"), make("5", "64", "d")])
    assert [tuning.list_values("dataset.noise") for tuning in tunings] == [["0.1", "10"], ["1", "5"]]
    assert len(assembled([record({"optimizer.window": "5"}, {"adag": 1}), record({"workers": "8"}, {"adag": 1})])) == 2
