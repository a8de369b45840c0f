"""The opening of the report: the table, statements and figure with which a comparison ends, and their details."""

import math
from base64 import b64encode
from collections.abc import Iterator, Sequence
from io import BytesIO
from operator import attrgetter
from typing import Any

from matplotlib.figure import Figure

from distopt.analysis.comparison.compare import Comparison
from distopt.analysis.comparison.grid import compute_common_profiles
from distopt.analysis.comparison.grouping import Group
from distopt.analysis.standings import Ranking, Standings
from distopt.analysis.tuning.result import TuningResult
from distopt.metrics.statistics import UNKNOWN
from distopt.records import ACCURACY
from distopt.report.answer import pooled
from distopt.report.answer.caption import write_caption
from distopt.report.answer.caveats import list_caveats, list_details
from distopt.report.answer.commands import list_commands
from distopt.report.answer.screen import Rows, index_rows
from distopt.report.answer.statements import list_pair_verdicts, list_statements
from distopt.report.answer.table import TextTable, format_ranking, turn_curve
from distopt.report.answer.wording import find_shared_cost, name_cost, name_row, name_workload
from distopt.report.decimals import format_costs
from distopt.report.figures.plots import plan_first_figures
from distopt.report.figures.profile import profile_figure
from distopt.report.labels import Names, choose_names
from distopt.report.table import text
from distopt.schema.choices import descriptions, read_unsearched
from distopt.schema.costs import COSTS, TIME
from distopt.settings import flat, number


def list_answers(comparison: Comparison) -> list[dict[str, Any]]:
    """Return the answer of the screen. A sweep that is ranked by time is also ranked by its final values."""
    names = choose_names(comparison.groups)
    rankings = [comparison.rank()]
    timed = [standings for standings in rankings[0].workloads if standings.measure.is_timed]
    if any(not standings.places[0].entry.selection.searches for standings in timed):
        rankings.append(comparison.rank(is_timed=False))
    first, *others = (_describe_ranking(ranking, names) for ranking in rankings)
    first["costs"] = _tabulate_costs(timed, index_rows(comparison), names)
    for answer in others:
        answer["is_folded"] = True
        answer["settings"] = [] if answer["settings"] == first["settings"] else answer["settings"]
        answer["caveats"] = [line for line in answer["caveats"] if line not in first["caveats"]]
    if pools := pooled.rank_pools(comparison.groups):
        others.append(_describe_pools(pools, names))
    return [first, *others]


def _describe_pools(pools: Sequence[Standings], names: Names) -> dict[str, Any]:
    return {
        "question": pooled.QUESTION,
        "statements": list_statements(pools, names),
        "caption": pooled.CAPTION,
        "table": pooled.format_pools(pools, names),
        "pairs": list(list_pair_verdicts(pools, names)) if len(Ranking.join(pools).contenders) > 2 else [],
        "settings": [],
        "caveats": [],
    }


def _describe_ranking(ranking: Ranking, names: Names) -> dict[str, Any]:
    table = turn_curve(format_ranking(ranking, names), ranking, names)
    return {
        "question": _ask_question(ranking, names),
        "statements": list_statements(ranking.workloads, names),
        "caption": write_caption(ranking, names),
        "table": table,
        "pairs": list(list_pair_verdicts(ranking.workloads, names)) if len(ranking.contenders) > 2 else [],
        "settings": [list(pair) for pair in list_commands(ranking, names)],
        "caveats": list_details(list_caveats(ranking.workloads, names)),
    }


def _tabulate_costs(workloads: Sequence[Standings], rows: Rows, names: Names) -> TextTable | None:
    """Return the median of every cost for each row of the answer; the least of a workload is bold."""
    found = [(each, place) for each in workloads for place in each.places if place.entry.runs in rows]
    table = TextTable([""], [], [])
    for standings, place in found:
        parts = name_row(place.name, [standings], names), name_workload(standings, names)
        table.rows.append([", ".join(filter(None, parts))])
    for axis, kind in COSTS.items():
        costs = [rows[place.entry.runs][kind.column] for _, place in found]
        if all(map(math.isnan, costs)):
            continue
        for standings in filter(attrgetter("is_contested"), workloads):
            own = {i: costs[i] for i, (each, _) in enumerate(found) if each is standings and 0 < costs[i] < math.inf}
            table.bold.extend((i, len(table.headings)) for i, cost in own.items() if cost == min(own.values()))
        table.headings.append(name_cost(axis, names))
        for row, cell in zip(table.rows, format_costs([UNKNOWN._replace(value=c) for c in costs], axis), strict=True):
            row.append(cell)
    return table if table.headings[1:] else None


def _ask_question(ranking: Ranking, names: Names) -> str:
    measures = [standings.measure for standings in ranking.workloads]
    is_timed = all(measure.is_timed for measure in measures)
    if len(ranking.contenders) == 1:
        return "How soon is the target reached?" if is_timed else "How does training end?"
    if is_timed and (axis := find_shared_cost(ranking)) != TIME:
        return f"Which reaches the target with the {f'fewest {names.find_cost(axis).noun}' if axis else 'least cost'}?"
    if is_timed:
        return "Which optimizer reaches the target first?"
    if any(measure.is_timed for measure in measures):
        return "Which optimizer is the best?"
    is_accuracy = all(measure.metric.endswith(f" {ACCURACY.name}") for measure in measures)
    return f"Which is the {'most accurate' if is_accuracy else 'best'} in the end?"


def list_pictures(comparison: Comparison) -> list[str]:
    """Return the figures of the table as data URLs."""
    figures = [draw() for draw in plan_first_figures(comparison)]
    return [_encode_figure(figure) for figure in figures if figure]


def draw_profile(comparison: Comparison) -> str | None:
    """Return the performance profile as a data URL, if there is one and the comparison has a study."""
    if not any(group.tuning and group.tuning.records[0].study for group in comparison.groups):
        return None
    figure = profile_figure(compute_common_profiles(comparison.parts), [], comparison.axis)
    return _encode_figure(figure) if figure else None


def _encode_figure(figure: Figure) -> str:
    figure.savefig(picture := BytesIO(), format="svg", metadata={"Date": None})
    return f"data:image/svg+xml;base64,{b64encode(picture.getvalue()).decode()}"


def list_unsearched(group: Group, names: Names) -> Iterator[str]:
    """Yield for each tuned contender the hyperparameters that no trial moved, with the declared reasons."""
    lines: dict[str, None] = {}
    for configuration in (each for each in group.configurations if each.record):
        assert configuration.record
        searches, run = configuration.record.contenders[configuration.name], configuration.runs[0]
        trials = [trial.setting for search in searches for trial in search.trials]
        reasons = read_unsearched(run.optimizer) if run.optimizer in descriptions("optimizer") else {}
        settings = []
        for key, value in flat({name: run.config[name] for name in ("optimizer", "local")}).items():
            is_moved = len({trial.get(key) for trial in trials}) > 1
            if number().accepts(value) and trials and not is_moved:
                why = reasons.get(key.removeprefix("optimizer."))
                settings.append(f"{key}={value:g}" + (f" ({why})" if why else ""))
        if settings:
            lines[f"{names.name_contender(configuration.name)}: {', '.join(settings)}"] = None
    yield from lines


def list_trials(tuning: TuningResult, names: Names) -> Iterator[tuple[str, list[tuple[str, str]]]]:
    """Yield the title of each search, and the setting and the scores of its trials, the best first."""
    for workload, record in tuning.workloads.items():
        for search in record.searches:
            number = f"search {search.search + 1}" if record.repetitions > 1 else ""
            title = ", ".join(filter(None, [names.name_contender(search.label), names.name_heading(workload), number]))
            rows = []
            for trial in search.list_best_first(record.goal):
                scores = [text("", run.value) if run.ending == "scored" else run.ending for run in trial.scores]
                mark = " (chosen)" if trial.setting == search.chosen else ""
                rows.append((f"{trial.setting}{mark}", ", ".join(scores)))
            if rows:
                yield title, rows
