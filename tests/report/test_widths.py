"""The answer's table fits a terminal, and the page of a paper with one or two columns."""

import re
import shutil
import subprocess
from functools import partial
from itertools import product

import pytest

from distopt.analysis.comparison.compare import compare_runs
from distopt.analysis.comparison.sources import gather
from distopt.analysis.tuning.record import Record
from distopt.analysis.tuning.result import TuningResult
from distopt.commands.best import render_best
from distopt.report import latex
from distopt.report.answer.paper import save_answer
from distopt.report.answer.screen import render_screen
from distopt.schema.choices import read_titles
from distopt.schema.overrides import Overrides
from tests.report.comparison.curves import write_run
from tests.search.tuning.made_up import TIME, search

needs_latex = pytest.mark.skipif(not shutil.which("pdflatex"), reason="needs pdflatex")
METHODS = ("synchronous", "averaging", "diloco", "adag")
SETTING = Overrides.parse(
    "optimizer.window=16 optimizer.learning_rate=0.707 optimizer.momentum=0.85 local.learning_rate=0.0359 local.b1=0.5"
)


def compare_sweep(folder, workers=(8,), methods=METHODS[:3], seeds=6):
    for (i, name), count, seed in product(enumerate(methods), workers, range(seeds)):
        write_run(folder, name, 0.9 + seed / 1000, arrival_s=2 + 4 * i + seed / 2, seed=seed, workers=count)
    return compare_runs(gather([folder]))


def compare_tuning(folder, workloads, methods=METHODS):
    records = []
    for workers in range(2, 2 + workloads):
        times = {name: [10 * 2**i + seed / 7 for seed in range(6)] for i, name in enumerate(methods)}
        searches = [search(name, *times[name], chosen=SETTING) for name in methods]
        records.append(Record(folder, {"workers": str(workers), "launcher.name": "sim"}, TIME, searches))
    return compare_runs(gather([TuningResult(folder, records)]))


def compile_body(folder, body, columns="twocolumn"):
    """Return the log of pdflatex."""
    preamble = rf"\documentclass[{columns}]{{article}}\usepackage{{booktabs}}\begin{{document}}"
    (folder / "paper.tex").write_text(f"{preamble}\n{body}\nText.\\end{{document}}", encoding="utf-8")
    command = ["pdflatex", "-interaction=nonstopmode", "paper.tex"]
    return subprocess.run(command, cwd=folder, capture_output=True, check=True).stdout.decode("latin-1")


@pytest.mark.slow
@needs_latex
@pytest.mark.parametrize(
    ("compare", "size", "environment", "parts"),
    [
        (compare_sweep, (8,), "table", 1),
        (compare_sweep, (4, 8), "table", 1),
        (compare_tuning, 1, "table", 1),
        (compare_tuning, 2, "table", 1),
        (compare_tuning, 3, "table*", 1),
        (compare_tuning, 6, "table*", 1),
        (partial(compare_tuning, methods=(*METHODS, "agn", "dynsgd", "downpour")), 6, "table*", 2),
    ],
)
def test_tables_fit_their_column_or_page_at_eight_points(tmp_path, compare, size, environment, parts):
    comparison = compare(tmp_path, size)
    save_answer(comparison, tmp_path)
    answer = (tmp_path / "answer.tex").read_text(encoding="utf-8")
    tables = answer + render_best(comparison, "latex", is_timed=True)
    tables = tables.replace(r"\toprule", r"\noalign{\typeout{points: \csname f@size\endcsname}}\toprule")
    for columns in ("twocolumn", "onecolumn"):
        log = compile_body(tmp_path, tables, columns)
        assert not re.findall(r"Overfull.*|Float too large.*", log)
        assert set(re.findall(r"points: (\S+)", log)) == {"8"}
    assert answer.startswith(rf"\begin{{{environment}}}")
    assert answer.count(r"\begin{tabular}") == parts
    assert answer.count(r"\textbf") == len(comparison.rank().workloads)


@pytest.mark.slow
@needs_latex
def test_no_text_is_wider_than_estimated_nor_much_narrower(tmp_path):
    texts = [*read_titles("optimizer").values(), "(ab) 1,234 [1,002, 10,480]", "0.9601 ± 0.0082", "> 12.7 MB", "† ∞"]
    for is_bold in (False, True):
        body = r"\footnotesize"
        for text in texts:
            table = latex.tabular([""], [[text]], [False], [(0, 0)] if is_bold else [])
            body += rf"\setlength{{\tabcolsep}}{{0pt}}\sbox0{{{table.strip()}}}\typeout{{width: \the\wd0}}" + "\n"
        widths = re.findall(r"width: ([\d.]+)pt", compile_body(tmp_path, body))
        for text, width in zip(texts, widths, strict=True):
            assert float(width) <= latex.estimate_points(text, is_bold=is_bold) <= 1.2 * float(width) + 5, text


@pytest.mark.parametrize(("width", "has_efficiency"), [(100, True), (80, True), (60, False)])
def test_a_sweeps_table_fits_the_terminal_in_one_piece(tmp_path, width, has_efficiency):
    screen = render_screen(compare_sweep(tmp_path, seeds=1), [], width)
    assert max(map(len, screen.splitlines())) <= width
    assert len(re.findall("^─", screen, re.MULTILINE)) == 1
    assert ("temporal efficiency" in screen) == has_efficiency


@pytest.mark.slow
def test_a_long_screen_has_empty_lines_between_its_parts(tmp_path):
    screen = render_screen(compare_sweep(tmp_path, (2, 3, 4, 5, 6, 7), METHODS, seeds=1), ["report: …"])
    _, caption, table, *_, closing = screen.split("\n\n")
    assert len(screen.splitlines()) > 33
    assert ("─" in caption, "─" in table, closing) == (False, True, "report: …")
