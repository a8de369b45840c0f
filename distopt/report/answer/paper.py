"""The table of the screen as files for a paper, with its caption."""

from pathlib import Path

from distopt.analysis.comparison.compare import Comparison
from distopt.report import latex, markdown
from distopt.report.answer.caption import write_caption
from distopt.report.answer.caveats import add_voiding_caveats
from distopt.report.answer.screen import format_answer
from distopt.report.labels import choose_names
from distopt.system.files.generated import GeneratedFile

_CAPTION = "(Final|Simulated seconds|Seconds) [^\n]*\n"
LATEX_TABLE = GeneratedFile("answer.tex", rf"\\begin.table.\n\\centering\n\\caption.{_CAPTION}.*\\end.table.\n\Z")
MARKDOWN_TABLE = GeneratedFile("answer.md", rf"{_CAPTION}\n(\|[^\n]*\n)+\Z")


def save_answer(comparison: Comparison, folder: Path) -> None:
    """Write the files into a folder; raises OSError."""
    ranking, names = comparison.rank(), choose_names(comparison.groups)
    table = format_answer(comparison, ranking, names)
    caption = " ".join([write_caption(ranking, names), *(f"{note[0].upper()}{note[1:]}." for note in table.notes)])
    caption = add_voiding_caveats(caption, ranking.workloads, names)
    LATEX_TABLE.write(folder, latex.add_caption(table.render("latex"), caption).encode())
    MARKDOWN_TABLE.write(folder, f"{markdown.escaped(caption)}\n\n{table.render('markdown')}".encode())


def locate_answer(folder: Path) -> str:
    """Return where the files are, in words."""
    return f"{LATEX_TABLE.find(folder)}, and {MARKDOWN_TABLE.find(folder).name} beside it"
