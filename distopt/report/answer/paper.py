"""The table of the screen as files for a paper, with its caption."""

from collections.abc import Iterator
from pathlib import Path

from distopt.analysis.comparison.compare import Comparison
from distopt.analysis.standings import Ranking
from distopt.report import markdown
from distopt.report.answer.caption import write_caption
from distopt.report.answer.caveats import add_voiding_caveats
from distopt.report.answer.printed import render_latex
from distopt.report.answer.screen import format_answer
from distopt.report.answer.wording import name_count
from distopt.report.labels import choose_names
from distopt.schema.costs import COSTS, ROUNDS
from distopt.system.files.generated import GeneratedFile

_CAPTION = f"(Final|Simulated seconds|Cost|{'|'.join(kind.title for kind in (*COSTS.values(), ROUNDS))}) [^\n]*\n"
LATEX_TABLE = GeneratedFile("answer.tex", rf"\\begin.table\*?.\n\\centering\n\\caption.{_CAPTION}.*\\end.table\*?.\n\Z")
MARKDOWN_TABLE = GeneratedFile("answer.md", rf"{_CAPTION}\n(\|[^\n]*\n)+\Z")


def save_answer(comparison: Comparison, folder: Path) -> None:
    """Write the files into a folder; raises OSError."""
    ranking, names = comparison.rank(), choose_names(comparison.groups)
    table = format_answer(comparison, ranking, names, for_paper=True)
    notes = [*table.notes, *_explain_finals(ranking)] if table.settings else table.notes
    caption = " ".join([write_caption(ranking, names), *(f"{note[0].upper()}{note[1:]}." for note in notes)])
    caption = add_voiding_caveats(caption, ranking.workloads, names)
    LATEX_TABLE.write(folder, render_latex(table, caption).encode())
    MARKDOWN_TABLE.write(folder, f"{markdown.escaped(caption)}\n\n{table.render('markdown')}".encode())


def _explain_finals(ranking: Ranking) -> Iterator[str]:
    """Yield what the final values of a tuning rest on, since its costs may have more seeds."""
    timed = [place for standings in ranking.workloads if standings.measure.is_timed for place in standings.places]
    if runs := [len(place.entry.runs) for place in timed if place.entry.runs and place.entry.selection.searches]:
        yield f"final values: mean ± 95 % interval of {name_count(runs, 'run')} with the whole budget"


def locate_answer(folder: Path) -> str:
    """Return where the files are, in words."""
    return f"{LATEX_TABLE.find(folder)}, and {MARKDOWN_TABLE.find(folder).name} beside it"
