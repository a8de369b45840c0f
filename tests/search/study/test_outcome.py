"""What a study concludes, on searches that are made up."""

import json
import math
import re
from dataclasses import replace
from html import escape

import pandas as pd
import pytest

import distopt
from distopt.analysis.comparison.compare import compare_runs
from distopt.analysis.comparison.sources import gather
from distopt.analysis.tuning.pools import list_pools
from distopt.analysis.tuning.result import TuningResult
from distopt.analysis.tuning.stored_study import RESULT, write_study
from distopt.cli import main
from distopt.errors import ResultsError
from distopt.report import page, views
from distopt.report.summary import write_summary
from distopt.schema.overrides import Overrides
from distopt.system.files.spreadsheet import read_csv
from tests.search.study.results import FAST, WAN, result
from tests.search.tuning.made_up import FINAL, TIME

INF = math.inf
RESULTS = [
    result("a-wan", WAN, {"agn": (10, 11, 12), "adag": (5, 6, 5.5), "easgd": (60, 70, 65)}),
    result("b-wan", WAN, {"agn": (20, 22, 21), "adag": (10, 10.5, 11), "easgd": (90, 80, 85)}),
    result("a-fast", FAST, {"agn": (4, 5, 4.5), "adag": (9, 9.5, 9), "easgd": (INF,) * 3}),
    result("b-fast", FAST, {"agn": (4, 4.5, 4), "adag": (8, 8.5, 9)}),
]


def name_study(folder, records, **settings):
    records = [replace(record, folder=folder / record.title) for record in records]
    return TuningResult(folder, records, settings, tuple(record.title for record in records))


def read_table(folder, records, name, **settings):
    study = name_study(folder, records, **settings)
    views.write_tables(study, compare_runs(gather([study])))
    return read_csv(folder / f"{name}.csv", ["workload"])


def read_page(folder, records):
    """Return the answers of a study that was stored, and opened again."""
    write_study(name_study(folder, records))
    return page.render_markdown(compare_runs(gather([folder]).whole()))


def test_each_cluster_has_its_own_tiers():
    rows = views.tabulate_tiers(RESULTS)
    assert rows["cluster"].tolist() == ["wan, 8 workers"] * 3 + ["ethernet_10g, 8 workers"] * 2
    assert rows["optimizer"].tolist() == ["adag", "agn", "easgd", "agn", "adag"]
    assert rows["tier"].tolist() == [1, 2, 3, 1, 2]
    slower = rows.iloc[1]
    assert 1.7 < slower["slowdown_low"] < slower["slowdown"] == pytest.approx(2, abs=0.01)


@pytest.mark.parametrize("setting", [{"workers": "4"}, {"cluster.step.seconds": "2"}])
def test_clusters_of_one_name_differ_in_their_settings(setting):
    other = replace(RESULTS[1], workload=RESULTS[1].workload | setting)
    assert views.tabulate_tiers([RESULTS[0], other])["cluster"].nunique() == 2


def test_a_cluster_tells_the_median_window():
    one = result("a", WAN, {"agn": (10, 11, 12), "adag": (5, 6, 5.5)})
    windows = [Overrides({"optimizer.window": window}) for window in (32, 4, 8)]
    one.searches[:3] = [each._replace(chosen=words) for each, words in zip(one.searches, windows, strict=False)]
    rows = views.tabulate_tiers([one]).set_index("optimizer")
    assert rows.loc["agn", "window"] == 8
    assert math.isnan(rows.loc["adag", "window"])


def test_a_rival_whose_search_failed_undermines_the_winner():
    wan, fast, _ = list_pools(RESULTS)
    assert (wan.winner.name, fast.winner, fast.leaders[0].name) == ("adag", None, "agn")
    assert [finding.optimizer for finding in fast.objections] == ["easgd"]


def test_only_workloads_with_a_target_that_somebody_holds_and_with_one_cost_are_pooled():
    times = {"agn": (10,) * 2, "adag": (20,) * 2}
    solved = [result(name, WAN, times) for name in "ab"]
    unsolved = result("c", WAN, {"agn": (INF,) * 2, "adag": (5, INF)})
    (pool,) = list_pools([*solved, unsolved, result("d", WAN, times, goal=FINAL)])
    assert pool.find_place("adag").gap.interval.value == pytest.approx(2)
    assert list_pools([solved[0], result("b", WAN, times, goal=TIME._replace(axis="updates"))]) == []


@pytest.mark.parametrize("order", [("agn", "adag"), ("adag", "agn")])
def test_a_race_has_the_geometric_mean_and_the_verdict_of_the_one_rule(tmp_path, order):
    times = [{"agn": (5, 6), "adag": (10, 13)}, {"agn": (2, 2), "adag": (16, 15)}]
    records = [result(f"w{i}", WAN, {name: own[name] for name in order}) for i, own in enumerate(times)]
    (race,) = read_table(tmp_path, records, "races").to_dict("records")
    of_agn = (10 / 5 * 13 / 6 * 16 / 2 * 15 / 2) ** (1 / 4)
    assert (race["optimizer"], race["other"], race["workloads"], race["verdict"]) == (*order, 2, "behind")
    assert race["speed_ratio"] == pytest.approx(of_agn if order[0] == "agn" else 1 / of_agn, rel=1e-5)
    assert race["speed_ratio_low"] < race["speed_ratio"] < race["speed_ratio_high"]


def test_the_ranking_has_the_profile_of_compare_and_the_speed_over_the_reference(tmp_path):
    ranking = read_table(tmp_path, RESULTS[:2], "ranking", reference="easgd").set_index("optimizer")
    assert list(ranking.index) == ["adag", "agn", "easgd"]
    assert ranking["score"].tolist() == pytest.approx([1, 2 / 3, 0], abs=0.01)
    assert ranking["speed_ratio"].tolist() == pytest.approx([9.8, 4.9, math.nan], abs=0.05, nan_ok=True)


def test_final_values_are_those_of_a_contender_less_those_of_the_reference(tmp_path):
    record = result("a", WAN, {"agn": (0.9, 0.8), "adag": (0.7, 0.5)}, goal=FINAL)
    record.searches[:] = [
        search._replace(final=tuple(score._replace(last=score.value) for score in search.final))
        for search in record.searches
    ]
    rows = read_table(tmp_path, [record], "workloads", reference="adag").set_index("optimizer")
    assert rows.loc["agn", ["final", "difference"]].tolist() == pytest.approx([0.85, 0.25])
    assert math.isnan(rows.loc["adag", "difference"])


def test_the_map_gives_no_ratio_that_is_only_a_bound(tmp_path):
    study = name_study(tmp_path, [result("a", WAN, {"agn": (10, 10, 10), "adag": (1, 1, INF), "easgd": (20,) * 3})])
    figure = views.plan_figures(study, compare_runs(gather([study])))["map"]()
    assert [text.get_text() for text in figure.axes[0].texts] == ["1", "2", "–"]


def test_a_pair_on_one_workload_gets_one_answer(tmp_path):
    text = read_page(tmp_path, [result("a", WAN, {"agn": (10,) * 3, "adag": (2,) * 3})])
    assert re.findall(r"^- (.*)", text, re.MULTILINE) == ["ADAG wins. Behind: AGN takes 5.0 times as long."]


def test_the_page_has_each_workload_each_cluster_and_all(tmp_path):
    text = read_page(tmp_path, RESULTS)
    assert text.startswith("# Who?\n")
    assert "- a-fast: AGN leads. Behind: ADAG takes 2.0 times as long. EASGD misses the target" in text
    assert "- wan, 8 workers: ADAG wins. Behind: AGN takes 2.0 times as long, and EASGD 9.8 times." in text
    assert re.search(r"- all workloads: AGN leads\. Level, within 25 %: ADAG\.", text)
    assert re.search(r"\| EASGD \| 9\.78 \[.*\] \| – \| – \|", text)


@pytest.mark.parametrize(("workloads", "title"), [(2, "ADAG (as AGN)"), (1, "ADAG")])
def test_a_pool_names_the_special_case_that_all_its_workloads_chose(tmp_path, workloads, title):
    records = [replace(record, special={"adag": {"agn": 3}}) for record in RESULTS[:workloads]]
    assert f"- {title} wins" in read_page(tmp_path, [*records, *RESULTS[workloads:2]])


def test_a_workload_that_nobody_solved_has_no_winner(tmp_path):
    text = read_page(tmp_path, [result(name, WAN, {"agn": (INF,) * 2, "adag": (INF,) * 2}) for name in "ab"])
    assert text.count("AGN and ADAG miss the target") == 2
    assert "**" not in text


@pytest.mark.slow
def test_two_studies_are_not_pooled_with_each_other(tmp_path):
    write_study(name_study(tmp_path / "one", RESULTS[:2]))
    text = read_page(tmp_path / "two", RESULTS[2:])
    assert "of two" not in text
    text = page.render_markdown(compare_runs(gather([tmp_path, tmp_path / "one"]).whole()))
    assert re.findall(r"^- (.* workers.*?):", text, re.MULTILINE) == [
        "wan, 8 workers of one",
        "ethernet_10g, 8 workers of two",
    ]


@pytest.mark.slow
def test_names_stay_text_on_the_page_and_in_the_tables(tmp_path):
    names = ["=1+1", "007", "NA", "<i>*a* $x_$"]
    records = [result(name, WAN, {"agn": (10, 11, 12), "adag": (5, 6, 5.5), "easgd": (INF,) * 3}) for name in names]
    write_summary(name_study(tmp_path, records))
    html = (tmp_path / "study.html").read_text(encoding="utf-8")
    assert all(f'<p class="statement">{escape(name)}: ADAG' in html for name in names)
    assert "<h3>Performance profile</h3>" in html
    assert {path.stem for path in tmp_path.glob("*.png")} == {"map", "times", "profile"}
    assert not any("\n=" in path.read_text(encoding="utf-8") for path in tmp_path.glob("*.csv"))
    assert read_csv(tmp_path / "findings.csv", ["workload"])["workload"].tolist() == names


@pytest.mark.slow
@pytest.mark.parametrize("command", ["compare", "compare --table profile", "report", "report --archive", "plot"])
def test_commands_open_a_study_from_its_searches_alone(tmp_path, command):
    write_study(name_study(tmp_path, RESULTS))
    (tmp_path / "study.format.json").unlink()
    assert main([*command.split(), str(tmp_path)]) == 0


def test_another_goal_needs_the_runs(tmp_path):
    write_study(name_study(tmp_path, RESULTS[:1]))
    assert len(distopt.compare(tmp_path, target=TIME.target)) == 3
    with pytest.raises(ResultsError, match="its runs were removed, so it shows only the time to test accuracy"):
        distopt.compare(tmp_path, target=0.5)


@pytest.mark.parametrize("damage", [{"name": "../elsewhere"}, {"sources": 3}, None])
def test_a_damaged_result_is_named_with_its_remedy(tmp_path, damage):
    write_study(name_study(tmp_path, RESULTS[:1]))
    (workload,) = json.loads((tmp_path / RESULT).read_text())["workloads"]
    workloads = [workload | {"study": workload["study"] | damage}] if damage else []
    (tmp_path / RESULT).write_text(json.dumps({"workloads": workloads}))
    with pytest.raises(ResultsError, match=r"searches: its result cannot be read .*repeat the study's command"):
        distopt.compare(tmp_path)


def test_a_missed_search_counts_as_slower_than_a_late_one(tmp_path):
    times = {"agn": (10, 10, INF), "adag": (10, 10, 80), "easgd": (10, INF, INF)}
    rows = read_table(tmp_path, [result("a", WAN, times)], "workloads")
    assert rows["optimizer"].tolist() == ["adag", "agn", "easgd"]
    assert rows["time_to_target_s"].tolist() == pytest.approx([20, (100 * TIME.horizon) ** (1 / 3), INF], rel=1e-5)
    assert not [name for name in pd.read_csv(tmp_path / "workloads.csv") if name.startswith("p_")]


def test_a_linked_copy_of_a_workload_shortens_no_interval_of_the_tiers():
    times = {"agn": (5, 6, 7), "adag": (10, 8, 16)}
    apart = [result(name, WAN, times) for name in "ab"]
    linked = [result("a", WAN, times, sources=("b",)), result("b", WAN, times, sources=("a",))]
    alone, independent, together = (
        views.tabulate_tiers(each).loc[1, "slowdown_high"] for each in (apart[:1], apart, linked)
    )
    assert independent < together == pytest.approx(alone)
