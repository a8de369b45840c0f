"""Writes results/published/performance/table.md from results/published/performance/measured.json."""

import argparse
import json
import statistics
from collections.abc import Sequence
from pathlib import Path
from typing import Any

from scripts.bench.parts import PARTS
from scripts.bench.tools import Measure

ROOT = Path(__file__).parents[2]
MEASURED = ROOT / "results" / "published" / "performance" / "measured.json"
INTRODUCTION = """# Speed and memory

Measured on {machine}, with `make speed`.

A figure with a range in parentheses is the median of repeated runs, which alternated with those it is compared with.
The ratio is the first figure divided by the second. [The method](README.md) explains the rows.
"""
Record = dict[str, Any]


def write(record: Record) -> None:
    """Save the measurements, and the page that shows them."""
    for file, text in ({MEASURED: json.dumps(record, indent=1) + "\n"} | pages(record)).items():
        file.write_text(text, encoding="utf-8")


def pages(record: Record) -> dict[Path, str]:
    """Return the text of the page, by its file."""
    sections: dict[tuple[str, str], list[Measure]] = {}
    for key, measures in record["rows"].items():
        machine = record.get("other_machines", {}).get(key, record["machine"])
        sections.setdefault((key.partition("/")[0], machine), []).extend(Measure(**each) for each in measures)
    text = [INTRODUCTION.format(machine=record["machine"])]
    for (name, machine), measures in sections.items():
        title = PARTS[name].title if machine == record["machine"] else f"{PARTS[name].title}, on {machine}"
        head = _head("measurement", "distopt", "compared with", "its figure", "ratio")
        text += [f"## {title}\n", head, *map(row, measures), ""]
    return {MEASURED.with_name("table.md"): "\n".join(text)}


def row(measure: Measure) -> str:
    """Return a row of the table."""

    def figure(values: Sequence[float]) -> str:
        spread = f" ({_shown([min(values)])} to {_shown([max(values)])})" if len(values) > 1 else ""
        return f"{_shown(values)} {measure.unit}{spread}" if values else ""

    return _cells(measure.what, figure(measure.values), measure.other, figure(measure.others), _ratio(measure))


def _rounded(values: Sequence[float]) -> float:
    return float(f"{statistics.median(values):.3g}")


def _shown(values: Sequence[float]) -> str:
    return f"{value:,.0f}" if (value := _rounded(values)) >= 100 else f"{value:#.3g}"


def _ratio(measure: Measure) -> str:
    """Return the ratio of the figures as they are shown, so that a reader's division agrees."""
    if not measure.others:
        return ""
    ratio = _rounded(measure.values) / _rounded(measure.others)
    return f"{ratio:.{1 if ratio >= 10 else 2}f}"


def _cells(*cells: str) -> str:
    return f"| {' | '.join(cells)} |"


def _head(*names: str) -> str:
    return f"{_cells(*names)}\n{'|---' * len(names)}|"


if __name__ == "__main__":
    argparse.ArgumentParser(description=__doc__).parse_args()
    write(json.loads(MEASURED.read_text()))
