"""The report as one self-contained page: answers, tables, interactive curves and the provenance of every run."""

from collections.abc import Mapping, Sequence
from pathlib import Path
from typing import Any

from distopt.report.comparison.compare import Comparison
from distopt.report.markdown import escaped
from distopt.report.page.answers import list_answers
from distopt.report.page.content import choose_title, content
from distopt.report.page.details import list_commands
from distopt.report.page.template import SIGNATURE, filled
from distopt.system.files.generated import GeneratedFile

REPORT = GeneratedFile("report.html", SIGNATURE)


def render(found: Comparison, problems: Sequence[str], folder: Path) -> str:
    """Return the page as HTML, with links relative to its folder. Equal runs give an equal page."""
    commands = list_commands([run for group in found.groups for run in group.runs])
    return fill(content(found, problems, folder) | {"commands": commands})


def render_markdown(found: Comparison) -> str:
    """Return the title and the answers of the page, without figures."""
    paragraphs = [f"# {escaped(choose_title(found.groups))}"]
    for answer in list_answers(found):
        paragraphs += [f"## {answer['question']}", _format_list(answer["statements"])]
        paragraphs += [answer["table"].render("markdown").rstrip(), escaped(answer["caption"])]
        if answer["caveats"]:
            paragraphs += ["### Caveats", _format_list(answer["caveats"])]
    return "\n\n".join(filter(None, paragraphs)) + "\n"


def _format_list(sentences: Sequence[str]) -> str:
    return "\n".join(f"- {escaped(sentence)}" for sentence in sentences)


def fill(values: Mapping[str, Any]) -> str:
    """Return the page of some `content` and `commands` as HTML."""
    return filled("page.html", values, ["charts.js", "page.js"])
