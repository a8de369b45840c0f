"""The report as one self-contained page: answers, tables, interactive curves and the provenance of every run."""

from collections.abc import Sequence
from pathlib import Path

from distopt.errors import ResultsError
from distopt.report.comparison.compare import Comparison
from distopt.report.page.content import content
from distopt.report.page.template import filled


def write(found: Comparison, problems: Sequence[str], output: Path) -> Path:
    """Write the page of a comparison to `output`, with links relative to its folder; return its path.

    Equal runs give an equal page.

    Raises:
        ResultsError: the file cannot be written.
    """
    if output.is_dir():
        raise ResultsError(f"output={output}: is a folder; give the name of a file in it, such as report.html")
    text = render(found, problems, output.parent)
    try:
        output.parent.mkdir(parents=True, exist_ok=True)
        output.write_text(text, encoding="utf-8")
    except OSError as error:
        raise ResultsError(f"output={output}: cannot be written ({error.strerror}); give another --output") from None
    return output


def render(found: Comparison, problems: Sequence[str], folder: Path) -> str:
    """Return the page as HTML."""
    return filled("page.html", content(found, problems, folder), ["charts.js", "page.js"])
