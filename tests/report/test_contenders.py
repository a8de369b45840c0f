"""Who races in a sweep, how each is drawn, and which configuration is the reference."""

from itertools import product

import numpy as np
import pytest
from matplotlib.colors import rgb_to_hsv, to_rgb

import distopt
from distopt.analysis.comparison.grid import split_by_workload
from distopt.analysis.comparison.sources import gather
from distopt.report.comparison.compare import compare_runs
from distopt.report.figures.looks import choose_looks
from distopt.report.figures.style import color
from distopt.schema.overrides import Overrides
from distopt.search.tuning.contenders import build_contenders
from tests.report.comparison.curves import read_caveats, read_statements, read_table, write_run


def read_group(folder):
    (group,) = compare_runs(gather([folder])).groups
    return group


def with_window(name, window):
    return {"optimizer": {"name": name, "window": window}}


@pytest.fixture
def ablation(tmp_path):
    write_run(tmp_path, "synchronous", arrival_s=8, compression={"name": "none"})
    write_run(tmp_path, "synchronous", arrival_s=16, compression={"name": "int8"})
    for share, arrival_s in ((0.01, 4), (0.1, 12)):
        write_run(tmp_path, "synchronous", arrival_s=arrival_s, compression={"name": "topk", "share": share})
    return tmp_path


@pytest.mark.slow
def test_a_sweep_and_a_tuning_have_the_same_contenders(tmp_path):
    for name, compression, rate in product(("adag", "agn"), ("none", "int8"), (0.1, 0.2)):
        write_run(tmp_path, name, rate=rate, compression={"name": compression}, schedule={"name": "cosine"})
    tuned = build_contenders(Overrides.parse("optimizer=adag,agn compression=none,int8 schedule=cosine"))
    assert read_group(tmp_path).rivals == [contender.label for contender in tuned]


def test_a_federated_method_is_ranked_against_one_with_another_default_weighting(tmp_path):
    write_run(tmp_path, "fedavg", clients={"weighting": "samples"})
    write_run(tmp_path, "averaging", clients={"weighting": "auto"})
    (standings,) = compare_runs(gather([tmp_path])).rank().workloads
    assert sorted(place.name for place in standings.ranked) == ["averaging", "fedavg"]


@pytest.mark.slow
def test_rows_name_their_inner_optimizer_where_they_differ_in_it(tmp_path):
    write_run(tmp_path, "fedavg", local={"name": "sgd", "learning_rate": 0.1})
    write_run(tmp_path, "fedprox", local={"name": "sgd", "learning_rate": 0.1})
    assert read_group(tmp_path).rivals == ["fedavg", "fedprox"]
    write_run(tmp_path, "adag")
    assert read_group(tmp_path).rivals == ["adag local=adam", "fedavg local=sgd", "fedprox local=sgd"]


@pytest.mark.parametrize(
    ("group", "plain", "other"),
    [("compression", "none", "bf16"), ("fold", "mean", "krum"), ("local", "adam", "adagrad")],
)
def test_the_plain_variant_comes_first_and_is_the_reference(tmp_path, group, plain, other):
    write_run(tmp_path, "agn", arrival_s=2, **{group: {"name": other}})
    write_run(tmp_path, "agn", **{group: {"name": plain}})
    table = distopt.compare(tmp_path)
    assert table["configuration"].tolist() == [f"agn {group}={plain}", f"agn {group}={other}"]
    assert set(table["reference"]) == {f"agn {group}={plain}"}


def test_an_attack_is_a_workload(tmp_path):
    for attack in ("none", "alie"):
        write_run(tmp_path, "agn", attack={"name": attack})
    assert read_group(tmp_path).rivals == ["agn"]


@pytest.mark.slow
def test_all_variants_of_one_optimizer_race(ablation):
    (statement,) = read_statements(ablation)
    assert statement.startswith("Top-k 1 % leads. Too few seeds for a verdict: uncompressed takes 2.0 times as long,")


@pytest.mark.slow
def test_variants_have_hues_and_labels_without_their_optimizer(ablation):
    labels = {"synchronous compression=int8": "synchronous, 8 bits", "share": "k/d"}
    figure = distopt.plot(ablation, names="overview", labels=labels)["overview"]
    legend = figure.legends[0]
    assert [text.get_text() for text in legend.get_texts()] == [
        "Uncompressed",
        "synchronous, 8 bits",
        "Top-k, k/d=0.01",
        "Top-k, k/d=0.1",
    ]
    assert figure.get_supxlabel().startswith("Synchronous SGD · ")
    plain, *others = (to_rgb(line.get_color()) for line in legend.get_lines())
    assert plain == color("synchronous")
    hues, saturations, _ = rgb_to_hsv(others).T
    assert np.diff(np.sort(hues)).min() > 0.05
    assert saturations.min() > 0.5


def test_lines_of_one_name_share_a_colour_only_beside_others():
    alone = {round(rgb_to_hsv(look.color)[0], 2) for look in choose_looks(["adag"] * 4)}
    beside = {round(rgb_to_hsv(look.color)[0], 2) for look in choose_looks(["adag"] * 4 + ["agn"])[:4]}
    assert (len(alone), len(beside)) == (4, 1)


def test_variants_that_never_meet_are_one_rival(tmp_path):
    for workers, rate in ((2, 0.1), (4, 0.2)):
        write_run(tmp_path, "agn", rate=rate, workers=workers)
    assert read_group(tmp_path).rivals == ["agn"]


@pytest.mark.slow
@pytest.mark.parametrize("reference", [None, "adag"])
def test_an_optimizer_as_reference_is_its_fastest_on_each_workload(tmp_path, reference):
    for name, workers, rate in product(("adag", "agn"), (2, 3), (1, 2, 3)):
        write_run(tmp_path, name, arrival_s=4 if rate == workers else 10, rate=rate, workers=workers)
    table = distopt.compare(tmp_path, reference=reference)
    assert table["reference"].tolist() == [f"adag learning_rate={n} workers={n}" for n in table["workers"]]


@pytest.mark.slow
def test_windows_that_all_ran_are_compared_with_each_other(tmp_path):
    for name, window in product(("adag", "agn"), (5, 10)):
        write_run(tmp_path, name, arrival_s=window, **with_window(name, window))
    assert distopt.compare(tmp_path)["reference"].tolist() == ["adag window=5", "adag window=10"] * 2


@pytest.mark.slow
def test_the_reference_of_one_optimizer_without_a_plain_variant_is_its_best(tmp_path):
    for rate, arrival_s in ((0.1, 10), (0.2, 8)):
        write_run(tmp_path, "agn", arrival_s=arrival_s, rate=rate, **with_window("agn", 1))
    assert set(distopt.compare(tmp_path)["reference"]) == {"agn learning_rate=0.2"}
    write_run(tmp_path, "agn", arrival_s=2, rate=0.1, **with_window("agn", 8))
    for reference in (None, "agn", "agn window=8", "window=8"):
        assert set(distopt.compare(tmp_path, reference=reference)["reference"]) == {"agn learning_rate=0.1 window=8"}


@pytest.mark.slow
def test_the_plain_variant_is_the_reference_at_its_best_setting(tmp_path):
    for clip, momentum, arrival_s in ((None, 0, 12), (None, 0.8, 8), (0.3, 0, 4), (0.3, 0.8, 2)):
        write_run(tmp_path, "agn", arrival_s=arrival_s, optimizer={"name": "agn", "clip": clip, "momentum": momentum})
    (reference,) = set(distopt.compare(tmp_path)["reference"])
    assert set(reference.split()) == {"agn", "clip=null", "momentum=0.8"}


@pytest.mark.slow
def test_a_contender_as_reference_is_its_best_variant(ablation):
    table = distopt.compare(ablation, reference="synchronous compression=topk")
    assert set(table["reference"]) == {"synchronous compression=topk share=0.01"}


@pytest.mark.slow
def test_a_run_that_explodes_after_the_target_is_neither_winner_nor_reference(tmp_path):
    write_run(tmp_path, "adag", arrival_s=2, rate=0.5, spike=1e6)
    write_run(tmp_path, "adag", arrival_s=2, rate=0.5, spike=1e5, seed=1)
    write_run(tmp_path, "adag", arrival_s=10)
    write_run(tmp_path, "agn", arrival_s=5)
    goal = {"metric": "loss", "target": 0.15}
    table = distopt.compare(tmp_path, **goal)
    assert table["time_to_target_s"].tolist() == [9.5, 2, 5]
    assert table["time_to_hold_s"].tolist() == [9.5, np.inf, 5]
    assert set(table["reference"]) == {"adag learning_rate=0.01"}
    assert table[["te_target", "lost_target"]].iloc[1].tolist() == [0, True]
    assert read_statements(tmp_path, **goal) == [
        "AGN leads. Too few seeds for a verdict: ADAG takes 1.9 times as long."
    ]
    assert "unhealthy" not in read_caveats(tmp_path, **goal), "nothing is said of a setting that lost"


def test_a_tie_names_who_is_slower(tmp_path):
    for name, arrival_s in {"adag": 4, "agn": 4, "downpour": 12}.items():
        write_run(tmp_path, name, arrival_s=arrival_s)
    assert read_statements(tmp_path) == [
        "ADAG and AGN are tied. Too few seeds for a verdict: Downpour SGD takes 3.0 times as long."
    ]


@pytest.mark.slow
def test_final_values_are_compared_on_each_workload(tmp_path):
    for seed in range(6):
        for workers, name, final in ((4, "adag", 0.95), (4, "agn", 0.95), (8, "adag", 0.8), (8, "agn", 0.89)):
            write_run(tmp_path, name, final + 0.002 * seed * (1 + (final == 0.89)), seed=seed, workers=workers)
    assert read_statements(tmp_path, is_timed=False) == [
        "4 workers: ADAG and AGN are tied.",
        "8 workers: AGN leads. Behind: ADAG ends 0.0950 ± 0.0039 lower.",
    ]


@pytest.mark.slow
def test_only_the_rivals_that_cannot_be_ranked_are_said_to_be(tmp_path, capsys):
    for name, rate, arrival_s in (("adag", 1, 8), ("adag", 2, 8), ("agn", 1, 16)):
        write_run(tmp_path, name, arrival_s=arrival_s, rate=rate)
    assert "too far apart" not in read_table(tmp_path, capsys)
    for workers, name, arrival_s in ((8, "adag", 8), (8, "agn", 8), (16, "adag", 1), (16, "agn", 16)):
        write_run(tmp_path, name, arrival_s=arrival_s, rate=1, workers=workers)
    assert "On 8 workers and 16 workers: evaluations are too far apart" in read_table(tmp_path, capsys)


@pytest.mark.slow
def test_a_panel_takes_a_name_with_spaces_out_of_the_labels(tmp_path):
    for name, cluster in product(("adag", "agn"), ("my slow one", "my fast one")):
        write_run(tmp_path, name, cluster={"name": cluster})
    panels = split_by_workload(read_group(tmp_path).configurations)
    assert [[each.label for each in members] for members in panels.values()] == [["adag", "agn"]] * 2


@pytest.mark.slow
@pytest.mark.parametrize("options", [{"names": "scaling"}, {"x": "workers", "metric": "time_to_hold_s"}])
def test_crosses_lie_beyond_all_times(tmp_path, options):
    for name in ("adag", "agn", "downpour", "dynsgd", "aeasgd"):
        for workers, final, arrival_s in ((2, 0.9, 0.5), (4, 0.9, 19), (8, 0.5, 10)):
            write_run(tmp_path, name, final, arrival_s, workers=workers)
    (figure,) = distopt.plot(tmp_path, target=0.9, **options).values()
    axes = figure.axes[0]
    heights = [line.get_ydata()[0] for line in axes.lines if line.get_marker() == "x"]
    low, high = np.log(axes.get_ylim())
    assert len(set(heights)) == 5
    assert min(heights) > (np.log(19) - low) / (high - low) + 0.05


@pytest.mark.slow
@pytest.mark.parametrize(("weighting", "is_named"), [("auto", False), ("equal", True)])
def test_rows_name_their_weighting_only_if_they_differ_in_more_than_its_spelling(tmp_path, weighting, is_named):
    write_run(tmp_path, "fedavg", clients={"weighting": "samples"})
    write_run(tmp_path, "averaging", clients={"weighting": weighting})
    labels = compare_runs(gather([tmp_path])).rows["configuration"]
    assert ["weighting=" in label for label in labels] == [is_named] * 2
