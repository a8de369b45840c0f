"""The tutorial on a new optimizer, at a small size: terminal, table, figure and report show the same numbers."""

import html
import re
from pathlib import Path

import numpy as np
import pandas as pd
import pytest

import distopt
from distopt.cli import main
from distopt.metrics.statistics import UNKNOWN
from distopt.report.decimals import format_medians
from distopt.report.table import with_interval
from scripts.tools.manual import DOCS, commands, read, write_sources
from tests.own.sources import BOOTH, SGD, center, edit

pytestmark = pytest.mark.slow

PAGE = DOCS / "tutorials" / "new-optimizer.md"
SMALL = "model=logistic workers=2,4 target=0.7 within=1 trials=1 final_seeds=2 launcher.width=1 evaluate.points=10"
SMALL += " optimizer.window=2 local.learning_rate=0.02"
TIME = "time_to_target_s"


@pytest.mark.figures
def test_it_ends_with_a_table_a_figure_and_a_report_that_agree(capsys):
    write_sources(PAGE)
    run, tune, plot = commands(PAGE)
    assert main(run) == 0
    shown, printed = (
        re.search(r"validation .* accuracy (\S+)", text)[1] for text in (read(PAGE), capsys.readouterr().out)
    )
    assert float(printed) == pytest.approx(float(shown), abs=0.03)

    assert main([*tune, *SMALL.split()]) == 0
    terminal, table = capsys.readouterr().out, pd.read_csv("tuning/table.csv")
    assert sorted(table["optimizer"]) == sorted(["damped", "diloco", "adag"] * 2)
    assert np.isfinite(table[TIME]).all()
    latex, report = read(Path("tuning/answer.tex")), html.unescape(read(Path("tuning/report.html")))
    times = [with_interval(TIME, row).split()[0] for row in table.to_dict("records")]
    for cell in format_medians([UNKNOWN._replace(value=time) for time in table[TIME]]):
        assert (cell in terminal, cell in latex) == (True, True)
    assert [time for time in times if time not in report] == []
    (axes,) = distopt.plot("tuning", names="scaling")["scaling"].axes
    lines = {bars.get_label(): bars.lines[0] for bars in axes.containers}
    for name, rows in table.groupby("optimizer"):
        np.testing.assert_allclose(lines[name].get_xydata(), rows[["workers", TIME]])
    assert main(plot) == 0
    assert Path("paper/scaling.pdf").read_bytes().startswith(b"%PDF")


def test_its_special_case_and_its_error_are_as_it_says(capsys):
    write_sources(PAGE)
    special = distopt.run(BOOTH, SGD, "optimizer=./mine.py optimizer.damping=1 optimizer.momentum=0")
    dynsgd = distopt.run(BOOTH, SGD, "optimizer=dynsgd optimizer.window=10")
    np.testing.assert_allclose(center(special), center(dynsgd), rtol=1e-5)
    edit("mine.py", "return Update(", "return (")
    assert main(commands(PAGE)[0]) == 1
    assert capsys.readouterr().err.splitlines()[-1] in read(PAGE)


def test_the_files_of_the_reference_page_train():
    write_sources(DOCS / "extending.md")
    losses = distopt.run(BOOTH, "optimizer=./half.py optimizer.factor=0.25 local=./inner.py").evals["loss"]
    assert losses.iloc[-1] < losses.iloc[0]
