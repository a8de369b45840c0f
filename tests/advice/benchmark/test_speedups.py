"""The table from stored curves, against numbers worked out by hand; and paces against their formulas."""

from itertools import pairwise

import numpy as np
import pytest

from distopt.advice.benchmark import conditions, protocol
from distopt.advice.benchmark.conditions import Condition
from distopt.advice.benchmark.definition import read_benchmark
from distopt.advice.benchmark_analysis import speedups
from distopt.advice.benchmark_analysis.searches import TRAINED, Attempt
from distopt.advice.benchmark_analysis.standings import audit_rows
from distopt.advice.report.benchmark import describe_legend, list_tables
from distopt.advice.report.benchmark_figure import draw_speedups
from distopt.analysis.labels import Label
from distopt.schema.overrides import Overrides
from scripts.benchmark.placebos import RULES
from tests.advice.benchmark.searches import PROBLEM, RATIOS, make_result, make_search

TWICE = f"{RULES}:twice"


ALONE = [make_search("one worker", search, make_result(10, [10, 10], [100, 120, 140])) for search in range(2)]
LOCAL = [
    make_search("local", 0, make_result(1, [2, 31], [100, 100, 100]), make_result(16, [17, 46], [20, 20, 20])),
    make_search("local", 1, make_result(1, [2, 31], [200, 200, 200]), make_result(16, [17, 46], [10, 10, 10])),
]


def tabulate(searches, target=1.0):
    rows = speedups.tabulate_speedups(searches, ["equal"], RATIOS, target)
    return rows.assign(workers=None, label=[Label(key).to_json() for key in rows["optimizer"]])


def test_each_search_takes_its_best_window_and_seeds_are_paired():
    rows = tabulate([*LOCAL[::-1], *ALONE]).set_index(["optimizer", "ratio"])
    fast, slow = rows.loc["local", 1.0], rows.loc["local", 30.0]
    assert (fast["steps"], slow["steps"]) == ((200 + 170) / 2, (920 + 460) / 2)
    assert fast["speedup"] == pytest.approx(1200 / 185)
    assert (fast["speedup_low"], fast["speedup_high"]) == pytest.approx((1000 / 200, 1400 / 170))
    assert (slow["window"], slow["rounds"], slow["searches"]) == (16, 5, 2)
    assert rows.loc["one worker", "speedup"].tolist() == [1, 1]


def test_a_search_that_missed_counts_as_much_as_one_that_did_not():
    missed = make_search("local", 1, make_result(1, [2, 31], [None]))
    row = tabulate([*ALONE, LOCAL[0], missed]).query("optimizer == 'local'").iloc[0]
    assert (row["speedup"], row["steps"], row["basis"]) == (0, np.inf, "missed")
    assert np.isnan(row["speedup_low"])


def test_no_speed_up_is_known_where_one_worker_misses_the_target():
    alone, missed = (make_search(label, 0, make_result(1, [1, 1], [None])) for label in ("one worker", "lost"))
    assert tabulate([alone, missed, LOCAL[0]])["speedup"].isna().all()


def test_a_trained_setting_counts_only_under_its_condition():
    trained = make_search("buffered", 0, make_result(4, [None, 1], [300, 300, 300], basis=TRAINED))
    rows = tabulate([ALONE[0], trained]).assign(goal=PROBLEM.describe_goal(1))
    ((title, table, statements, _),) = list_tables(rows)
    assert title == "toy, equal: loss <= 1; one worker takes the time of 1,200 steps"
    assert table.to_numpy().tolist() == [["buffered", "–", "4.0*"]]
    assert statements == ["Ratio 1: One worker wins.", "Ratio 30: buffered leads."]


def test_rivals_are_level_open_or_behind_by_the_rule_of_a_tuning():
    base = np.array([100, 110, 120, 130, 140, 150])
    factors = {
        "first": 1,
        "near": np.linspace(1.02, 1.07, 6),
        "noisy": np.array([0.5, 0.6, 0.7, 2, 2, 2]),
        "lucky": np.linspace(1.15, 1.3, 6),  # always slower, but not by more than a search's luck
        "far": np.linspace(1.5, 1.6, 6),
        "one worker": 10,
    }
    searches = [
        make_search(label, search, make_result(1, [1, 1], [*(base * factor)]))
        for label, factor in factors.items()
        for search in range(2)
    ]
    rows = tabulate([*searches, make_search("lost", 0, make_result(1, [1, 1], [None]))])
    assert rows.query("ratio == 1")["standing"].tolist() == [
        "leads",
        "level",
        "open",
        "open",
        "behind",
        "behind",
        "behind",
    ]
    ((*_, statements, _),) = list_tables(rows.assign(goal=""))
    assert statements == [
        "Ratios 1 to 30: first leads. Level, within 25 %: near. Open: lucky and noisy may be as fast."
    ]
    ((*_, statements, _),) = list_tables(rows[rows["optimizer"].isin(["first", "far", "one worker"])].assign(goal=""))
    assert statements == ["Ratios 1 to 30: first wins."]
    ((*_, statements, _),) = list_tables(rows.assign(goal="", standing=None))
    assert statements == ["Ratios 1 to 30: first leads."], "the rows of earlier releases claim no more"


@pytest.mark.parametrize(("runs", "standing", "verb"), [(5, "untested", "leads"), (6, "behind", "wins")])
def test_too_few_runs_for_a_test_give_no_win_and_no_interval(runs, standing, verb):
    times = {"first": 100, "one worker": 1300}
    rows = tabulate([make_search(label, 0, make_result(1, [1, 1], [x] * runs)) for label, x in times.items()])
    assert rows["standing"].tolist() == ["leads", standing] * 2
    ((_, table, statements, _),) = list_tables(rows.assign(goal=""))
    assert statements == [f"Ratios 1 to 30: first {verb}."]
    assert ("[" in describe_legend(rows.assign(benchmark="toy"))) == ("[" in table["1"][0]) == (runs == 6)


def test_a_challenger_and_a_baseline_of_one_window_keep_their_inner_optimizers():
    own, challenger = make_result(4, [1, 9], [100]), make_result(4, [2, 3], [100])
    challenger = challenger._replace(setting="local=sgd optimizer.window=4")
    attempts = [Attempt(4, 12, "scored", own.setting, "adam"), Attempt(4, 0, "scored", challenger.setting, "sgd")]
    for ordered in (attempts, attempts[::-1]):
        rows = tabulate([make_search("one worker", 0, own, challenger)._replace(attempts=ordered)])
        assert rows[["inner", "challenger"]].to_numpy().tolist() == [["adam", False], ["sgd", True]]


def test_a_leader_that_lacks_a_search_is_paired_on_the_other():
    leader = make_search("first", 0, make_result(1, [1, 1], [100] * 6))
    alone = [make_search("one worker", search, make_result(1, [1, 1], [x] * 6)) for search, x in enumerate((101, 900))]
    assert tabulate([leader, *alone])["standing"].tolist() == ["leads", "level"] * 2


def test_it_says_whether_the_order_depends_on_the_target():
    sprinter = make_search("sprinter optimizer.rate=2", 0, make_result(1, [1, 1], [1000, 1000, 1000], easy=50))
    searches = [ALONE[0], LOCAL[0], sprinter]

    def audit(searches):
        targets = [[row] for row in tabulate(searches, 2.0).to_dict("records")]
        return audit_rows(tabulate(searches).assign(targets=targets, goal="", verdict=None, compressing_baseline=None))

    (finding,) = audit(searches)
    assert "(workload=toy target=2), another method leads clearly in 2 of 2 conditions" in finding.words
    assert audit(searches[:2]) == []


@pytest.mark.slow
def test_labels_of_lines_that_end_together_do_not_overlap():
    twins = [LOCAL[0]._replace(optimizer=f"twin $_{number}") for number in range(5)]
    rows = tabulate([ALONE[0], *twins]).query("optimizer != 'one worker'").assign(baseline=True)
    figure = draw_speedups([("toy", rows)], 1)
    figure.draw_without_rendering()
    boxes = sorted((text.get_window_extent() for text in figure.axes[0].texts), key=lambda box: box.y0)
    assert len(boxes) == 5
    assert all(lower.y1 <= upper.y0 + 1 for lower, upper in pairwise(boxes))
    np.testing.assert_allclose(figure.axes[0].lines[1].get_xydata(), [[1, 6], [30, 1200 / 920]])


@pytest.mark.slow
@pytest.mark.parametrize(
    ("optimizer", "models_sent"),
    [
        ("averaging", 2 * 3 / 4),  # a ring sends 2 (n - 1) / n models
        ("scaffold", 2 * 2 * 3 / 4),
        ("sgp", 1),
        ("dpsgd", 2),
        pytest.param(TWICE, 2 * 3 / 4, id="twice"),
    ],
)
def test_a_pace_is_the_window_and_what_a_link_carries(bowl, tmp_path, monkeypatch, optimizer, models_sent):
    monkeypatch.setattr("distopt.advice.search.timing.PACE_COMMITS", 80)
    bowl.write_text(bowl.read_text().replace("model=booth dataset=none", "model=logistic"))
    benchmark, output = read_benchmark(bowl), Overrides({"output": str(tmp_path)})
    entry = protocol.enter_method(benchmark, "bowl", Overrides({"optimizer": optimizer}), output)
    paces = conditions.compute_paces(benchmark, entry.plan, Overrides({"optimizer.window": 8}))
    computing = 16 if optimizer == TWICE else 8
    for ratio in benchmark.ratios:
        assert paces[Condition("homogeneous", ratio)].steps == pytest.approx(
            computing + models_sent * ratio / 2, rel=0.01
        )


def test_the_interval_is_of_ratios_of_equal_seeds():
    twice = [make_search("twice", search, make_result(1, [5, 5], [100, 120, 140])) for search in range(2)]
    row = tabulate([*ALONE, *twice]).query("optimizer == 'twice'").iloc[0]
    assert row[["speedup_low", "speedup", "speedup_high"]].tolist() == [2, 2, 2]
