"""Figures and tables go into a paper as they are."""

import re
import shutil
import subprocess

import numpy as np
import pytest

from distopt.analysis.comparison.grouping import group
from distopt.analysis.labels import Label
from distopt.cli import main
from distopt.report.figures.curves import convergence_figure
from distopt.report.figures.options import Options, using
from distopt.report.labels import Names, relabel
from distopt.runs.results import load_all
from scripts.tools import folders

pytestmark = pytest.mark.figures

ODD = r"[λ≥1] 50% $\no_$ & #é"


@pytest.fixture(scope="module")
def runs(tmp_path_factory):
    folder = tmp_path_factory.mktemp("paper")
    return str(folders.sweep(folder, ("agn", "downpour"), workers=(2, 4, 8), seeds=(0, 1)))


@pytest.fixture(scope="module")
def configurations(runs):
    return group(load_all([runs])[0])[0].configurations[:1]


def test_labels_replace_whole_words_once():
    labels = {"diloco": "agn", "agn": "AGN", "agn workers=4": "ours", "workers=8": "(n = 8)"}
    texts = [Label("diloco", {"workers": "8"}), "async_diloco"]
    texts += [Label("agn", {"workers": "4"}), Label("agn", {"workers": "40"}), Label("agn", remark=" (yours)")]
    wanted = ["agn (n = 8)", "async_diloco", "ours", "AGN workers=40", "AGN (yours)"]
    assert [relabel(text, Names(labels)) for text in texts] == wanted


@pytest.mark.slow
def test_the_error_axis_is_logarithmic_in_one_minus_accuracy(configurations):
    accuracy = convergence_figure(configurations).axes[0].lines[0].get_ydata()
    with using(Options(error=True, split="validation", ylim=(0.01, 0.2))):
        axes = convergence_figure(configurations).axes[0]
    (line,) = axes.lines
    np.testing.assert_allclose(line.get_ydata(), 1 - accuracy)
    assert (axes.get_ylabel(), axes.get_yscale(), axes.get_ylim()) == ("1 − validation accuracy", "log", (0.01, 0.2))


@pytest.mark.slow
def test_a_narrow_figure_stacks_its_panels_below_the_legend(configurations):
    with using(Options(width=3.4, caption=False, names=Names({"agn": ODD}))):
        figure = convergence_figure(configurations)
    figure.draw_without_rendering()
    legend, top, bottom = (each.get_window_extent() for each in (*figure.legends, *figure.axes))
    assert legend.y0 > top.y1 > top.y0 > bottom.y1
    assert figure.get_supxlabel() == ""


@pytest.mark.slow
def test_every_figure_is_a_pdf_of_column_width_with_own_labels(runs, tmp_path):
    options = ["--format", "pdf", "--format", "svg", "--width", "column", "--no-caption", "--label", "ASGD", "Mine"]
    assert main(["plot", runs, "--output", str(tmp_path), *options]) == 0
    assert {"convergence_time", "scaling", "profile"} < {path.stem for path in tmp_path.glob("*.pdf")}
    for path in tmp_path.glob("*.pdf"):
        pdf, svg = path.read_bytes(), path.with_suffix(".svg").read_text(encoding="utf-8")
        assert float(re.search(rb"MediaBox \[ 0 0 (\S+)", pdf)[1]) == pytest.approx(3.4 * 72)
        assert not re.search(rb"/Type3|/CreationDate", pdf)
        assert ("Mine" in svg, "downpour" in svg, "digits" in svg) == (True, False, False), path.name


@pytest.mark.slow
def test_latex_headers_name_metric_target_and_reference(runs, capsys):
    chosen = ["--columns", "final,time_to_target_s,te_area", "--target", "0.5", "--reference", "asgd"]
    assert main(["compare", runs, "--format", "latex", *chosen, "--label", "downpour", "Mine"]) == 0
    assert capsys.readouterr().out.partition("\\toprule\n")[2].splitlines()[:2] == [
        r" & final validation & time (s) to & TE (area) \\",
        r"configuration & accuracy & accuracy 0.5 & vs. Mine \\",
    ]


@pytest.mark.slow
@pytest.mark.skipif(not shutil.which("pdflatex"), reason="needs pdflatex")
def test_latex_tables_compile(runs, tmp_path, capsys):
    for table in ("configurations", "profile", "sensitivity"):
        assert main(["compare", runs, "--format", "latex", "--all", "--table", table, "--label", "agn", ODD]) == 0
    for target in ([], ["--target", "0.99"], ["--target", "0.5"]):
        labels = ["--label", "agn", ODD, "--label", "workers", ODD]
        assert main(["compare", runs, "--format", "latex", "--table", "best", *target, *labels]) == 0
    document = r"\documentclass{article}\usepackage{booktabs}\begin{document}" + capsys.readouterr().out
    (tmp_path / "paper.tex").write_text(document + r"\end{document}", encoding="utf-8")
    ended = subprocess.run(["pdflatex", "-interaction=nonstopmode", "paper.tex"], cwd=tmp_path, capture_output=True)
    assert ended.returncode == 0, ended.stdout


@pytest.mark.slow
@pytest.mark.parametrize(
    ("words", "said"),
    [
        ("plot --label adag A", "--label adag: no such optimizer or configuration"),
        ("plot --ylim 1 0", "LOW must be below HIGH"),
        ("plot --log-error --metric loss", "use --ylim"),
        ("compare --columns final,speed", "--columns speed: no such column; there are"),
        ("compare --format csv --columns final", "always has all columns"),
    ],
)
def test_bad_options_are_refused(runs, capsys, words, said):
    assert main([*words.split(), runs]) == 1
    assert said in capsys.readouterr().err
