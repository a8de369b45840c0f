"""The first figure shows the table's rows, and a contender has one title and one look in all figures."""

import math
import re
from itertools import combinations, product

import numpy as np
import pytest
from matplotlib.colors import to_hex
from matplotlib.figure import Figure
from matplotlib.lines import Line2D

import distopt
from distopt.analysis.labels import Label
from distopt.errors import ResultsError
from distopt.optimizers.agn import agn
from distopt.report.figures.looks import choose_looks
from distopt.report.figures.options import Options, using
from distopt.report.figures.style import add_legend, color, list_entries
from distopt.report.labels import Names, index_titles
from distopt.schema.choices import descriptions, read_titles, resolve
from tests.report.comparison.curves import write_run


def read_legend(figure):
    return [text.get_text() for text in figure.legends[0].get_texts()]


def list_curves(axes):
    return {line.get_label().partition(" (")[0]: line for line in axes.lines if "(" in line.get_label()}


@pytest.fixture
def swept(tmp_path):
    """Local SGD leads with two workers and ADAG with three, always at the higher rate."""
    for name, workers, rate in product(("adag", "averaging"), (2, 3), (1, 2)):
        arrival_s = 12 if rate == 1 else 3 if (name == "adag") == (workers == 3) else 6
        write_run(tmp_path, name, arrival_s=arrival_s, rate=rate, workers=workers)
    return tmp_path


def test_every_packaged_optimizer_has_a_title_that_chooses_it():
    offered = descriptions("optimizer")
    assert [resolve("optimizer", read_titles("optimizer")[name], offered) for name in offered] == [*offered]


def test_titles_are_capitalized_unless_they_are_the_users():
    own = index_titles({"a": "signSGD", Label("b", {"window": "2"}): "DiLoCo"})
    names = Names({"agn": "averaging"}, own, aliases={"local_sgd": "averaging"})
    shown = map(names.name_contender, ["a", "b", "agn", Label("local_sgd", {"window": "2"})])
    assert [*shown] == ["signSGD", "DiLoCo (b)", "averaging", "Local SGD window=2"]
    assert names.name_contender("averaging", in_sentence=True) == "local SGD"


@pytest.mark.slow
def test_the_overview_has_each_contender_at_its_best_setting_and_a_thick_leader(swept):
    overview, every = distopt.plot(swept, names=["overview", "convergence_time"], split="validation").values()
    assert read_legend(overview) == ["ADAG", "Local SGD"]
    assert [axes.get_title("left") for axes in overview.axes[:2]] == ["2 workers", "3 workers"]
    for axes, of_all, leader in zip(overview.axes, every.axes, ["averaging", "adag"], strict=False):
        curves = list_curves(axes)
        assert [name for name, line in curves.items() if line.get_linewidth() > 1] == [leader]
        for name, line in curves.items():
            best = list_curves(of_all)[f"{name} learning_rate=2"]
            assert line.get_ydata().tolist() == best.get_ydata()[1:].tolist()
            assert (line.get_color(), line.get_marker()) == (best.get_color(), best.get_marker())


@pytest.mark.slow
def test_a_contender_has_one_colour_in_all_figures(tmp_path):
    for fold, workers, rate in product(("mean", "krum"), (2, 3, 4), (1, 2)):
        write_run(tmp_path, "synchronous", arrival_s=4 * rate, rate=rate, workers=workers, fold={"name": fold})
    colors = set()
    for figure in distopt.plot(tmp_path, names=["overview", "scaling", "sensitivity", "profile"]).values():
        for handle, text in zip(figure.legends[0].legend_handles, read_legend(figure), strict=True):
            shade = handle.get_color() if isinstance(handle, Line2D) else handle.get_color()[0]
            colors |= {(fold, to_hex(shade)) for fold in re.findall("Mean|Krum", text)}
    assert len(colors) == len({shade for _, shade in colors}) == 2


def test_looks_do_not_depend_on_the_order_and_all_differ():
    assert choose_looks(["adag", "synchronous"]) == choose_looks(["synchronous", "adag"])[::-1]
    assert len({look[:2] for look in choose_looks([Label("agn", {"window": str(i)}) for i in range(100)])}) == 100


def convert_to_lab(shade):
    """Return an sRGB colour in CIELAB, whose distances follow what people see."""
    linear = [part / 12.92 if part <= 0.04045 else ((part + 0.055) / 1.055) ** 2.4 for part in shade]
    rows = (0.4339, 0.3762, 0.1899), (0.2126, 0.7152, 0.0722), (0.0178, 0.1095, 0.8728)
    x, y, z = (max(0.008856, np.dot(row, linear)) ** (1 / 3) for row in rows)
    return 116 * y - 16, 500 * (x - y), 200 * (y - z)


def test_any_two_optimizers_have_colours_far_apart():
    distances = {}
    for pair in combinations(descriptions("optimizer"), 2):
        distances[pair] = math.dist(*(convert_to_lab(look.color) for look in choose_looks(pair)))
    assert min(distances.values()) > 25, min(distances, key=distances.get)
    assert distances["fedavg", "scaffold"] > 90


def test_the_classical_optimizers_keep_their_usual_colours_in_one_figure():
    names = ["adag", "agn", "downpour", "dynsgd", "aeasgd"]
    assert [look.color for look in choose_looks(names)] == [*map(color, names)]


def test_lines_of_one_colour_do_not_differ_only_by_a_circle_and_a_polygon_that_looks_round():
    for name in descriptions("optimizer"):
        _, *looks = choose_looks(["mine", name, name, name])
        assert sum(look.marker in "oph" for look in looks) <= 1, name


@pytest.mark.slow
def test_groups_are_panels_of_one_overview(tmp_path):
    for name, batch_size in product(("adag", "agn"), (4, 64)):
        write_run(tmp_path, name, batch_size=batch_size)
    figure = distopt.plot(tmp_path, names="overview", metric="loss", labels={"batch_size=4": "Small"})["overview"]
    assert {axes.get_title("left") for axes in figure.axes} == {"Small", "batch size 64"}


@pytest.mark.slow
def test_of_many_contenders_the_overview_has_the_best(tmp_path):
    for rate in range(1, 15):
        write_run(tmp_path, "agn", arrival_s=15 - rate, rate=rate)
    figure = distopt.plot(tmp_path, names="overview")["overview"]
    assert read_legend(figure) == [f"Learning rate {rate}" for rate in range(3, 15)]
    assert "the 12 best of 14 contenders" in figure.get_supxlabel()


@pytest.mark.slow
def test_any_heading_is_renamed_by_its_text(swept):
    labels = {"Local SGD": "Ours", "share of workloads within that ratio": "Share"}
    figure = distopt.plot(swept, names="profile", labels=labels)["profile"]
    assert (figure.axes[0].get_ylabel(), read_legend(figure)[1][:4]) == ("Share", "Ours")
    with pytest.raises(ResultsError, match="--label fraction: no such"):
        distopt.plot(swept, x="workers", labels={"fraction": "Share"})


@pytest.mark.slow
def test_a_run_keeps_the_title_of_the_users_optimizer(tmp_path):
    @distopt.titled("my $method$")
    def mine():
        return agn()

    distopt.run("launcher=sim model=booth dataset=none workers=2 steps=20", optimizer=mine, output=str(tmp_path))
    assert read_legend(distopt.plot(tmp_path, names="overview")["overview"]) == ["my $method$"]
    with pytest.raises(ValueError, match="must be text"):
        distopt.titled(mine)


def test_a_legend_has_a_method_whose_name_begins_with_an_underscore():
    figure = Figure(layout="constrained")
    axes = figure.subplots()
    for label in ("_mine", "agn", "_", None):
        axes.plot([0, 1], label=label)
    axes.errorbar([0], [1], [1], capsize=2, label="_bars")
    axes.errorbar([0], [1], [1])
    axes.fill_between([0, 1], [0, 1])
    axes.bar([0], [1])
    add_legend(figure, list_entries(axes))
    assert [text.get_text() for text in figure.legends[0].get_texts()] == ["_mine", "AGN", "_bars"]


def test_an_only_rival_has_a_look_also_if_its_label_is_shorter_than_its_key():
    key = "diloco optimizer.momentum=0"
    with using(Options(names=Names(known={key: Label("diloco", {"momentum": "0"})}))):
        first, second = choose_looks([key, key])
    assert first.color == color("diloco") != second.color
