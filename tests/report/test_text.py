"""Names show as they are written: in Markdown, LaTeX, CSV, figures and the terminal."""

import csv
import html
import io
import os
import re
import shutil
import subprocess
import sys
import textwrap
from pathlib import Path
from xml.etree import ElementTree

import matplotlib
import pandas as pd
import pytest
from hypothesis import HealthCheck, example, given, settings
from hypothesis import strategies as st
from markdown_it import MarkdownIt
from rich.cells import cell_len

from distopt.cli import main
from distopt.report import figures, latex, markdown
from distopt.report.figures.literal import Figure
from distopt.report.table import render
from distopt.runner.display import Display, RunProgress, Terminal
from distopt.system.files.spreadsheet import read_csv
from distopt.system.terminal import say
from scripts.tools import folders

pytestmark = pytest.mark.figures

MARKDOWN = MarkdownIt("commonmark").enable(["table", "strikethrough"])
PIECES = [*"\\`*_|~$[]()<>&#!+-=.:1a ", "<b>", "&amp;", "[1]", "](x)", "1. ", "---", "http://a"]
NAMES = st.lists(st.sampled_from(PIECES), min_size=1, max_size=6).map("".join).map(str.strip).filter(bool)


def shown(tag: str, text: str) -> list[str]:
    """The texts of the elements of some kind in rendered Markdown that have no elements in them."""
    return [*map(html.unescape, re.findall(rf"<{tag}\b[^>]*>([^<]*)</{tag}>", MARKDOWN.render(text)))]


@pytest.mark.slow
@example(name="<b>x</b> *y* [a](b) a\\|b __c__")
@settings(derandomize=True, deadline=None, suppress_health_check=[HealthCheck.too_slow])
@given(name=NAMES)
def test_markdown_shows_any_name(name: str) -> None:
    table = render(pd.DataFrame({"name": [name]}), "markdown", {"name": name})
    assert shown("th", table) == shown("td", table) == [name]
    line = markdown.escaped(name)
    assert shown("p", line) == shown("h2", f"## {line}") == shown("li", f"- {line}") == [name]


def test_markdown_that_needs_no_escapes_has_none() -> None:
    line = "agn learning_rate=0.1 -1.5 [-2, ∞] <0.001, loss <= 1; see `distopt tune`"
    assert markdown.escaped(line) == line


@pytest.mark.slow
def test_latex_has_no_ligatures_or_typographic_quotes(tmp_path: Path) -> None:
    table = render(pd.DataFrame({"name": ["a--b|c", " [\"x\" !`'']", "\x7f\x00"]}), "latex")
    assert table.splitlines()[4:6] == [
        r"a-{}-b$|$c \\",
        r"{} [\texttt{\char34}x\texttt{\char34} !\textasciigrave{}'{}'] \\",
    ]
    if shutil.which("pdflatex"):
        (tmp_path / "a.tex").write_text(
            rf"\documentclass{{article}}\usepackage{{booktabs}}\begin{{document}}{table}\end{{document}}"
        )
        subprocess.run(["pdflatex", "-interaction=nonstopmode", "a.tex"], cwd=tmp_path, capture_output=True, check=True)


def test_csv_has_no_formulas_and_is_read_as_it_was(tmp_path: Path) -> None:
    names = ["=1+1", "+a=1", "-x", "@A1", " =1", "'=1", "'a", "007", "NA", "a,b\n=1"]
    frame = pd.DataFrame({"name": names, "=mixed": [-1.5, *names[1:]], "number": -2.5})
    text = render(frame, "csv")
    cells = {cell for row in csv.reader(io.StringIO(text)) for cell in row}
    assert {cell for cell in cells if cell.lstrip().startswith(tuple("=+-@"))} == {"-1.5", "-2.5"}
    (tmp_path / "a.csv").write_text(text)
    back = read_csv(tmp_path / "a.csv", ["name", "absent"])
    assert ([*back["name"]], {*back["number"]}) == (names, {-2.5})


def test_a_terminal_table_stays_aligned() -> None:
    lines = render(pd.DataFrame({"name": ["数据", "a\nb\x1b[2J", "e\u0301"], "n": [1, 2, 3]}), "table").splitlines()
    assert [*map(cell_len, lines)] == [15] * 5
    assert lines[3].startswith(r"a\nb\x1b[2J")


def test_progress_has_no_markup(capsys: pytest.CaptureFixture[str]) -> None:
    name, console = "[/x] [red]:smile: \x1b[2J", Terminal()
    console.print(name)
    console.rule(name)
    with Display(console, name, [RunProgress(None)], None):
        pass
    assert capsys.readouterr().err.count(r"[/x] [red]:smile: \x1b[2J") == 3


def test_output_has_escapes_for_what_its_encoding_lacks() -> None:
    file = io.TextIOWrapper(io.BytesIO(), "latin-1")
    say("é\xa0λ\a\udcff", file=file, flush=True)
    assert file.buffer.getvalue().decode("latin-1") == "é\xa0\\u03bb\\x07\\udcff\n"


@pytest.mark.slow
@pytest.mark.parametrize("format", ["table", "markdown", "latex", "csv"])
def test_commands_print_no_control_characters(tmp_path: Path, capsys: pytest.CaptureFixture[str], format: str) -> None:
    for i, name in enumerate(["<i>a</i>\x1b[2J", "b"]):
        folders.write(tmp_path / str(i), settings=folders.config(model={"name": name}))
    assert main(["compare", str(tmp_path), "--format", format]) == 0
    out = capsys.readouterr().out
    assert ("\x1b" in out, "x1b" in out) == (False, True)
    assert format != "markdown" or "<i>" not in MARKDOWN.render(out)


@pytest.mark.slow
def test_figures_draw_names_as_text_and_powers_as_formulas() -> None:
    name, figure, file = r"$x_$ \$", Figure(layout="constrained"), io.StringIO()
    axes = figure.subplots()
    axes.set(title=f"{name}\x1b", yscale="log", ylim=(1, 1e4))
    axes.set_xticks([0], [name])
    figure.supxlabel(name)
    with matplotlib.rc_context({"svg.fonttype": "none"}):
        figure.savefig(file, format="svg")
    texts = ["".join(each.itertext()) for each in ElementTree.fromstring(file.getvalue()).iterfind(".//{*}text")]
    assert sorted(text for text in texts if "$" in text) == [name, name, name + r"\x1b"]
    assert "103" in ["".join(text.split()) for text in texts]


@pytest.mark.filterwarnings("error:Glyph")
def test_a_letter_that_the_font_lacks_comes_from_another() -> None:
    figure = Figure()
    usual, other = figure.suptitle("λ é"), figure.supxlabel("\N{HIRAGANA LETTER NO}")  # in matplotlib's STIX
    figure.draw_without_rendering()
    assert [len(each.get_fontfamily()) for each in (usual, other)] == [1, 2]


def test_no_figure_is_matplotlibs_own() -> None:
    sources = {path.name: path.read_text("utf-8") for path in Path(figures.__file__).parent.glob("*.py")}
    making = {name for name, source in sources.items() if re.search(r"= Figure\(", source)}
    assert len(making) > 5
    assert [name for name in making if "figures.literal import Figure" not in sources[name]] == []


@pytest.mark.slow
@pytest.mark.parametrize("module", ["report.figures.plots", "report.page", "report.views"])
def test_figures_need_no_backend_of_a_notebook(tmp_path: Path, module: str) -> None:
    program = f"import distopt.{module}, distopt.report.figures.literal as f; f.Figure().savefig('a.png')"
    notebook = os.environ | {"MPLBACKEND": "module://matplotlib_inline.backend_inline"}
    subprocess.run([sys.executable, "-c", program], cwd=tmp_path, env=notebook, check=True)
    assert (tmp_path / "a.png").stat().st_size


@pytest.mark.slow
@pytest.mark.skipif(not shutil.which("pdflatex"), reason="needs LaTeX")
def test_pdflatex_sets_any_caption(tmp_path: Path) -> None:
    codes = [*range(0xA0, 0x250), *range(0x370, 0x460), *range(0x2010, 0x2030), 0x20AC, 0x1F600]
    names = ["数据", "Łódź", *textwrap.wrap("".join(map(chr, codes)), 12)]
    table = latex.add_caption(render(pd.DataFrame({"name": names}), "latex"), "данные.csv")
    assert r"{}数据\else(U+6570 U+636E)" in table
    assert "\nŁódź " in table
    (tmp_path / "a.tex").write_text(
        rf"\documentclass{{article}}\usepackage{{booktabs}}\begin{{document}}{table}\listoftables\end{{document}}"
    )
    for _ in range(2):  # the second pass reads the caption from the list of tables
        subprocess.run(["pdflatex", "-interaction=nonstopmode", "a.tex"], cwd=tmp_path, capture_output=True, check=True)
