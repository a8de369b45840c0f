"""What a study concludes, on searches that are made up."""

import math
import re
from dataclasses import replace

import pandas as pd
import pytest

from distopt.analysis.study.clusters import rank_cluster
from distopt.analysis.study.outcome import tabulate_study
from distopt.config import compose, validate
from distopt.report.figures.cluster_map import map_figure
from distopt.report.study import write_study
from distopt.schema.overrides import Overrides
from distopt.search.study import advice
from distopt.search.study.families import family
from distopt.search.tuning.conditions import conditions
from tests.search.study.results import FAST, WAN, result
from tests.search.tuning.made_up import TIME

INF = math.inf


@pytest.fixture(scope="module")
def results():
    return [
        result("a-wan", WAN, {"agn": (10, 11, 12), "adag": (5, 6, 5.5), "easgd": (60, 70, 65)}),
        result("b-wan", WAN, {"agn": (20, 22, 21), "adag": (10, 10.5, 11), "easgd": (90, 80, 85)}),
        result("a-fast", FAST, {"agn": (4, 5, 4.5), "adag": (9, 9.5, 9), "easgd": (INF,) * 3}),
        result("b-fast", FAST, {"agn": (4, 4.5, 4), "adag": (8, 8.5, 9)}, {"easgd": "optimizer=easgd: cannot"}),
    ]


@pytest.fixture(scope="module")
def found(results):
    return tabulate_study(results)


@pytest.mark.slow
def test_each_cluster_has_its_own_tiers(found):
    rows = found.tiers.set_index(["cluster", "optimizer"])
    assert [*rows.index] == [("fast", "agn"), ("fast", "adag"), ("wan", "adag"), ("wan", "agn"), ("wan", "easgd")]
    assert rows["tier"].tolist() == [1, 2, 1, 2, 3]
    assert rows.loc[("wan", "agn"), ["workloads", "round_steps"]].tolist() == [2, 12]
    slower = rows.loc["wan", "agn"]
    assert 1.7 < slower["slowdown_low"] < slower["slowdown"] == pytest.approx(2, abs=0.01)


def test_a_cluster_tells_the_median_window_and_the_family():
    one = result("a", WAN, {"agn": (10, 11, 12), "adag": (5, 6, 5.5)})
    windows = [Overrides({"optimizer.window": window}) for window in (32, 4, 8)]
    tuned = list(one.record.searches)
    tuned[:3] = [each._replace(chosen=words) for each, words in zip(tuned, windows, strict=False)]
    one = one._replace(record=replace(one.record, searches=tuned), families={"agn": "asynchronous"})
    rows = tabulate_study([one]).tiers.set_index("optimizer")
    assert rows.loc["agn", ["family", "window"]].tolist() == ["asynchronous", 8]
    assert math.isnan(rows.loc["adag", "window"])


@pytest.mark.parametrize(
    ("optimizer", "expected"),
    [
        ("synchronous", "synchronous SGD"),
        ("diloco", "local SGD"),
        ("fedbuff", "asynchronous"),
        ("backup", "semi-synchronous"),
        ("sgp", "gossip"),
        ("halos", "hierarchical"),
    ],
)
def test_the_family_follows_from_the_rules(optimizer, expected):
    assert family(validate(compose([f"optimizer={optimizer}", "workers=8"]))) == expected


@pytest.mark.slow
def test_a_rival_whose_search_failed_undermines_the_winner(results):
    wan, fast = rank_cluster(results[:2]), rank_cluster(results[2:])
    assert (wan.winner.name, fast.winner, fast.leaders[0].name) == ("adag", None, "agn")
    assert [finding.optimizer for finding in fast.objections] == ["easgd"]


@pytest.mark.slow
def test_a_search_is_one_pair_however_many_seeds_it_has(found):
    races = found.races.set_index(["optimizer", "other"])
    assert races.loc[("agn", "adag"), ["workloads", "pairs"]].tolist() == [4, 12]
    assert races.loc[("agn", "easgd"), ["pairs", "p_value"]].tolist() == pytest.approx([9, 2 / 2**9])


@pytest.mark.slow
def test_one_search_is_a_screening():
    workloads = [result(name, WAN, {"agn": (10,), "adag": (2,)}) for name in "abc"]
    assert rank_cluster(workloads).winner is None
    found = tabulate_study(workloads)
    assert found.tiers["slowdown_low"].isna().all()
    assert "screening" in map_figure(found.tiers).axes[0].get_xticklabels()[0].get_text()


def read_page(folder, workloads):
    write_study(folder, "who?", workloads, len(workloads))
    return (folder / "study.md").read_text(encoding="utf-8")


@pytest.mark.slow
def test_a_pair_on_one_workload_gets_one_answer(tmp_path):
    page = read_page(tmp_path, [result("a", WAN, {"agn": (10,) * 3, "adag": (2,) * 3})])
    assert re.findall(r"^- (.*)", page, re.MULTILINE) == ["ADAG wins. Behind: AGN takes 5.0 times as long."]
    assert "sign test" not in page


@pytest.mark.slow
def test_what_did_not_work_is_told(results, tmp_path):
    page = read_page(tmp_path, results[2:])
    assert "a-fast: AGN leads. Behind: ADAG takes 2.0 times as long. EASGD misses the target." in page
    assert "easgd cannot run on b-fast: optimizer=easgd: cannot" in page


def test_a_workload_that_nobody_solved_has_no_winner(tmp_path):
    page = read_page(tmp_path, [result(name, WAN, {"agn": (INF,) * 2, "adag": (INF,) * 2}) for name in "ab"])
    assert page.count("AGN and ADAG miss the target.") == 3
    assert "**" not in page


def test_conditions_are_in_units_of_a_step():
    words = ["model=booth", "dataset=none", "steps=1", "workers=4", "cluster.step.law=exponential"]
    found = conditions(validate(compose([*words, "cluster.network.up.latency_s=0.05"])))
    assert found.communication == pytest.approx(5)
    assert found.inequality == pytest.approx(1 + 1 / 2 + 1 / 3 + 1 / 4, rel=0.1)  # the largest of four


@pytest.mark.slow
def test_the_page_shows_each_time_in_one_figure(results, tmp_path):
    write_study(tmp_path, "who?", results[::2], 4)
    assert re.findall(r"\((\w+)\.svg\)", (tmp_path / "study.md").read_text()) == ["map"]
    assert (tmp_path / "times.svg").is_file()


@pytest.mark.slow
def test_advice_comes_from_the_nearest_workload(results, tmp_path):
    write_study(tmp_path, "who?", results, 4)
    assert (tmp_path / "map.svg").is_file()
    assert pd.read_csv(tmp_path / "findings.csv").iloc[:, :3].to_numpy().tolist() == [["a-fast", "failed", "easgd"]]
    ranks = advice.read(tmp_path)
    far, near = (
        advice.nearest(Overrides.parse(["workers=16", f"cluster={name}"]), ranks) for name in ("wan", "homogeneous")
    )
    assert (far.name, [*far.rows.index], far.factors["workers"]) == ("a-wan", ["adag", "agn", "easgd"], 2)
    assert far.rows.loc["adag", "setting"] == "optimizer=adag"
    assert near.rows.loc["easgd"].tolist() == [INF, "failed", ""]


@pytest.mark.slow
def test_names_stay_text_on_the_page_and_come_back_from_the_tables(tmp_path):
    names, odd = ["=1+1", "007", "NA", "*a* $x_$"], "agn cluster.name=_b_"
    found = [result(name, WAN, {odd: (10, 11, 12), "adag": (5, 6, 5.5), "easgd": (INF,) * 3}) for name in names]
    html = write_study(tmp_path, "a `b` *c*?", found, 4).read_text(encoding="utf-8")
    assert all(f"<h3>{name}</h3>" in html for name in names)
    assert "<h1>A `b` *c*?</h1>" in html
    assert not any(f"<em>{word}</em>" in html for word in "abc")
    assert not any("\n=" in path.read_text(encoding="utf-8") for path in tmp_path.glob("*.csv"))
    ranks = advice.read(tmp_path)
    assert [*ranks.workloads] == names
    assert [*ranks.rows.query("optimizer == 'easgd'")["findings"]] == ["failed"] * 4


def test_a_missed_search_counts_as_slower_than_a_late_one():
    times = {"agn": (10, 10, INF), "adag": (10, 10, 80), "easgd": (10, INF, INF)}
    rows = tabulate_study([result("a", WAN, times)]).workloads
    assert rows["optimizer"].tolist() == ["adag", "agn", "easgd"]
    assert rows["time_to_target_s"].tolist() == pytest.approx([20, (100 * TIME.horizon) ** (1 / 3), INF])


@pytest.mark.slow
def test_workloads_linked_by_transfer_count_once_per_repetition():
    a, b = (result(name, where, {"agn": (5, 6, 7), "adag": (10, 12, 14)}) for name, where in (("a", WAN), ("b", FAST)))
    columns = ["workloads", "pairs", "speed_ratio", "p_value"]
    assert tabulate_study([a, b]).races.loc[0, columns].tolist() == pytest.approx([2, 6, 2, 2 / 2**6])
    linked = [a._replace(sources=("b",)), b._replace(sources=("a",))]
    assert tabulate_study(linked).races.loc[0, columns].tolist() == pytest.approx([2, 3, 2, 2 / 2**3])


def test_opposite_misses_on_linked_workloads_are_a_tie():
    a = result("a", WAN, {"agn": (5, 6), "adag": (INF, INF)})._replace(sources=("b",))
    b = result("b", FAST, {"agn": (INF, INF), "adag": (5, 6)})._replace(sources=("a",))
    assert tabulate_study([a, b]).races.loc[0, "speed_ratio"] == 1


@pytest.mark.slow
def test_a_linked_copy_of_a_workload_shortens_no_interval_of_the_tiers():
    a, b = (result(name, WAN, {"agn": (5, 6, 7), "adag": (10, 8, 16)}) for name in "ab")
    linked = [a._replace(sources=("b",)), b._replace(sources=("a",))]
    alone, independent, together = (
        tabulate_study(each).tiers.loc[1, "slowdown_high"] for each in ([a], [a, b], linked)
    )
    assert independent < together == pytest.approx(alone)
