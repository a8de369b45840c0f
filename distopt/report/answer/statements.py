"""The statement on a workload: who leads, and which rivals are level, open or behind."""

import math
from collections.abc import Iterator, Sequence
from itertools import groupby

from distopt.analysis.evidence import Setback
from distopt.analysis.labels import find_label
from distopt.analysis.pairs import list_pairs
from distopt.analysis.standings import Measure, Place, Standings
from distopt.analysis.verdicts import Verdict
from distopt.report.answer.curve_statements import describe_curve, rank_points
from distopt.report.answer.gaps import describe_trends
from distopt.report.answer.verdict_words import (
    NAMED,
    SETBACKS,
    describe_ends,
    describe_fallbacks,
    describe_special_cases,
    format_margin,
    format_range,
    format_size,
    list_distinct_leaders,
    list_rivals,
    name_factor,
    name_side,
    qualify_verdicts,
    suggest_evidence,
)
from distopt.report.answer.wording import join_clauses, join_names, name_workload
from distopt.report.decimals import format_means, format_medians
from distopt.report.labels import Names
from distopt.schema.costs import TIME

FEWEST_POINTS = 3  # of a curve that gets one statement; fewer get one each


def list_statements(workloads: Sequence[Standings], names: Names) -> list[str]:
    """Return the statement on each tuned curve, and on each other workload of which there is something to say."""
    statements = []
    for _, members in groupby(workloads, key=_identify_curve):
        statements += _describe_together(list(members), names, has_others=len(workloads) > 1)
    return statements


def _identify_curve(standings: Standings) -> object:
    """Return what the points of one curve have in common; any other workload has nothing in common with another."""
    return find_label(standings.workload).omit_settings(standings.point) if standings.point else id(standings)


def _describe_together(workloads: Sequence[Standings], names: Names, *, has_others: bool) -> list[str]:
    first = workloads[0]
    tuning = names.name_heading(find_label(first.workload).omit_settings(first.point))
    contenders = {place.name for standings in workloads for place in standings.places}
    if len(workloads) > 1 and len(contenders) == 1:
        statements = [(tuning, describe_standings(rank_points(workloads), names))]
    elif len(workloads) >= FEWEST_POINTS:
        statements = [(tuning, line) for line in describe_curve(workloads, names)]
    else:
        statements = [(name_workload(each, names), describe_standings(each, names)) for each in workloads]
    statements += [(tuning, line) for line in describe_trends(workloads, names)]
    return [f"{title}: {words}" if title and has_others else words for title, words in statements if words]


def describe_standings(standings: Standings, names: Names) -> str:
    """Return the statement on one workload; empty for a single contender with a result."""
    sentences = describe_top(standings, names)
    if still_open := list_rivals(standings, Verdict.OPEN):
        sentences[-1] += f"; {suggest_evidence(still_open, standings.measure)}"
    for verdict, heading in ((Verdict.BEHIND, "Behind"), (Verdict.UNTESTED, "Too few seeds for a verdict")):
        if rivals := list_rivals(standings, verdict):
            sentences.append(f"{heading}: {_describe_gaps(rivals, standings.measure, names)}")
    sentences += describe_fallbacks(standings, names)
    if cut_short := [place for place in standings.places if place.gap.is_cut_short]:
        subject = _name_places(cut_short, names, in_sentence=True)
        sentences.append(f"Open: {subject} used up the budget before the leader reached the target")
    sentences += _describe_setbacks(standings, names)
    sentences += qualify_verdicts(standings)
    return " ".join(f"{sentence}." for sentence in sentences)


def describe_top(standings: Standings, names: Names) -> list[str]:
    """Return the sentences on who leads, and who is level or open, without their full stops."""
    sentences = []
    if standings.is_contested and standings.leaders:
        sentences.append(_describe_lead(standings, names))
        sentences += describe_special_cases(standings, names)
    if level := list_rivals(standings, Verdict.LEVEL):
        margin = format_margin(level, standings.measure)
        sentences.append(f"Level, within {margin}: {_name_rivals(level, standings.measure, names)}")
    measure = standings.measure
    if still_open := [place for place in list_rivals(standings, Verdict.OPEN) if not place.gap.is_unconfirmed]:
        quality = "be as good" if not measure.is_timed else "be as fast"
        if measure.is_timed and measure.axis != TIME:
            quality = f"need as few {names.find_cost(measure.axis).noun}"
        if not measure.is_timed and all(map(_is_open_by_allowance, still_open)):
            quality += " at a better setting"
        sentences.append(f"Open: {_name_rivals(still_open, measure, names)} may {quality}")
    if unconfirmed := [place for place in list_rivals(standings, Verdict.OPEN) if place.gap.is_unconfirmed]:
        rivals = _name_rivals(unconfirmed, measure, names)
        sentences.append(f"Open: the trials on the validation samples show no clear gap for {rivals}")
    return sentences


def _is_open_by_allowance(place: Place) -> bool:
    """Return whether the seeds show a gap of the chosen setting, which its search may have caused."""
    return bool(place.entry.selection.searches) and place.gap.interval.low * place.gap.interval.high > 0


def _describe_lead(standings: Standings, names: Names) -> str:
    distinct = list_distinct_leaders(standings)
    verb = "wins" if standings.winner else "leads" if len(distinct) == 1 else "are tied"
    return f"{_name_places(distinct, names)} {verb}"


def _describe_gaps(places: Sequence[Place], measure: Measure, names: Names) -> str:
    verb, extent = name_factor(measure, names)
    if len(places) > NAMED:
        gaps = f"{verb if measure.is_timed else 'end'} {format_range(places, measure, names)}"
        return f"{_name_places(places, names, in_sentence=True)} {gaps}"
    first, *others = places
    gap = _format_gap(first, measure)
    predicate = f"{verb}s {gap} {extent}" if measure.is_timed else f"ends {gap}"
    clauses = [f"{_name_places([first], names, in_sentence=True)} {predicate}"]
    for place in others:
        name = _name_places([place], names, in_sentence=True)
        between = f" {predicate.split()[0]} " if name[-1].isdecimal() else " "  # the verb parts two numbers
        clauses.append(f"{name}{between}{_format_gap(place, measure)}")
    return join_clauses(clauses)


def _name_rivals(places: Sequence[Place], measure: Measure, names: Names) -> str:
    """Return the names of level or open rivals; a few final values get their gaps, which the table does not show."""
    if measure.is_timed or len(places) > NAMED:
        return _name_places(places, names, in_sentence=True)
    titles = [_name_places([place], names, in_sentence=True) for place in places]
    return join_names([f"{title} ({_format_gap(place, measure)})" for title, place in zip(titles, places, strict=True)])


def list_pair_verdicts(workloads: Sequence[Standings], names: Names) -> Iterator[list[str]]:
    """Yield for each pair of rivals the workload, the better one, the other, their gap with its interval, a verdict."""
    for standings in workloads:
        for ahead, behind, gap in list_pairs(standings):
            (size,) = (format_medians if standings.measure.is_timed else format_means)([gap.interval])
            rivals = [names.name_contender(place.name) for place in (ahead, behind)]
            yield [name_workload(standings, names), *rivals, size, str(gap.verdict)]


def _format_gap(place: Place, measure: Measure) -> str:
    """Return `2.1 times`, or a difference with its interval, such as `0.020 ± 0.004 lower`."""
    gap, size = place.gap.interval, format_size(place, measure)
    if measure.is_timed:
        return f"{size} times"
    if math.isfinite(gap.low):
        (size,) = format_means([gap._replace(value=abs(gap.value))])
    return f"{size} {name_side(place)}"


def _describe_setbacks(standings: Standings, names: Names) -> Iterator[str]:
    """Yield who has no result to compare. After a miss, the final values tell how near it came."""
    target = standings.measure.target
    for setback in SETBACKS:
        with_value, without_value = [], []
        for place in standings.places:
            if place.estimate.setback is not setback or place.gap.is_cut_short:
                continue
            if target is not None and place.is_ranked and math.isfinite(place.entry.final):
                with_value.append(place)
            else:
                without_value.append(place)
        if with_value and target is not None:
            yield f"{_name_setback(with_value, setback, names)}, ending at {describe_ends(with_value, target)}"
        if without_value:
            yield _name_setback(without_value, setback, names)


def _name_setback(places: Sequence[Place], setback: Setback, names: Names) -> str:
    singular, plural = SETBACKS[setback]
    return f"{_name_places(places, names)} {singular if len(places) == 1 else plural}"


def _name_places(places: Sequence[Place], names: Names, *, in_sentence: bool = False) -> str:
    titles = []
    for i, place in enumerate(places):
        cases = place.entry.selection.special_cases
        titles.append(names.name_in_sentence(place.name, is_first=i == 0 and not in_sentence, cases=cases))
    return join_names(titles)
