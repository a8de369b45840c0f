"""The default target, the winner and the overview of sweeps whose curves are known."""

from itertools import product

import pytest

import distopt
from distopt.analysis.comparison.contention import describe_sharing
from distopt.analysis.comparison.sources import gather
from distopt.report.answer.caption import write_caption
from distopt.report.answer.screen import render_screen
from distopt.report.comparison.compare import compare_runs
from distopt.report.labels import Names
from scripts.tools import folders
from tests.report.comparison.curves import read_statements, read_table, straight, write_run


@pytest.fixture
def race(tmp_path):
    write_run(tmp_path, "agn", 0.95, arrival_s=5)
    write_run(tmp_path, "adag", 0.9)
    return tmp_path


@pytest.mark.slow
@pytest.mark.parametrize(("metric", "target"), [("accuracy", 0.9), ("loss", 0.1)])
@pytest.mark.parametrize(
    "change",
    [
        {"rate": 1e-5},
        {"optimizer": {"name": "adag", "window": 500}},
        {"schedule": {"name": "cosine"}},
        {"compression": {"name": "topk"}},
        {"epochs": 1},
        {"workers": 64},
    ],
    ids=lambda change: next(iter(change)),
)
def test_a_much_worse_configuration_changes_neither_target_nor_winner(race, change, metric, target):
    write_run(race, "adag", 0.3, arrival_s=1, **change)
    assert distopt.compare(race, metric=metric)["target"].iloc[0] == pytest.approx(target)
    workloads = compare_runs(gather([race]), metric=metric).rank().workloads
    assert [standings.leaders[0].name.split()[0] for standings in workloads if standings.is_contested] == ["agn"]


@pytest.mark.parametrize("metric", ["accuracy", "loss"])
@pytest.mark.parametrize(
    ("name", "settings"),
    [("downpour", {}), ("agn", {"compression": {"name": "topk"}})],
    ids=["optimizer", "variant"],
)
def test_a_contender_that_comes_last_changes_no_other_result(tmp_path, metric, name, settings):
    def read_results():
        (standings,) = compare_runs(gather([tmp_path]), metric=metric).rank(True).workloads
        return [standings.measure.target, *(place.estimate.interval.value for place in standings.places)]

    write_run(tmp_path, "agn", 0.9, arrival_s=8, compression={"name": "none"})
    write_run(tmp_path, "adag", 0.99, arrival_s=10, compression={"name": "none"})
    before = read_results()
    write_run(tmp_path, name, 0.5, arrival_s=12, **{"compression": {"name": "none"}} | settings)
    assert read_results() == [*before, float("inf")]
    assert before == [pytest.approx(0.9 if metric == "accuracy" else 0.1), 8, 9]


def test_a_variant_near_the_best_two_of_a_single_optimizer_does_not_lower_the_target(tmp_path):
    for window, final in enumerate([0.95, 0.945, 0.94], start=1):
        for rate, loss in ((0.1, 0), (0.2, 0.001)):
            write_run(tmp_path, "adag", final - loss, rate=rate, optimizer={"name": "adag", "window": window})
    assert set(distopt.compare(tmp_path)["target"]) == {0.945}


@pytest.mark.slow
def test_an_unrelated_sweep_changes_no_verdict_and_gets_no_joint_profile(race):
    (before,) = read_statements(race)
    for name in ("downpour", "dynsgd"):
        write_run(race, name, 0.3, batch_size=64)
    assert read_statements(race)[0] == f"batch size 32: {before}"
    assert compare_runs(gather([race])).profile.empty


@pytest.mark.slow
@pytest.mark.parametrize(("workload", "target"), [({"workers": 16}, 0.7), ({"epochs": 1}, 0.9)])
def test_every_worker_count_holds_the_target_but_not_every_budget(race, workload, target):
    write_run(race, "agn", 0.8, **workload)
    write_run(race, "adag", 0.7, **workload)
    assert set(distopt.compare(race)["target"]) == {target}


def test_an_optimizer_whose_best_run_is_unstable_does_not_fall_back_on_a_bad_one(race):
    write_run(race, "downpour", 0.92, spike=5)
    write_run(race, "downpour", 0.3, rate=1e-5)
    assert set(distopt.compare(race)["target"]) == {0.9}


def test_an_optimizer_that_learnt_nothing_does_not_set_the_target(race):
    write_run(race, "downpour", 0.1)
    assert set(distopt.compare(race)["target"]) == {0.9}


@pytest.mark.parametrize(("finals", "target"), [([0.95, 0.85, 0.8], 0.85), ([0.95, 0.7], 0.95)])
def test_the_runner_up_of_a_single_optimizer_holds_the_target_unless_it_is_much_worse(tmp_path, finals, target):
    for rate, final in enumerate(finals):
        write_run(tmp_path, "adag", final, rate=rate)
    assert set(distopt.compare(tmp_path)["target"]) == {target}


@pytest.mark.slow
def test_configurations_near_the_best_set_the_target_only_without_a_rival(tmp_path):
    for rate, final in enumerate([0.3, 0.9, 0.94, 0.95]):
        write_run(tmp_path, "adag", final, rate=rate)
    assert distopt.compare(tmp_path)["success_rate"].tolist() == [0, 0, 1, 1]
    write_run(tmp_path, "agn", 0.99)
    assert set(distopt.compare(tmp_path)["target"]) == {0.95}


def test_a_loss_that_is_many_times_the_best_is_not_near_it(tmp_path):
    write_run(tmp_path, "adag", 0.999, rate=1)
    write_run(tmp_path, "adag", 0.99, rate=2)
    assert distopt.compare(tmp_path, metric="loss")["success_rate"].tolist() == [1, 0]


def test_all_seeds_of_the_best_configuration_hold_the_target(race):
    write_run(race, "adag", 0.85, seed=1)
    assert distopt.compare(race)["hold_rate"].tolist() == [1, 1]


@pytest.mark.parametrize(
    ("end_s", "verdict", "words"),
    [(5, "open", "Open: ADAG used up the budget before the leader"), (20, "behind", "ADAG misses the target")],
)
def test_a_method_that_used_up_its_budget_early_is_not_called_slower(tmp_path, end_s, verdict, words):
    for seed in range(6):
        write_run(tmp_path, "agn", arrival_s=10, seed=seed)
        folders.write(tmp_path / f"adag{seed}", settings=folders.config("adag", seed), eval_rows=straight(0.04, end_s))
    (standings,) = compare_runs(gather([tmp_path]), target=0.9).rank().workloads
    (statement,) = read_statements(tmp_path, target=0.9)
    assert (standings.places[1].gap.verdict, statement.count("ADAG")) == (verdict, 1)
    assert words in statement


def test_the_winner_is_named_with_its_setting(race):
    write_run(race, "agn", 0.95, arrival_s=2, rate=0.1)
    screen = render_screen(compare_runs(gather([race])), [])
    assert "Best setting\n  distopt run optimizer=agn local.learning_rate=0.1 " in screen


@pytest.mark.slow
@pytest.mark.parametrize(
    ("arrivals", "statement"),
    [
        ([9.8], "ADAG and AGN are tied."),
        ([5] * 5 + [12], "AGN leads. Open: ADAG may be as fast; 12 seeds may decide."),
        ([5] * 9 + [12], "AGN wins. Behind: ADAG takes 2.0 times as long."),
        ([5] * 5, "AGN leads. Too few seeds for a verdict: ADAG takes 2.0 times as long."),
    ],
    ids=range(4),
)
def test_no_winner_is_named_where_evaluations_or_seeds_cannot_tell(tmp_path, arrivals, statement):
    for seed, arrival_s in enumerate(arrivals):
        write_run(tmp_path, "agn", arrival_s=arrival_s, seed=seed)
        write_run(tmp_path, "adag", arrival_s=10, seed=seed)
    for name, rate in product(("agn", "adag"), (0.001, 0.1)):  # so that both are tuned
        write_run(tmp_path, name, 0.3, rate=rate)
    assert read_statements(tmp_path) == [statement]


@pytest.mark.parametrize(
    ("hosted", "resources", "expected"),
    [
        ([[0, 1], [2, 3]], {}, "4 workers shared 2 cores"),
        ([[0], [1], [2], [3]], {}, None),
        ([[0], [1], [2]], {}, None),  # one was lost
        ([[0], [1], [2], [3]], {"cpus_per_actor": 0.25, "host": {"cores": 2}}, "4 workers shared 2 cores"),
        ([[0], [1], [2], [3]], {"cpus_per_actor": 0.25, "host": {"cores": 8}}, None),
        ([[0], [1], [2], [3]], {"gpus_per_actor": 0.25}, "4 workers shared 1 GPU"),
    ],
)
def test_who_shares_processors(tmp_path, hosted, resources, expected):
    facts = folders.info(clock="wall", actors=[{"workers": workers} for workers in hosted], **resources)
    assert describe_sharing([distopt.load(write_run(tmp_path, "agn", facts=facts))]) == expected


@pytest.mark.slow
def test_table_figure_and_report_say_that_cores_were_shared(tmp_path, capsys):
    write_run(tmp_path, "agn", facts=folders.info(clock="wall", actors=[{"workers": [0, 1, 2, 3]}]))
    assert "4 workers shared 1 core" in read_table(tmp_path, capsys)
    assert "4 workers shared 1 core" in distopt.plot(tmp_path, names="overview")["overview"].get_supxlabel()
    assert "4 workers shared 1 core" in write_caption(compare_runs(gather([tmp_path])).rank(), Names())


@pytest.mark.slow
@pytest.mark.parametrize("outer_rate", [0.7, 0.01])
def test_the_table_tells_the_outer_learning_rate_from_the_inner(race, capsys, outer_rate):
    write_run(race, "diloco", rate=0.1, optimizer={"name": "diloco", "window": 10, "learning_rate": outer_rate})
    table = read_table(race, capsys)
    assert "learning_rate means local.learning_rate" in table
    assert (f"outer learning rate {outer_rate} (DiLoCo)" in table) == (outer_rate != 0.7)


def test_a_target_that_does_not_hold_is_not_shown_as_reached(tmp_path, capsys):
    write_run(tmp_path, "agn", arrival_s=19, spike=1)
    assert " ∞ 0 % " in read_table(tmp_path, capsys, "--metric", "loss", "--target", "0.15")


def test_the_untrained_value_of_a_diverged_run_is_not_its_final_one(tmp_path):
    folders.write(tmp_path / "run", facts=folders.info("diverged"), eval_rows=folders.evals().head(2))
    assert distopt.compare(tmp_path)["final"].isna().all()


@pytest.mark.slow
def test_the_overview_has_validation_curves_around_the_target(race):
    write_run(race, "agn", 0.95, arrival_s=1, rate=0.1)
    write_run(race, "adag", 0.92, arrival_s=2, rate=0.1)
    write_run(race, "adag", 0.2, rate=1e-5)
    accuracy, loss = distopt.plot(race, names="overview")["overview"].axes
    assert (accuracy.get_ylabel(), loss.get_ylabel()) == ("validation accuracy", "validation loss")
    assert accuracy.get_xscale() == loss.get_xscale() == "log"
    assert len(loss.lines) == 2
    assert list(accuracy.lines[-1].get_ydata()) == [0.92, 0.92]
    assert 0.5 < accuracy.get_ylim()[0] < 0.9


@pytest.mark.slow
@pytest.mark.parametrize("name", ["overview", "convergence_time", "sensitivity"])
def test_an_unstable_run_does_not_set_the_axis(race, name):
    write_run(race, "adag", rate=1, spike=1e6)
    write_run(race, "adag", rate=1, spike=1e5, seed=1)
    assert distopt.plot(race, names=name, metric="loss")[name].axes[0].get_ylim()[1] < 1.5


@pytest.mark.slow
def test_an_unstable_run_alone_is_drawn_whole(tmp_path):
    write_run(tmp_path, "adag", spike=1e6)
    assert distopt.plot(tmp_path, names="overview", metric="loss")["overview"].axes[0].get_ylim()[1] > 1e6


@pytest.mark.slow
def test_staleness_has_a_row_per_method_and_a_column_per_workload(tmp_path):
    folders.sweep(tmp_path, ["adag", "agn"], workers=(16, 4))
    figure = distopt.plot(tmp_path, names="staleness")["staleness"]
    assert figure.axes[0].get_subplotspec().get_geometry()[:2] == (2, 2)
    expected = [f"{name}, {workers} workers" for name in ("ADAG", "AGN") for workers in (4, 16)]
    assert [axes.get_title("left") for axes in figure.axes] == expected
