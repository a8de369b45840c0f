"""The page of `distopt advise`, on which the reader chooses bandwidth and latency."""

from collections.abc import Mapping, Sequence
from typing import Any

import pandas as pd

from distopt.report.figures.crossover import TIME, bits, looks
from distopt.report.figures.style import css
from distopt.report.page.template import SIGNATURE, filled
from distopt.report.table import plain, records, with_interval
from distopt.system.files.generated import GeneratedFile

ADVICE_PAGE = GeneratedFile("advice.html", SIGNATURE)  # beside the runs


def advice_page(
    goal: str,
    about: str,
    rows: pd.DataFrame,
    grid: pd.DataFrame,
    own: tuple[float, float],
    notes: Sequence[str],
    alone_s: float,
) -> str:
    """Return the page as HTML; the arguments are those of `crossover_figure`, with all rows of the answer."""
    rates, latencies = (sorted({*grid[column]}) for column in ("bytes_per_s", "latency_s"))
    drawn = sorted({*grid["optimizer"], *rows["optimizer"][rows["basis"] == "measured"]})
    data = {
        "goal": goal,
        "grid": records(grid),
        "own": plain(own[0]),
        "alone": plain(alone_s),
        "colors": {label: css(look["color"]) for label, look in looks(drawn).items()},
    }
    values = {
        "goal": goal,
        "about": about,
        "notes": notes,
        "rows": [row | {key: _spell(key, row) for key in (TIME, "speedup")} for row in rows.to_dict("records")],
        "rates": [(rate, bits(8 * rate), rate == min(own[0], rates[-1])) for rate in rates],
        "latencies": [(each, f"{1000 * each:g} ms", each == own[1]) for each in latencies],
        "data": data,
    }
    return filled("advice.html", values, ["advice.js"])


def _spell(column: str, row: Mapping[Any, Any]) -> str:
    return with_interval(column, row)
