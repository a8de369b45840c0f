"""The report's content: answers, curves, settings and links, without a browser."""

import json
import re
from urllib.parse import unquote

import numpy as np
import pytest

from distopt.analysis.comparison.grouping import group
from distopt.commands import report
from distopt.errors import ResultsError
from distopt.report import page as pages
from distopt.report.comparison.compare import compare_runs
from distopt.report.page import series
from distopt.report.page.content import content, facets
from distopt.runs.results import load_all
from scripts.tools import folders
from tests.commands.calls import call
from tests.report.comparison.curves import straight
from tests.report.page.files import write_page


def answers(folder, **options):
    """The answers by time, if there is a target, and by final value."""
    return content(compare_runs(load_all([folder])[0], **options), [], folder)["answers"]


def make(folder, slopes):
    """One run per optimizer, worker count and seed, whose accuracy rises as slope * time."""
    for (name, workers), per_seed in slopes.items():
        for seed, slope in enumerate(per_seed):
            settings = folders.config(name, seed, workers)
            folders.write(folder / f"{name}-{workers}-{seed}", settings=settings, eval_rows=straight(slope))
    return folder


def data_of(text):
    return json.loads(re.search(r'<script type="application/json" id="data">(.*?)</script>', text, re.S).group(1))


@pytest.mark.slow
def test_the_first_by_how_much_and_how_sure(tmp_path):
    make(tmp_path, {("agn", 4): [0.08] * 6, ("adag", 4): [0.04] * 6})
    by_time, by_final = answers(tmp_path, target=0.4)
    assert by_time["statements"] == ["AGN leads. Behind: ADAG takes 2.0 times as long."], "untuned defaults do not win"
    assert by_time["table"].rows == [["ADAG", "10.00 [10.00, 10.00]"], ["AGN", "5.00 [5.00, 5.00]"]]
    assert by_time["caveats"][0].startswith("Nothing was tuned")
    assert by_final["statements"] == ["AGN leads. Behind: ADAG ends 0.4 lower."]
    (caveat,) = by_final["caveats"]  # both hold the target early, so it concerns only their final values
    assert caveat.startswith("12 of these 12 runs were still improving")


@pytest.mark.slow
@pytest.mark.parametrize("audit", ['{"winner": null, "verdict": "no winner", "findings": []}', '{"winner": "ag'])
def test_an_audit_without_a_winner_or_a_damaged_one_withholds_the_first(tmp_path, audit):
    make(tmp_path, {("agn", 4): [0.08], ("adag", 4): [0.04]})
    (tmp_path / "agn-4-0" / "audit.json").write_text(audit)
    assert answers(tmp_path)[0]["caveats"][-1].startswith("The audit of their tuning names no winner")


@pytest.mark.slow
def test_a_window_that_only_some_ran_is_theirs(tmp_path):
    make(tmp_path, {("agn", 4): [0.04]})
    for window, slope in ((5, 0.05), (20, 0.1)):
        settings = folders.config("adag") | {"optimizer": {"name": "adag", "window": window}}
        folders.write(tmp_path / f"w{window}", settings=settings, eval_rows=straight(slope))
    by_time, _ = answers(tmp_path, target=0.4)
    assert by_time["statements"] == ["ADAG leads. Too few seeds for a verdict: AGN takes 2.5 times as long."]
    ((title, command),) = by_time["settings"]
    assert (title, command.split()[:4]) == ("ADAG", ["distopt", "run", "optimizer=adag", "optimizer.window=20"])


@pytest.mark.slow
def test_settings_that_one_optimizer_ran_alone_do_not_count(tmp_path):
    make(tmp_path, {("agn", 4): [0.08], ("agn", 16): [0.04]})
    assert answers(tmp_path)[0]["statements"][0].startswith("AGN (4 workers) leads.")
    make(tmp_path, {("adag", 4): [0.04]})
    assert answers(tmp_path, target=0.4)[0]["statements"] == [
        "4 workers: AGN leads. Too few seeds for a verdict: ADAG takes 2.0 times as long."
    ]


@pytest.mark.slow
def test_nobody_arrives_and_somebody_fails(tmp_path):
    make(tmp_path, {("agn", 4): [0.08], ("agn", 16): [0.04]})
    facts = folders.info("failed", reason="worker 1 was lost")
    folders.write(tmp_path / "lost", settings=folders.config("adag"), facts=facts, eval_rows=straight(0.01))
    folders.write(tmp_path / "more", settings=folders.config("adag", workers=16), eval_rows=straight(0.01))
    by_time, _ = answers(tmp_path, target=0.99)
    assert by_time["statements"][1] == "16 workers: AGN and ADAG miss the target, ending at 0.4 and 0.1."
    assert "ADAG on 4 workers: the only run did not finish." in by_time["caveats"]
    assert by_time["table"].bold == []


def test_a_setting_that_diverged_does_not_end_best(tmp_path):
    make(tmp_path, {("agn", 4): [0.04]})
    folders.write(
        tmp_path / "lost", settings=folders.config("adag"), facts=folders.info("diverged"), eval_rows=straight(0.08)
    )
    assert answers(tmp_path)[1]["statements"] == ["AGN leads. ADAG diverges."]


@pytest.mark.slow
def test_repetitions_are_no_seeds(tmp_path):
    for seed in (0, 1):
        for minute in (1, 2):
            facts = folders.info(clock="wall", started=f"2026-01-01T00:0{minute}")
            settings = folders.config("agn", seed)
            folders.write(tmp_path / f"{seed}-{minute}", settings=settings, facts=facts, eval_rows=straight(0.08))
    assert "median of 2 seeds" in answers(tmp_path)[0]["caption"]


@pytest.mark.slow
def test_no_run_has_finished(tmp_path):
    none = straight(0.1).head(0)
    folders.write(tmp_path / "a", facts=folders.info("failed"), eval_rows=none, commit_rows=folders.commits(updates=0))
    assert [answer["statements"] for answer in answers(tmp_path)] == [["ADAG has runs without a result."]]
    assert call(report, tmp_path, "--output", tmp_path / "page.html") == 0


def test_a_thinned_curve_keeps_its_ends_and_its_peaks():
    y = np.sin(np.linspace(0, 9, 5000))
    y[1234], y[4321] = 7, -7
    kept = series.thin(y, 100)
    assert len(kept) <= 100
    assert (kept[0], kept[-1]) == (0, 4999)
    assert {1234, 4321} <= set(kept.tolist())
    assert series.thin(y[:100], 100).tolist() == list(range(100))


def test_equal_arrays_are_sent_once(tmp_path):
    loaded, _ = load_all([folders.sweep(tmp_path, ["agn"], workers=(4, 16))])
    curves = series.Curves(group(loaded))
    first, second = (curves.over_axes([run]) for run in loaded)
    assert first == second
    assert len(curves.arrays) == 6 + 4  # an x per axis, a y per split and metric
    assert set(first["train loss"]["bytes"]) == {"x", "y"}
    assert set(curves.over_axes(loaded)["train loss"]["bytes"]) == {"x", "y", "low", "high"}


@pytest.mark.slow
def test_settings_to_filter_by(tmp_path):
    folders.sweep(tmp_path, ["agn", "adag"], workers=(4, 16), windows=(5,))
    for gamma in (1, 2):
        settings = folders.config() | {"optimizer": {"name": "adag", "window": 5, "gamma": gamma}, "epochs": gamma}
        folders.write(tmp_path / f"gamma{gamma}", settings=settings)
    ((everything),) = group(load_all([tmp_path])[0])
    found = facets(everything)
    assert set(found) == {"epochs", "gamma", "workers"}
    assert found["gamma"] == ["1", "2", "null", "null", None, None]  # the last two are agn's
    assert found["workers"] == ["4", "4", "4", "16", "4", "16"]


@pytest.mark.slow
def test_answers_and_filters_name_settings_as_labels_do(tmp_path):
    for i, (own, common) in enumerate([(1, 1), (1, 2), (2, 1)]):
        settings = {"optimizer": {"name": "adag", "decay": own}, "schedule": {"name": "steps", "decay": common}}
        folders.write(tmp_path / str(i), settings=folders.config() | settings)
    assert answers(tmp_path)[0]["statements"][0].startswith("Decay 1 (schedule decay 1), ")
    ((everything),) = group(load_all([tmp_path])[0])
    assert everything.configurations[0].label == "adag optimizer.decay=1 schedule.decay=1"
    assert set(facets(everything)) == {"optimizer.decay", "schedule.decay"}


@pytest.mark.slow
def test_provenance_links_and_numbers_of_every_run(tmp_path):
    runs = folders.sweep(tmp_path / "odd #name%20&", ["agn"], workers=(4, 16))
    assert call(report, runs, "--output", tmp_path / "pages" / "page.html") == 0
    data = data_of((tmp_path / "pages" / "page.html").read_text())
    assert data["common"]["settings"]["model.hidden"] == "[64]"
    assert [run["settings"]["workers"] for run in data["runs"]] == ["4", "16"]
    for run in data["runs"]:
        assert re.fullmatch(r"\./[\w./%~-]+/", run["folder"])
        assert (tmp_path / "pages" / unquote(run["folder"]) / "evals.parquet").is_file()


@pytest.mark.slow
def test_the_page_is_the_same_each_time_and_loads_nothing(tmp_path):
    found = compare_runs(load_all([folders.sweep(tmp_path, ["agn", "adag"])])[0])
    text = pages.render(found, [], tmp_path)
    assert text == pages.render(found, [], tmp_path)
    own = text[: text.index('<script type="application/json"')]
    own = re.sub(r"src=\"data:image/[^\"]*", "", own)  # the figure is part of the page
    assert set(re.findall(r'(?:src|href)="([^"#]*)', own)) == {"data:,", ""}  # an empty icon, and places in the page
    assert "default-src 'none'" in own


def test_names_and_settings_are_escaped(tmp_path):
    name = "</script><script>alert(1)</script>"
    folders.write(tmp_path / "run", settings=folders.config("agn", note=name))
    text = pages.render(compare_runs(load_all([tmp_path])[0]), [f"{name}: bad"], tmp_path)
    assert name not in text
    assert data_of(text)["common"]["settings"]["note"] == name


@pytest.mark.slow
def test_bad_folders_are_named_counted_and_in_the_page(tmp_path, capsys):
    runs = folders.sweep(tmp_path / "runs", ["agn", "adag"])
    (folders.write(runs / "damaged", settings=folders.config("agn", 7)) / "commits.parquet").write_bytes(b"x")
    (runs / "half").mkdir()
    (runs / "half" / "run.json").write_text("{")
    assert call(report, runs) == 1
    printed = capsys.readouterr()
    assert printed.out.split() == [str(runs / "report.html")]
    assert "2 skipped, 2 in the report" in printed.err
    assert "2 paths were skipped" in (runs / "report.html").read_text()


@pytest.mark.slow
def test_nothing_to_report_and_nowhere_to_write(tmp_path, capsys):
    assert call(report, tmp_path / "none", "--output", tmp_path / "page.html") == 1
    assert "no such folder" in capsys.readouterr().err
    assert not (tmp_path / "page.html").exists()
    runs = folders.sweep(tmp_path / "runs", ["agn"])
    with pytest.raises(ResultsError, match="is a folder"):
        call(report, runs, "--output", tmp_path)
    with pytest.raises(ResultsError, match="cannot be written"):
        call(report, runs, "--output", runs / "agn-s0-n4-w10" / "run.json" / "page.html")
    with pytest.raises(ResultsError, match="reference=adag"):
        call(report, runs, "--reference", "adag")


@pytest.mark.slow
def test_options_are_those_of_compare(tmp_path):
    runs = make(tmp_path, {("agn", 4): [0.08], ("adag", 4): [0.04]})
    call(report, runs, "--metric", "loss", "--split", "train", "--target", "1.7", "--reference", "agn")
    (only,) = data_of((runs / "report.html").read_text())["groups"]
    assert (only["metric"], only["target"]) == ("train loss", 1.7)
    assert [each["numbers"]["time_to_target_s"][0] for each in only["configurations"]] == [8, 4]


@pytest.mark.slow
def test_an_interval_without_an_end_is_told_as_infinite(tmp_path):
    for seed in range(6):
        rows = folders.evals("agn", seed=seed)
        rows["accuracy"] *= 0.5 if seed == 2 else 1.0
        folders.write(tmp_path / str(seed), settings=folders.config("agn", seed=seed), eval_rows=rows)
    text = pages.render(compare_runs(load_all([tmp_path])[0], target=0.8), [], tmp_path)
    ((only,),) = [each["configurations"] for each in data_of(text)["groups"]]
    value, low, high = only["numbers"]["time_to_target_s"]
    assert (low <= value, high) == (True, "inf")


@pytest.mark.slow
def test_five_hundred_runs_stay_small(tmp_path):
    workers, windows = [2**i for i in range(10)], range(1, 11)
    loaded, problems = load_all([folders.sweep(tmp_path, workers=workers, windows=windows)])
    page = write_page(compare_runs(loaded), problems, tmp_path)
    assert (len(loaded), problems) == (500, [])
    assert page.stat().st_size < 15e6
    assert series.points_per_curve(single=0, bands=100) > 80  # of five seeds each
