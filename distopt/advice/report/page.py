"""The files of `distopt advise`: its data, its chart, and the page on which the reader chooses another network."""

import json
from pathlib import Path

from distopt.advice.report.crossover import TIME, bits, crossover_figure, looks
from distopt.advice.report.tables import list_notes, tabulate_times, use_titles
from distopt.advice.result import MEASURED, SPEEDUP, Advice
from distopt.analysis.names import ONE_WORKER_LABEL
from distopt.report.figures import plots
from distopt.report.figures.options import current, using
from distopt.report.figures.style import css
from distopt.report.labels import Names
from distopt.report.page.advice_files import ADVICE_PAGE
from distopt.report.page.template import filled
from distopt.report.table import plain, records, with_interval
from distopt.system.extras import optional
from distopt.system.files import formats
from distopt.system.files.generated import GeneratedFile

ADVICE_DATA = GeneratedFile("advice.json", r'\{\n "format": 1,\n "overrides": ')
OF_ONE_WORKER = ["optimizer", TIME, f"{TIME}_low", f"{TIME}_high", "basis", "success_rate", SPEEDUP, "setting"]


def write_advice(advice: Advice, folder: Path, names: Names) -> dict[str, Path]:
    """Write the files, and return them by what they are."""
    alone = advice.contenders.loc[advice.contenders["optimizer"] == ONE_WORKER_LABEL, OF_ONE_WORKER]
    alone_s = alone[TIME].min()  # NaN without one
    stored = {
        "format": formats.VERSIONS["advice"],
        "overrides": advice.overrides.to_args(),
        "goal": advice.record.goal.words,
        "notes": list_notes(advice, names),
        "rows": records(advice.rows),
        "updates": advice.searched,
        "networks": records(advice.networks),
        "one_worker": next(iter(records(alone)), None),
        "targets": records(advice.easier),
    }
    data = ADVICE_DATA.write(folder, json.dumps(stored, indent=1).encode())
    files = {"report": ADVICE_PAGE.write(folder, _render_page(advice, alone_s, names).encode()), "data": data}
    for format in current().formats:  # the chart of an earlier question
        (folder / f"crossover.{format}").unlink(missing_ok=True)
    if advice.networks.empty:
        return files
    with optional("no figure"), using(current()._replace(names=names)):
        figure, *_ = plots.write({"crossover": lambda: crossover_figure(advice, alone_s)}, folder)
        return {"figure": figure, **files}
    return files


def _render_page(advice: Advice, alone_s: float, names: Names) -> str:
    grid, (own_rate, own_latency) = advice.networks, advice.network
    rates, latencies = (sorted({*grid[column]}) for column in ("bytes_per_s", "latency_s"))
    drawn = sorted({*grid["optimizer"], *advice.rows["optimizer"][advice.rows["basis"] == MEASURED]})
    data = {
        "goal": advice.record.goal.words,
        "grid": records(use_titles(grid, names)),
        "own": plain(own_rate),
        "alone": plain(alone_s),
        "colors": {names.name_contender(label): css(look["color"]) for label, look in looks(drawn).items()},
    }
    statement, *notes = list_notes(advice, names)
    rows = use_titles(advice.contenders, names).to_dict("records")
    values = {
        "goal": advice.record.goal.words,
        "about": str(advice.overrides.subtract({"launcher": "sim"})),
        "legend": ". ".join(tabulate_times(advice, names)[0]),
        "statement": statement,
        "notes": notes,
        "commands": [(names.name_contender(label), command) for label, command in advice.commands.items()],
        "rows": [row | {key: with_interval(key, row) for key in (TIME, SPEEDUP)} for row in rows],
        "rates": [(rate, bits(8 * rate), rate == min(own_rate, rates[-1])) for rate in rates],
        "latencies": [(each, f"{1000 * each:g} ms", each == own_latency) for each in latencies],
        "data": data,
    }
    return filled("advice.html", values, ["advice.js"], Path(__file__).parent)
