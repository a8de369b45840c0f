"""The table of a tuning for final values, with each method's gap to the reference, and the statements on its trends."""

import math
from collections.abc import Iterator, Sequence

from distopt.analysis.gaps import Trend, changes_lead, has_gaps, judge_trend, list_ends, measure_difference
from distopt.analysis.labels import Label
from distopt.analysis.pairs import assign_letters
from distopt.analysis.standings import Ranking, Standings
from distopt.metrics.statistics import UNKNOWN, Interval
from distopt.report.answer.table import TextTable, add_letters, format_cells
from distopt.report.answer.wording import (
    join_clauses,
    join_names,
    name_own_measure,
    name_row,
    name_shared_metric,
    name_workload,
)
from distopt.report.decimals import format_costs, format_means
from distopt.report.labels import Names

SENT = "sent: by all workers in a run, up and down"
Ends = tuple[Standings, Standings]


def format_gaps(ranking: Ranking, names: Names) -> TextTable:
    """Return a block for each workload: every method's final value, its gap, and the bytes that it has sent."""
    metric = name_shared_metric(ranking)
    references = join_names(list(dict.fromkeys(names.name_in_sentence(each.reference) for each in ranking.workloads)))
    headings = ["", f"final\n{metric}" if metric else "final", "gap", "gap (%)", "sent"]
    table = TextTable(headings, [], [], [f"gap: paired difference from {references}", SENT])
    rows = [(standings, place) for standings in ranking.workloads for place in standings.places]
    differences = [measure_difference(standings, place.name) for standings, place in rows]
    gaps = zip(
        _format_signed([each.absolute for each in differences]),
        _format_percents([each.percent for each in differences]),
        format_costs([UNKNOWN._replace(value=place.entry.sent) for _, place in rows], "bytes"),
        strict=True,
    )
    letters_by_row, settings = {}, {}
    for standings, cells in zip(ranking.workloads, format_cells(ranking), strict=True):
        workload = " ".join(filter(None, [name_workload(standings, names), name_own_measure(standings, ranking)]))
        if workload:
            table.rows.append([workload, *[""] * len(headings[1:])])
        letters = assign_letters(standings)
        of_places = {place.name: next(gaps) for place in standings.places}
        for place in sorted(standings.places, key=lambda place: place.name != standings.reference):
            if letters.get(place.name):
                letters_by_row[len(table.rows)] = letters[place.name]
            if place.is_leader:
                table.bold.append((len(table.rows), 1))
            settings[len(table.rows)] = names.name_heading(place.entry.selection.setting)
            contender = name_row(place.name, [standings], names)
            *gap, sent = of_places[place.name]
            sent = sent if place.entry.sent else "0"
            gap = ["", ""] if place.name == standings.reference else gap
            table.rows.append([f"  {contender}" if workload else contender, cells[place.name], *gap, sent])
    return add_letters(table._replace(settings=settings), 1, letters_by_row)


def _format_signed(gaps: Sequence[Interval]) -> list[str]:
    return [f"+{cell}" if gap.value > 0 else cell for gap, cell in zip(gaps, format_means(gaps), strict=True)]


def _format_percents(percents: Sequence[Interval]) -> list[str]:
    """Return percentages with one decimal, or with two if all are below one."""
    decimals = 1 if any(abs(percent.value) >= 1 for percent in percents) else 2
    cells = []
    for value, low, high in percents:
        interval = f" ± {(high - low) / 2:.{decimals}f}" if math.isfinite(low) else ""
        cells.append(f"{value:+z.{decimals}f}{interval}" if math.isfinite(value) else "–")
    return cells


def describe_trends(curve: Sequence[Standings], names: Names) -> Iterator[str]:
    """Yield for each numeric key and each rival whether its gap grows between the ends of the key's range."""
    if not all(map(has_gaps, curve)):
        return
    rivals = dict.fromkeys(place.name for each in curve for place in each.places if place.name != each.reference)
    for key in curve[0].point:
        rows = list_ends(curve, key)
        for rival in rivals if rows else ():
            if clauses := _list_trend_clauses(rows, rival, names):
                start, end = (
                    names.name_heading(Label("", {key: each.point[key]})) for each in next(iter(rows.values()))
                )
                yield f"From {start} to {end}, {join_clauses(clauses)}."


def _list_trend_clauses(rows: dict[Label, Ends], rival: str, names: Names) -> list[str]:
    by_words: dict[tuple[str, str], list[Label]] = {}
    for row, ends in rows.items():
        if trend := judge_trend(*ends, rival):
            by_words.setdefault(_name_trend(trend, ends, rival), []).append(row)
    clauses: list[str] = []
    for (noun, predicate), own in by_words.items():
        subject = f"its {noun}" if clauses else f"the {noun} of {names.name_in_sentence(rival)}"
        words = [subject, predicate]
        if own[0]:
            words.append(f"at {join_names([names.name_heading(row) for row in own], len(own))}")
        if len(own) == 1:
            before, after = _format_percents([_read_percent(each, rival) for each in rows[own[0]]])
            words.append(f"({before} % to {after} %)")
        clauses.append(" ".join(words))
    return clauses


def _read_percent(standings: Standings, rival: str) -> Interval:
    return UNKNOWN._replace(value=measure_difference(standings, rival).percent.value)


def _name_trend(trend: Trend, ends: Ends, rival: str) -> tuple[str, str]:
    """Return a noun and its predicate. A rival that is ahead at its better end has a lead there, and no gap."""
    sign = 1 if ends[0].measure.better == "lower" else -1
    before, after = (sign * _read_percent(each, rival).value for each in ends)
    if trend is Trend.OPEN:
        return "gap", "shows no decided change"
    if changes_lead(*ends, rival):
        return ("lead", "turns into a gap") if trend is Trend.WORSENS else ("gap", "turns into a lead")
    if before + after < 0:
        return "lead", "shrinks" if trend is Trend.WORSENS else "grows"
    return "gap", "grows" if trend is Trend.WORSENS else "shrinks"
