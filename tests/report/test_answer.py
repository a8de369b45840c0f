"""The screen with which a comparison ends: its size, its statements and its caveats."""

import json
import re
import shlex
from dataclasses import replace
from itertools import product

import numpy as np
import pandas as pd
import pytest

from distopt.analysis.comparison.compare import compare_runs
from distopt.analysis.comparison.sources import gather
from distopt.analysis.findings import KINDS, Finding
from distopt.analysis.tuning.record import Record
from distopt.analysis.tuning.result import TuningResult
from distopt.cli import main
from distopt.commands.best import render_best
from distopt.records import Event
from distopt.report.answer.commands import wrap_command
from distopt.report.answer.screen import render_screen
from distopt.schema.overrides import Overrides
from scripts.tools import folders
from scripts.tools.manual import DOCS, read
from tests.report.comparison.curves import read_caveats, read_statements, read_table, write_run
from tests.search.tuning.made_up import TIME, search, searches

METHODS = ("synchronous", "averaging", "diloco", "adag", "downpour")
#: a made-up run that lacks these has the values of 0.11, which its command then spells out
DEFAULTS = {"budget": "shared", "clients": {"weighting": "auto"}, "checkpoint": {"seconds": "auto"}}
PATHS = ["table: …", "figures: …", "report: …", "120 runs: 120 done"]


def show(source):
    return render_screen(compare_runs(gather([source])), PATHS)


def make_record(folder, cluster, times, **more):
    tuned = [search(name, *[time_s] * 6) for name, time_s in times.items()]
    return Record(folder, {"workers": "8", "launcher.name": "sim", "cluster.name": cluster}, TIME, tuned, **more)


@pytest.mark.slow
def test_a_sweep_of_five_methods_on_two_workloads_fits_one_screen(tmp_path):
    for (i, name), workers, rate in product(enumerate(METHODS), (4, 8), (0.1, 0.2)):
        method = {"optimizer": {"name": name, "window": 2**i}, **DEFAULTS}
        write_run(tmp_path, name, arrival_s=1 + 4 * i + rate, rate=rate, spike=9 * (i > 2), workers=workers, **method)
    screen = show(tmp_path)
    assert sum(map(bool, screen.splitlines())) <= 35
    assert max(map(len, screen.splitlines())) <= 100
    assert "Caveats\n  ADAG and Downpour SGD: the only run became unstable." in screen
    assert "window 1 (synchronous SGD) or 2 (local SGD)" in " ".join(screen.split())


def test_a_caveat_keeps_workloads_with_two_settings_apart(tmp_path):
    records = []
    for cluster, workers in product(("lan", "wan"), ("4", "8")):
        findings = [] if (cluster, workers) == ("lan", "4") else [Finding("unstable", "agn", "it diverged")]
        record = make_record(tmp_path, cluster, {"adag": 10, "agn": 20}, findings=findings)
        records.append(replace(record, workload={**record.workload, "workers": workers}))
    screen = " ".join(show(TuningResult(tmp_path, records)).split())
    assert "AGN on (lan, 8 workers), (WAN, 4 workers) and (WAN, 8 workers): it diverged." in screen


def test_caveats_are_merged_ordered_and_counted(tmp_path):
    times = {"adag": 10, "agn": 20, "diloco": 30}
    of_both = [Finding("past_best", "agn", "it rose"), Finding("failed", "agn", "9 of 10 trials failed")]
    of_both.append(Finding("edge", "diloco", "x=1", ("x",)))
    of_wan = [Finding("edge", "agn", "y=2", ("y",)), Finding("unstable", "agn", "it diverged")]
    records = [make_record(tmp_path, "lan", times, findings=of_both)]
    records.append(make_record(tmp_path, "wan", times, findings=of_both + of_wan))
    result = TuningResult(tmp_path, records)
    assert show(result).split("\n\n")[-2].splitlines() == [
        "Caveats (1 more in the report)",
        "  AGN on WAN: it diverged.",
        "  DiLoCo, and AGN on WAN: the best setting lies on an edge of what was tried (x, y).",
        "  AGN: 9 of 10 trials failed.",
    ]
    notes = json.loads(render_best(compare_runs(gather([result])), "json", is_timed=True))["notes"]
    assert notes[-4:] == ["DiLoCo: x=1", "AGN on WAN: y=2", "AGN: 9 of 10 trials failed.", "AGN: it rose."]


def test_a_method_is_not_tied_with_itself(tmp_path):
    record = make_record(
        tmp_path, "wan", {"diloco": 10, "averaging": 10}, findings=[Finding("rounds", "diloco", "few")]
    )
    assert "DiLoCo and local SGD are tied." in show(TuningResult(tmp_path, [record]))
    diloco, averaging = record.searches
    searches = [diloco._replace(included={"averaging": averaging.chosen}), averaging]
    screen = show(TuningResult(tmp_path, [replace(record, searches=searches, special={"diloco": {"averaging": 1}})]))
    assert "Local SGD leads. DiLoCo adds nothing to local SGD." in screen
    assert "removed. Local SGD had " in screen
    assert "few" not in screen


@pytest.mark.parametrize(
    ("tuned", "verdict"),
    [
        pytest.param(
            [*searches("adag", 10, 10, 10), *searches("agn", 10.5, 10.6, 10.7)],
            "Level, within 25 %: AGN.",
            id="within a tier",
        ),
        pytest.param(
            [search("adag", *[10] * 6), search("agn", 9, *[20] * 5)],
            "Open: AGN may be as fast; final_seeds=12 may decide.",
            id="faster with one seed",
        ),
    ],
)
def test_a_tuned_rival_may_be_level(tmp_path, tuned, verdict):
    result = TuningResult(tmp_path, [replace(make_record(tmp_path, "wan", {}), searches=tuned)])
    assert f"ADAG leads. {verdict}" in show(result)
    assert result.winner is None


def test_of_settings_that_all_miss_the_one_that_ends_best_is_shown(tmp_path):
    write_run(tmp_path, "agn")
    for rate, final in ((0.1, 0.3), (0.2, 0.7)):
        write_run(tmp_path, "adag", final, rate=rate)
    assert read_statements(tmp_path, target=0.8) == ["AGN leads. ADAG misses the target, ending at 0.7."]


@pytest.mark.parametrize(("final", "is_told"), [(0.78, True), (0.8, False)])
def test_a_rival_that_holds_the_target_and_ends_short_of_it_is_told(tmp_path, capsys, final, is_told):
    for name, accuracies in {"agn": [0.1, 0.9, 0.9, 0.9], "adag": [0.1, 0.9, 0.9, final]}.items():
        times = np.repeat([0.0, 1.0 if name == "adag" else 2.0, 4.0, 9.0], 2)
        rows = folders.evals(points=4).assign(time_s=times, accuracy=np.repeat(accuracies, 2))
        folders.write(tmp_path / name, settings=folders.config(name), eval_rows=rows)
    (statement,) = read_statements(tmp_path, target=0.8)
    assert statement.startswith("ADAG leads.")
    assert re.findall(r"\w+ falls back.*", statement) == ["ADAG falls back, ending at 0.78."] * is_told
    assert main(["compare", str(tmp_path), "--target", "0.8"]) == 0
    assert ("ADAG *" in capsys.readouterr().out) == is_told


@pytest.mark.parametrize(
    ("finals", "is_told"), [([0.9, 0.9, 0.9, 0.91], True), ([0.9, 0.91, 0.92], False), ([0.9], False)]
)
def test_a_mean_without_an_interval_has_a_reason(tmp_path, capsys, finals, is_told):
    for seed, final in enumerate(finals):
        write_run(tmp_path, "agn", final, seed=seed)
    assert main(["compare", str(tmp_path)]) == main(["compare", str(tmp_path), "--table", "best"]) == 0
    texts = " ".join((show(tmp_path) + capsys.readouterr().out).split())
    assert texts.count("no interval if most of its seeds end at the same value") == 3 * is_told


def test_a_near_miss_is_not_rounded_to_the_target(tmp_path):
    write_run(tmp_path, "agn")
    write_run(tmp_path, "adag", 0.7996)
    assert read_statements(tmp_path, target=0.8) == ["AGN leads. ADAG misses the target, ending at 0.7996."]


def test_many_misses_are_given_by_the_range_of_their_final_values(tmp_path):
    write_run(tmp_path, "agn")
    for name, final in {"adag": 0.3, "downpour": 0.7, "dynsgd": 0.5, "easgd": 0.4, "aeasgd": 0.6}.items():
        write_run(tmp_path, name, final)
    (statement,) = read_statements(tmp_path, target=0.8)
    assert statement.endswith("miss the target, ending at 0.3 to 0.7.")


def test_a_long_command_is_continued_as_in_a_shell():
    words = ["distopt", "run", *(f"optimizer.setting_{i}=[1, {i}]" for i in range(9))]
    lines = list(wrap_command(words, 100))
    assert max(map(len, lines)) <= 100
    assert shlex.split("\n".join(lines).replace("\\\n", "")) == words


def test_a_setting_whose_runs_were_removed_is_no_command(tmp_path):
    record = replace(make_record(tmp_path, "wan", {}), searches=[search("agn", 10, chosen=Overrides({"seed": 1}))])
    assert "No command, since the runs were removed. AGN had seed=1\n" in show(TuningResult(tmp_path, [record]))


@pytest.mark.slow
def test_the_command_repeats_the_median_seed(tmp_path):
    for rate, seed in product((0.1, 0.2), range(3)):
        write_run(tmp_path, "agn", arrival_s=(8, 12, 4)[seed] / (5 * rate), rate=rate, seed=seed + 1)
        write_run(tmp_path, "adag", arrival_s=20, rate=rate, seed=seed + 1)
    assert re.search(r"distopt run optimizer=agn .*learning_rate=0.2 .* seed=1\b", show(tmp_path), re.DOTALL)


def test_many_workloads_become_rows(tmp_path):
    records = [make_record(tmp_path, f"net{i}", {"adag": 10 + i, "agn": 13.5}) for i in range(8)]
    rows = re.findall(r"^net\d  .*", show(TuningResult(tmp_path, records)), re.MULTILINE)
    assert [row.endswith("*") for row in rows] == [False] * 4 + [True] * 4


def test_lost_workers_are_a_caveat(tmp_path):
    events = pd.DataFrame([Event(5, 1.0, 1, "lost")])
    events.to_parquet(write_run(tmp_path, "agn", facts=folders.info(clock="wall")) / "events.parquet")
    write_run(tmp_path, "adag", facts=folders.info(clock="wall"))
    assert read_caveats(tmp_path)["unfinished"].partition(":")[0] == "AGN"


@pytest.mark.parametrize(("metric", "sign"), [("accuracy", "≥"), ("loss", "≤")])
def test_the_title_has_the_side_of_the_target(tmp_path, capsys, metric, sign):
    write_run(tmp_path, "agn")
    table = read_table(tmp_path, capsys, "--table", "best", "--metric", metric, "--target", "0.5")
    assert f"hold validation {metric} {sign} 0.5;" in table


def test_a_collapse_is_named(tmp_path):
    write_run(tmp_path, "agn", fold={"name": "krum"})
    write_run(tmp_path, "agn", 0.1, facts=folders.info("diverged"), fold={"name": "mean"})
    assert read_statements(tmp_path) == ["Krum leads. Mean diverges, ending at 0.1."]


@pytest.mark.slow
def test_a_collapse_with_one_seed_is_not_called_level(tmp_path):
    for seed, final in enumerate([0.1, *[0.9] * 23]):
        write_run(tmp_path, "agn", 0.9, seed=seed)
        write_run(tmp_path, "adag", final, seed=seed)
    assert read_statements(tmp_path, False) == [
        "AGN leads. Open: ADAG (0.033 lower) may be as good; more seeds may decide."
    ]


@pytest.mark.slow
def test_the_full_tables_of_several_groups_offer_one_longer_budget(tmp_path, capsys):
    for name, batch_size in product(("adag", "agn"), (4, 64)):
        write_run(tmp_path, name, arrival_s=30, batch_size=batch_size)
    assert read_table(tmp_path, capsys).count("repeat all with") == 1


def test_a_lead_within_one_evaluation_may_be_none(tmp_path):
    for (name, step_s), seed in product((("adag", 0.1), ("agn", 0.102)), range(6)):
        rows = folders.evals(points=11, step_s=step_s)
        folders.write(tmp_path / f"{name}{seed}", settings=folders.config(name, seed=seed), eval_rows=rows)
    assert read_statements(tmp_path) == ["ADAG leads. Open: AGN may be as fast; more evaluations may decide."]
    assert "resolution" in read_caveats(tmp_path)


def test_runs_with_different_budgets_get_no_common_longer_one(tmp_path):
    for epochs in (1, 2):
        write_run(tmp_path, "agn", arrival_s=30, epochs=epochs)
    assert read_caveats(tmp_path)["budget"] == "2 of these 2 runs were still improving."
    assert "budget" not in read_caveats(tmp_path, target=0.2), "both hold that early"


@pytest.mark.parametrize(
    "options", ["--table best --label optimizer", "--label final", "--label configuration", "--label n"]
)
def test_every_heading_can_be_renamed(tmp_path, capsys, options):
    folders.sweep(tmp_path, ["agn", "adag"])
    assert "| Mine |" in read_table(tmp_path, capsys, "--format", "markdown", *options.split(), "Mine")


def test_the_reference_lists_every_kind_of_caveat():
    pages = "".join(read(DOCS / "reference" / f"{name}.md") for name in ("comparison", "tuning", "advice"))
    assert [kind for kind in KINDS if f"`{kind}`" not in pages] == ["audit"], "only old tunings have that"
