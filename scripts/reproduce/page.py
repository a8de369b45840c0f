"""README.md of the reproductions: the text of `page.md.j2`, filled in from the summaries."""

import math
from collections import Counter
from pathlib import Path

import jinja2

from distopt.system.files.atomic import write_atomically
from scripts.reproduce.published import REPRODUCTIONS
from scripts.reproduce.verdicts import Comparison, compare_results
from scripts.tools.store import Store

PAGE = "README.md"


def format_number(value: float) -> str:
    """Return a number with four significant digits, or five from 1 to 10, where losses differ little."""
    if math.isnan(value):
        return "not reached"
    return f"{value:.5g}" if 1 <= value < 10 else f"{value:.4g}"


def compare_all(store: Store) -> dict[str, list[Comparison]]:
    """Return the comparisons of each experiment."""
    return {name: compare_results(reproduction, store) for name, reproduction in REPRODUCTIONS.items()}


def render_page(store: Store) -> str:
    """Return the text of the page."""
    environment = jinja2.Environment(
        loader=jinja2.FileSystemLoader(Path(__file__).parent),
        undefined=jinja2.StrictUndefined,
        trim_blocks=True,
        keep_trailing_newline=True,
    )
    environment.filters["number"] = format_number
    comparisons = compare_all(store)
    counts = Counter(row.verdict for rows in comparisons.values() for row in rows)
    template = environment.get_template("page.md.j2")
    return template.render(reproductions=REPRODUCTIONS, comparisons=comparisons, counts=counts)


def write_page(store: Store, folder: Path) -> list[str]:
    """Write the page into a folder; return the verdicts in lines."""
    folder.mkdir(parents=True, exist_ok=True)
    write_atomically(folder / PAGE, render_page(store).encode())
    rows = [row for rows in compare_all(store).values() for row in rows]
    verdicts = [f"{row.reproduction.name}: {row.cell.name}, {row.result.name}: {row.verdict}" for row in rows]
    return [*verdicts, f"wrote {folder / PAGE}"]
