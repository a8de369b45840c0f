"""Figures and the report begin with the latest sweep of a folder."""

import json
import re
import zipfile

import pytest

from distopt.analysis.comparison.compare import compare_runs
from distopt.analysis.comparison.sources import gather
from distopt.cli import main
from distopt.report.figures.plots import plan_figures
from distopt.report.page.content import content
from distopt.runs import commands
from tests.report.comparison.curves import write_run


@pytest.fixture
def folder(tmp_path):
    """A single run, a large sweep, a small one with two groups, and another single run; batch sizes tell them apart."""
    made = [(["run"], "agn", [1]), (["run", "-m"], "agn adag diloco", [2]), (["run", "--multirun"], "agn adag", [3, 4])]
    for arguments, optimizers, batch_sizes in [*made, (["run"], "agn", [5])]:
        with commands.recording(arguments):
            for batch_size in batch_sizes:
                for name in optimizers.split():
                    commands.record(write_run(tmp_path, name, 0.9 - batch_size / 100, batch_size=batch_size))
    return tmp_path


@pytest.mark.slow
def test_groups_keep_their_rows_and_targets_in_the_new_order(folder):
    comparison = compare_runs(gather([folder])).put_latest_first()
    assert [group.runs[0].config["batch_size"] for group in comparison.groups] == [3, 4, 2, 1, 5]
    assert [goal.target for goal in comparison.goals] == pytest.approx([0.87, 0.86, 0.88, 0.89, 0.85])
    assert [rows["group"].iloc[0] for _, rows in comparison.parts] == [group.name for group in comparison.groups]


@pytest.mark.slow
def test_the_first_figure_and_the_report_are_of_the_latest_sweep(folder):
    _, drawings = plan_figures(gather([folder]), None, None, None, None, None)
    assert next(iter(drawings)) == "overview_batch-size-3"
    page = content(compare_runs(gather([folder])), [], folder)
    assert page["groups"][0]["name"].endswith("3")
    assert page["answers"][0]["table"].headings[1].startswith("batch size 3")


@pytest.mark.slow
def test_the_page_of_an_archive_has_the_details_of_each_run_at_its_row(folder):
    assert main(["report", str(folder), "--archive"]) == 0
    page = zipfile.ZipFile(folder / "archive.zip").read("report.html").decode()
    data = json.loads(re.search(r'id="data">(.*?)</script>', page)[1])
    assert [run["settings"]["batch_size"] for run in data["runs"]] == [*"334422215"]
