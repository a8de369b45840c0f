"""A tuning is one result: terminal, table, figures and report give the same numbers."""

import html
import json
import shutil
from dataclasses import replace

import numpy as np
import pandas as pd
import pytest

import distopt
from distopt.analysis.labels import Label
from distopt.analysis.names import short_names
from distopt.analysis.tuning import record
from distopt.analysis.tuning.result import assembled
from distopt.cli import main
from distopt.report.figures.plots import figures
from distopt.report.figures.style import color
from distopt.report.table import with_interval
from scripts.tools.browser import executable, launched, show
from tests.search.tuning.made_up import TIME, search

pytestmark = pytest.mark.figures

TIMES = ["time_to_target_s", "time_to_target_s_low", "time_to_target_s_high", "time_to_target_s_bound", "slowdown"]
#: DiLoCo's outer learning rate keeps it from the target, and ADAG's gamma makes it AGN
WORDS = ["launcher=sim", "model=logistic", "optimizer=agn,adag,diloco", "workers=4,2", "target=0.8", "epochs=null"]
WORDS += ["stop.seconds=0.5", "trials=1", "seeds=1", "local=sgd", "local.learning_rate=1", "optimizer.window=2"]
WORDS += ["optimizer.gamma=1e30", "optimizer.learning_rate=1e-6", "optimizer.momentum=0"]


@pytest.fixture(scope="module")
def result(tmp_path_factory):
    return distopt.tune([*WORDS, f"output={tmp_path_factory.mktemp('tuned')}"], progress=False)


@pytest.fixture
def moved(result, tmp_path):
    return shutil.copytree(result.folder, tmp_path / "elsewhere")


@pytest.mark.slow
def test_every_table_has_the_times_of_the_tuning(result, moved):
    assert result.table["workers"].tolist() == [2, 2, 2, 4, 4, 4]
    assert np.isfinite(result.table["time_to_target_s_low"]).tolist() == [True, True, False] * 2
    for rows in (pd.read_csv(moved / "table.csv"), distopt.compare(result), distopt.compare(moved.parent)):
        pd.testing.assert_frame_equal(rows[TIMES], result.table[TIMES])
    assert rows["configuration"].tolist()[:3] == ["agn workers=2", "adag workers=2", "diloco workers=2"]
    assert ({*rows["metric"]}, {*rows["target"]}) == ({"test accuracy"}, {0.8})


@pytest.mark.slow
def test_terminal_and_report_show_them_with_the_audit(result, moved, capsys):
    runs = [*moved.glob("*/*/run.json")]
    assert main(["tune", *WORDS, f"output={moved}"]) == 0
    tuned = capsys.readouterr().out
    assert [*moved.glob("*/*/run.json")] == runs
    assert f"figure: {moved / 'plots' / 'scaling.png'}" in tuned
    assert main(["compare", str(moved)]) == 0
    compared = capsys.readouterr().out
    assert max(len(line) for line in (tuned + compared).splitlines() if str(moved) not in line) <= 120
    report = html.unescape((moved / "report.html").read_text(encoding="utf-8"))
    expected = ["> 0.500", "4 workers: AGN leads. ADAG adds nothing to AGN. DiLoCo misses the target, ending at 0."]
    for text in (tuned, compared, report):
        assert [words for words in expected if words not in text] == []
    assert all(with_interval("time_to_target_s", row) in compared for row in result.table.to_dict("records"))
    assert report.count("(chosen)") == 6


@pytest.mark.slow
def test_the_scaling_figure_draws_them(result):
    drawn = figures([result], names=["scaling", "speedup"])
    times, speedups = ({bars.get_label(): bars.lines[0] for bars in each.axes[0].containers} for each in drawn.values())
    two, four = result.table.query("optimizer == 'adag'")["time_to_target_s"]
    assert times["adag"].get_xydata().tolist() == [[2, two], [4, four]]
    assert speedups["adag"].get_ydata().tolist() == [1, two / four]
    assert "diloco" not in speedups
    (crosses,) = (line for line in drawn["scaling"].axes[0].lines if line.get_marker() == "x")
    assert (list(crosses.get_xdata()), crosses.get_color()) == ([2, 4], color("diloco"))
    assert times["adag"].get_color() == color("adag")


@pytest.mark.slow
def test_the_report_works_in_a_browser_also_without_final_runs(moved):
    if (path := executable()) is None:
        pytest.skip("no browser is installed")
    for folder in moved.glob("*/*-s[1-6]-*"):
        shutil.rmtree(folder)
    assert main(["report", str(moved), "--output", str(moved / "bare.html")]) == 0
    with launched(path) as browser:
        for name, runs in (("report.html", 36), ("bare.html", 0)):
            page, wrong = show(browser, moved / name)
            assert page.locator("#count").inner_text() == f"6 of 6 configurations, {runs} of {runs} runs"
            assert page.evaluate("document.querySelector('img.figure').naturalWidth") > 0
            assert wrong == []


@pytest.mark.slow
def test_another_target_is_scored_in_the_same_way_and_trials_come_on_request(result):
    own, near, easier = (distopt.compare(result, target=each).query("runs > 0") for each in (None, 0.8 + 1e-9, 0.3))
    assert near["time_to_target_s"].tolist() == own["time_to_target_s"].tolist()
    assert own["configuration"].str.startswith("diloco").sum() == 2
    own, easier = (rows[~rows["configuration"].str.startswith("diloco")] for rows in (own, easier))
    assert (easier["time_to_target_s"].to_numpy() < own["time_to_target_s"].to_numpy()).all()
    assert distopt.compare(result, trials=True)["runs"].sum() == len([*result.folder.glob("*/*/run.json")]) > 36


@pytest.mark.slow
def test_a_tuning_without_a_record_is_rebuilt_from_its_runs(result, moved):
    for path in moved.glob(f"*/{record.NAME}"):
        path.unlink()
    pd.testing.assert_frame_equal(distopt.compare(moved)[TIMES], result.table[TIMES])


@pytest.mark.slow
@pytest.mark.parametrize("damage", [{"searches": []}, {"goal": 3}, {"workload": {}}, {"special": 1}])
def test_a_damaged_record_is_named(moved, capsys, damage):
    path = moved / "workers-2" / record.NAME
    path.write_text(json.dumps({"tunings": [json.loads(path.read_text())["tunings"][0] | damage]}))
    assert main(["compare", str(moved)]) == 1
    assert f"{path}: cannot be read" in capsys.readouterr().err


def test_a_folder_keeps_the_latest_result_of_each_contender_and_goal(tmp_path):
    first = record.Record(tmp_path, {"workers": "2", "launcher.name": "ray"}, TIME, [search("a", 9), search("b", 8)])
    harder = replace(first, goal=TIME._replace(target=0.9), asked="0.9")
    for each in (first, harder, replace(first, searches=[search("a", 5), search("c", 7)])):
        record.write(each)
    tables = [each.table.set_index("optimizer")["time_to_target_s"] for each in assembled(record.read(tmp_path))]
    assert [each.to_dict() for each in tables] == [{"a": 5, "c": 7, "b": 8}, {"b": 8, "a": 9}]


def test_labels_are_as_short_as_keeps_them_apart():
    given = [Label("/my dir/mine.py:signum", {"local": "sgd"})]
    given += ["pack.age:lion", "/x/a.py:f", "/x/b.py:f", "adag", "/x/my.py:adag"]
    assert short_names(given) == ["signum local=sgd", "lion", "a.py:f", "b.py:f", "adag", "my.py:adag"]
    assert color("local_sgd") == color("averaging")
