"""A law on generated results: bold cell, sentence, figure and JSON name the same leaders, and the same gaps."""

import json
import math
import re
from itertools import product

import numpy as np
import pytest

import distopt
from distopt.analysis.comparison import grid
from distopt.analysis.comparison.compare import compare_runs
from distopt.analysis.comparison.contests import select_best
from distopt.analysis.comparison.sources import gather
from distopt.analysis.tuning.record import Record
from distopt.analysis.tuning.result import TuningResult
from distopt.commands.best import render_best
from distopt.records import ACCURACY, LOSS
from distopt.report.answer.screen import render_screen
from distopt.report.figures import over_setting, sensitivity
from distopt.report.page.answers import list_answers
from scripts.tools import folders
from tests.report.comparison.curves import TIMES, write_run
from tests.search.tuning.made_up import FINAL, TIME, search

pytestmark = pytest.mark.slow

TITLES = {"adag": "ADAG", "agn": "AGN", "diloco": "DiLoCo"}
NAME = "|".join(TITLES.values())
INF = math.inf


def generate_sweep(folder, rng):
    """Write runs with ties, misses, divergences and unequal seeds. Return each title's best time and final accuracy."""
    times, finals = {}, {}
    for name, rate in product(TITLES, (0.1, 0.2)):
        final, arrival_s = rng.choice([0.6, 0.85, 0.95]), rng.choice([4, 12])
        runs = []
        for seed in range(rng.integers(1, 4)):
            has_diverged, own_s = rng.random() < 0.2, arrival_s * rng.choice([1, 1, 1.5])
            facts = folders.info("diverged" if has_diverged else "done")
            write_run(folder, name, final, own_s, rate, facts, seed=seed)
            at_target = TIMES[np.interp(TIMES, [0, own_s], [0.1, final]) >= 0.8]
            runs.append((INF if has_diverged else min(at_target, default=INF), has_diverged))
        seconds, diverged = zip(*runs, strict=True)
        times.setdefault(TITLES[name], []).append((0, np.median(seconds)))
        finals.setdefault(TITLES[name], []).append((2, INF) if all(diverged) else (any(diverged), -final))
    return [{title: min(costs) for title, costs in each.items()} for each in (times, finals)]


def find_leaders(costs):
    """`costs` has a demotion and a cost by title."""
    return {title for title, cost in costs.items() if cost == pytest.approx(min(costs.values())) and cost[1] < INF}


def check_tables_and_sentences(comparison, costs, is_timed):
    leaders = find_leaders(costs)
    document = json.loads(render_best(comparison, "json", is_timed))
    rows = {TITLES[row["contender"]]: row for row in document["rows"]}
    quantity, statement = document["quantity"], document["notes"][0]
    assert {title for title, row in rows.items() if row[f"{quantity} best"]} == leaders
    assert set(re.findall(rf"\| ({NAME}) \| \*\*", render_best(comparison, "markdown", is_timed))) == leaders

    lead = re.match(r"(.*?) (leads|wins|are tied)", statement)
    assert set(re.findall(NAME, lead[1] if lead else "")) == leaders
    assert sorted(set(re.findall(NAME, statement))) == sorted(costs), "everybody is placed"
    for title, gap in re.findall(rf"({NAME}) (?:takes |ends )?([\d.]+) (?:times|lower|higher)", statement):
        value, best = rows[title][quantity], rows[min(leaders)][quantity]
        cost, least = costs[title][1], min(costs.values())[1]
        expected = cost / least if is_timed else cost - least
        assert (value / best if is_timed else abs(value - best)) == pytest.approx(expected)
        assert float(gap) == pytest.approx(expected, rel=0.05)

    answer = list_answers(comparison)[0 if is_timed else -1]
    assert answer["statements"] == [statement]
    assert {answer["table"].rows[row][0] for row, _ in answer["table"].bold} == leaders
    return statement


def check_screen(comparison, costs, statement):
    screen = render_screen(comparison, [])
    assert set(re.findall(rf"^({NAME}) .* \*", screen, re.MULTILINE)) == find_leaders(costs)
    assert statement in " ".join(screen.split())


@pytest.mark.parametrize("seed", range(12))
def test_a_sweep_has_one_ranking(tmp_path, seed):
    times, finals = generate_sweep(tmp_path, np.random.default_rng(seed))
    goal = {"metric": "loss", "target": 0.2} if seed % 2 else {"metric": "accuracy", "target": 0.8}
    comparison = compare_runs(gather([tmp_path]), **goal)
    check_screen(comparison, times, check_tables_and_sentences(comparison, times, is_timed=True))
    statement = check_tables_and_sentences(comparison, finals, is_timed=False)
    assert ("lower" if seed % 2 else "higher") not in statement

    axes = distopt.plot(tmp_path, names="overview", **goal)["overview"].axes[0]
    thick = " ".join(line.get_label() for line in axes.lines if line.get_linewidth() > 1)
    assert {TITLES[name] for name in re.findall("|".join(TITLES), thick.lower())} == find_leaders(times)


@pytest.mark.parametrize(("seed", "searches"), list(product(range(9), (1, 3))))
def test_a_tuning_has_one_ranking(tmp_path, seed, searches):
    rng = np.random.default_rng(seed)
    goal = [TIME, FINAL._replace(metric=ACCURACY), FINAL._replace(metric=LOSS)][seed % 3]
    is_timed = goal.target is not None
    tuned, costs = [], {}
    for name, title in TITLES.items():
        factors = rng.choice([1, 1.5, goal.worst], (searches, 1), p=[0.7, 0.15, 0.15])
        scores = rng.choice([10, 25]) * factors * [1, 1.1, 1.3]
        tuned += [search(name, *values, number=i) for i, values in enumerate(scores)]
        cost = np.exp(np.log(np.median(scores, axis=1)).mean()) if is_timed else goal.sign * scores.mean()
        costs[title] = (0, cost)
    result = TuningResult(tmp_path, [Record(tmp_path, {"workers": "2", "launcher.name": "sim"}, goal, tuned)])
    comparison = compare_runs(gather([result]))
    statement = check_tables_and_sentences(comparison, costs, is_timed)
    check_screen(comparison, costs, statement)
    assert re.findall(r"(\w+) wins", statement) == ([TITLES[result.winner]] if result.winner else [])

    (axes,) = distopt.plot(result, names="tuning")["tuning"].axes
    rows = [label.get_text() for label in axes.get_yticklabels()]
    assert {rows[text.get_position()[1]] for text in axes.texts if text.get_weight() == "bold"} == find_leaders(costs)
    for line in axes.lines:
        (value,), (row,) = line.get_data()
        assert line.get_marker() == "x" or value == pytest.approx(abs(costs[rows[row]][1]))


@pytest.mark.parametrize("seed", range(6))
def test_grids_and_figures_choose_the_best_setting_of_the_ranking(tmp_path, seed):
    rng = np.random.default_rng(seed)
    for workers, window, rate in product((2, 4), (1, 8), (0.1, 0.2, 0.4)):
        final, arrival_s = rng.choice([0.85, 0.9, 0.95]), rng.choice([4, 8, 12])
        for number, status in enumerate(["done", rng.choice(["done", "diverged"])]):
            settings = {"workers": workers, "seed": number, "optimizer": {"name": "agn", "window": window}}
            write_run(tmp_path, "agn", final, arrival_s, rate, folders.info(status), **settings)
    comparison = compare_runs(gather([tmp_path]), target=0.8)
    ((group, rows),) = comparison.parts
    by_runs = dict(zip((each.runs for each in group.configurations), rows.to_dict("records"), strict=True))

    def find_best(is_timed, **wanted):
        members = [each for each in group.configurations if wanted.items() <= by_runs[each.runs].items()]
        goal = comparison.goals[0] if is_timed else comparison.goals[0]._replace(target=None)
        return by_runs[select_best(members, goal, lambda _: "")[0].runs]

    for workers, row in zip((2, 4), comparison.sensitivity.to_dict("records"), strict=True):
        best = find_best(False, workers=workers)
        assert row["best_setting"] == f"learning_rate={best['local.learning_rate']} window={best['optimizer.window']}"
    for (workers, window), final in grid.over_grid(group, rows)["agn"].stack().items():
        assert final == find_best(False, workers=workers, **{"optimizer.window": window})["final"]
    for row in grid.fastest(grid.located(group, rows), ["workers"]).to_dict("records"):
        assert row["time"] == find_best(True, workers=row["workers"])["time_to_hold_s"]
    for column in ("final", "time_to_hold_s"):
        _, points = over_setting.read_result(rows, column, group.configurations)
        chosen = over_setting.select_best(points.assign(line="", x=rows["workers"].to_numpy()))
        expected = [find_best(column != "final", workers=workers)["configuration"] for workers in (2, 4)]
        assert sorted(rows["configuration"].iloc[chosen.index]) == sorted(expected)
    (kept,) = sensitivity._select_best_grids(list(grid.grids(group, rows)))
    assert find_best(False)["final_order"] in kept.rows["final_order"].tolist()


def test_a_setting_that_diverges_is_not_near_the_best(tmp_path):
    for rate, final, status in ((0.1, 0.9, "done"), (0.2, 0.902, "diverged"), (0.4, 0.899, "done")):
        write_run(tmp_path, "agn", final, rate=rate)
        write_run(tmp_path, "agn", final, rate=rate, facts=folders.info(status), seed=1)
    (row,) = compare_runs(gather([tmp_path])).sensitivity.to_dict("records")
    assert (row["best_setting"], row["within_0.05"]) == ("learning_rate=0.1", pytest.approx(2 / 3))
