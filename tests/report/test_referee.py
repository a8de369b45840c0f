"""What a comparison says of other targets, of averaged weights, and of the edges of a grid."""

import numpy as np
import pytest

from distopt.analysis.tuning.record import Record
from distopt.runs.results import load
from scripts.tools import folders
from tests.report.comparison.curves import TIMES, read_caveats, read_statements, write_run
from tests.search.tuning.made_up import TIME, search


@pytest.mark.slow
def test_a_weak_rival_lowers_no_default_target_and_a_low_given_one_is_noticed(tmp_path):
    write_run(tmp_path, "adag", 0.85, 4)
    write_run(tmp_path, "agn", 0.95, 6)
    assert "order" not in read_caveats(tmp_path)
    folders.write(
        tmp_path / "slow", settings=folders.config("dynsgd"), eval_rows=draw_curve([0, 1, 2, 20], [0.1, 0.8, 0.8, 0.8])
    )
    assert read_statements(tmp_path, target=0.8)[0].startswith("DynSGD leads")
    assert read_caveats(tmp_path, target=0.8)["order"] == (
        "The order changes: ADAG leads at the harder target 0.85; rank by it with target=0.85"
    )
    assert read_statements(tmp_path)[0].startswith("ADAG leads")


@pytest.mark.parametrize(("steady_s", "is_said"), [(12, True), (13.9, False)])
def test_a_sweep_has_no_luck_so_a_small_change_of_the_order_is_said(tmp_path, steady_s, is_said):
    curves = {"adag": draw_curve([0, 1, 14], [0.1, 0.8, 0.9]), "agn": draw_curve([0, steady_s], [0.1, 0.9])}
    for name, rows in curves.items():
        folders.write(tmp_path / name, settings=folders.config(name), eval_rows=rows)
    assert ("AGN leads at the harder target 0.8961" in read_caveats(tmp_path, target=0.8).get("order", "")) == is_said


def draw_curve(times, values, **others):
    columns = {
        name: np.repeat(np.interp(TIMES, times, each), 2) for name, each in {"accuracy": values, **others}.items()
    }
    return folders.evals(points=len(TIMES)).assign(**columns, loss=1 - columns["accuracy"])


def question(folder, curves):
    """Return the findings on a tuning whose contenders have the given evaluations with six seeds."""
    goal, runs, searches = TIME._replace(within=20, horizon=20), {}, []
    for name, rows in curves.items():
        configs = [folders.config(name, seed, evaluate={"average": "polynomial"}) for seed in range(6)]
        own = [load(folders.write(folder / f"{name}{each['seed']}", settings=each, eval_rows=rows)) for each in configs]
        runs |= {run.folder: run for run in own}
        searches.append(search(name, 1, final=tuple(map(goal.score, own))).stored)
    record = Record(folder, {"workers": "4", "launcher.name": "sim"}, goal, searches)
    return [finding.words for finding in record.audit_runs(runs)]


@pytest.mark.slow
def test_a_tuning_names_who_leads_at_an_easier_target(tmp_path):
    steady, early = draw_curve([0, 8, 20], [0.1, 0.9, 0.9]), draw_curve([0, 1, 14], [0.1, 0.7, 0.81])
    assert question(tmp_path, {"a": steady, "b": early}) == [
        "the order changes: b leads at the easier target 0.45; rank by it with target=0.45"
    ]


@pytest.mark.slow
@pytest.mark.parametrize(("averaged_s", "fact"), [(2, "b leads"), (6, "b closes most of its gap"), (12, None)])
def test_a_tuning_names_who_gains_from_averaged_weights(tmp_path, averaged_s, fact):
    def reach(raw_s, average_s):
        lines = [np.interp(TIMES, [0, each], [0.1, 0.81]) for each in (raw_s, average_s)]
        return draw_curve(TIMES, lines[0], average_accuracy=lines[1])

    remedy = "rank by them with evaluate.average=polynomial metric=average_accuracy"
    expected = [f"with averaged weights, {fact}; {remedy}"] if fact else []
    assert question(tmp_path, {"a": reach(4, 4), "b": reach(12, averaged_s)}) == expected


@pytest.mark.slow
@pytest.mark.parametrize(
    ("key", "values", "best", "is_edge"),
    [
        ("learning_rate", (0.1, 0.2, 0.4), 0.4, True),
        ("learning_rate", (0.1, 0.2, 0.4), 0.1, True),
        ("learning_rate", (0.1, 0.2, 0.4), 0.2, False),
        ("b1", (0, 0.5), 0, False),
        ("period", (1, 4), 1, False),
        ("period", (2, 4), 2, True),
    ],
)
@pytest.mark.parametrize("optimizers", [["agn"], ["agn", "adag"]])
def test_a_sweep_names_a_best_value_on_an_edge(tmp_path, optimizers, key, values, best, is_edge):
    for name in optimizers:
        for value in values:
            write_run(tmp_path, name, arrival_s=4 if value == best else 8, local={"name": "adam", key: value})
    caveat = read_caveats(tmp_path).get("edge", "")
    assert caveat.endswith(f"an edge of what was tried (local.{key}={best}).") == is_edge == bool(caveat)


@pytest.mark.slow
def test_merged_edges_still_name_their_settings(tmp_path):
    for name, rates in (("agn", (0.1, 0.2)), ("adag", (0.3, 0.4))):
        for rate in rates:
            write_run(tmp_path, name, arrival_s=1 / rate, rate=rate)
    assert read_caveats(tmp_path)["edge"].endswith("an edge of what was tried (local.learning_rate).")
