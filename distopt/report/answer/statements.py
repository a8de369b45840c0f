"""The statement on a workload: who leads, and which rivals are level, open or behind."""

import math
from collections.abc import Iterator, Sequence

from distopt.analysis.evidence import MARGIN, Setback
from distopt.analysis.findings import KINDS, Effect, name_kind
from distopt.analysis.pairs import list_pairs
from distopt.analysis.standings import Measure, Place, Standings
from distopt.analysis.verdicts import Verdict
from distopt.report.answer.wording import join_clauses, join_names, name_workload
from distopt.report.decimals import format_means, format_medians
from distopt.report.labels import Names
from distopt.schema.costs import COSTS, TIME

NAMED = 4  # contenders whose gaps a statement gives one by one
#: what is said of one contender, and of several
SETBACKS = {
    Setback.PARTLY_DIVERGED: ("diverges with some seeds", "diverge with some seeds"),
    Setback.PARTLY_MISSED: ("misses the target in too many runs", "miss the target in too many runs"),
    Setback.MISSED: ("misses the target", "miss the target"),
    Setback.DIVERGED: ("diverges", "diverge"),
    Setback.NO_RESULT: ("has runs without a result", "have runs without a result"),
    Setback.SILENT: ("sends nothing, and is not ranked", "send nothing, and are not ranked"),
}


def list_statements(workloads: Sequence[Standings], names: Names) -> list[str]:
    """Return the statement on each workload of which there is something to say."""
    statements = []
    for standings in workloads:
        if statement := describe_standings(standings, names):
            workload = name_workload(standings, names) if len(workloads) > 1 else ""
            statements.append(f"{workload}: {statement}" if workload else statement)
    return statements


def describe_standings(standings: Standings, names: Names) -> str:
    """Return the statement on one workload; empty for a single contender with a result."""
    sentences = describe_top(standings, names)
    if still_open := _list_rivals(standings, Verdict.OPEN):
        sentences[-1] += f"; {_suggest_evidence(still_open, standings.measure)}"
    for verdict, heading in ((Verdict.BEHIND, "Behind"), (Verdict.UNTESTED, "Too few seeds for a verdict")):
        if rivals := _list_rivals(standings, verdict):
            sentences.append(f"{heading}: {_describe_gaps(rivals, standings.measure, names)}")
    sentences += _describe_setbacks(standings, names)
    sentences += _qualify_verdicts(standings)
    return " ".join(f"{sentence}." for sentence in sentences)


def _qualify_verdicts(standings: Standings) -> Iterator[str]:
    """Yield what keeps a reader from taking the verdicts at face value, if a finding contradicts them."""
    if not (standings.is_contested and standings.leaders):
        return
    kinds = set(map(name_kind, standings.findings))
    if any(KINDS[kind].effect is Effect.VOIDS for kind in kinds):
        yield "But a caveat voids this ranking"
    elif "replicas" in kinds:
        yield "But that holds for the average of the workers' models, and not for their own"


def describe_top(standings: Standings, names: Names) -> list[str]:
    """Return the sentences on who leads, and who is level or open, without their full stops."""
    sentences = []
    if standings.is_contested and standings.leaders:
        sentences.append(_describe_lead(standings, names))
        sentences += _describe_special_cases(standings, names)
    if level := _list_rivals(standings, Verdict.LEVEL):
        margin = f"{max(place.gap.margin for place in level):.2g}"
        margin = f"{100 * (MARGIN - 1):.0f} %" if standings.measure.is_timed else margin
        sentences.append(f"Level, within {margin}: {_name_rivals(level, standings.measure, names)}")
    if still_open := _list_rivals(standings, Verdict.OPEN):
        measure = standings.measure
        quality = "be as good" if not measure.is_timed else "be as fast"
        if measure.is_timed and measure.axis != TIME:
            quality = f"need as few {COSTS[measure.axis].noun}"
        sentences.append(f"Open: {_name_rivals(still_open, measure, names)} may {quality}")
    return sentences


def _suggest_evidence(places: Sequence[Place], measure: Measure) -> str:
    """Return what may decide open verdicts: the seeds with which their present differences would, if any do."""
    searches = places[0].entry.selection.searches
    if not places[0].entry.seeds:  # pooled over workloads
        return "more seeds may decide"
    if seeds := max(place.gap.deciding_pairs for place in places) // max(searches, 1):
        return f"final_seeds={seeds} may decide" if searches else f"{seeds} seeds may decide"
    if searches:
        return "more trials may decide, but hardly more seeds"
    return f"more {'evaluations' if measure.is_timed else 'seeds'} may decide"


def _name_factor(measure: Measure) -> tuple[str, str]:
    """Return the words around a ratio of costs, as in `take 2.1 times as long`."""
    return ("take", "as long") if measure.axis == TIME else ("need", f"as many {COSTS[measure.axis].noun}")


def _list_rivals(standings: Standings, verdict: Verdict) -> list[Place]:
    """Return the places after the leaders that have a result, and some verdict."""
    others = [place for place in standings.places if not place.is_leader and not place.estimate.setback]
    return [place for place in others if place.gap.verdict is verdict]


def _describe_lead(standings: Standings, names: Names) -> str:
    distinct = _list_distinct_leaders(standings)
    verb = "wins" if standings.winner else "leads" if len(distinct) == 1 else "are tied"
    return f"{_name_places(distinct, names)} {verb}"


def _list_distinct_leaders(standings: Standings) -> list[Place]:
    """Return the leaders. One whose setting makes it another leader is that method, and not tied with it."""
    leaders = standings.leaders
    return [place for place in leaders if not any(place.reduces_to(other) for other in leaders)] or leaders


def _describe_special_cases(standings: Standings, names: Names) -> Iterator[str]:
    """Yield who adds nothing to a special case that it contains."""
    first = standings.places[0]
    containers: dict[str, list[str]] = {}
    for place in standings.places[1:]:
        if place.gap.verdict is Verdict.SPECIAL_CASE and not place.estimate.setback:
            container, simpler = (first, place) if first.reduces_to(place) else (place, first)
            containers.setdefault(simpler.name, []).append(container.name)
    for simpler_name, labels in containers.items():
        subject = join_names([names.name_in_sentence(label, is_first=i == 0) for i, label in enumerate(labels)])
        verb = "adds" if len(labels) == 1 else "add"
        yield f"{subject} {verb} nothing to {names.name_contender(simpler_name, in_sentence=True)}"


def _describe_gaps(places: Sequence[Place], measure: Measure, names: Names) -> str:
    verb, extent = _name_factor(measure)
    if len(places) > NAMED:
        least, *_, most = sorted(places, key=lambda place: abs(place.gap.interval.value))
        sizes = f"{_format_size(least, measure)} to {_format_size(most, measure)}"
        gaps = f"{verb} {sizes} times {extent}" if measure.is_timed else f"end {sizes} {_name_side(most)}"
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
    gap, size = place.gap.interval, _format_size(place, measure)
    if measure.is_timed:
        return f"{size} times"
    if math.isfinite(gap.low):
        (size,) = format_means([gap._replace(value=abs(gap.value))])
    return f"{size} {_name_side(place)}"


def _format_size(place: Place, measure: Measure) -> str:
    """Return the size of a gap with about two digits."""
    size = abs(place.gap.interval.value)
    if math.isinf(size):
        return "∞"
    if 10 <= size < 1e6:
        return f"{size:,.0f}"
    if not measure.is_timed:
        return f"{size:.2g}"
    return f"{size:.2f}" if size < 1.1 else f"{size:.1f}"


def _name_side(place: Place) -> str:
    return "higher" if place.gap.interval.value > 0 else "lower"


def _describe_setbacks(standings: Standings, names: Names) -> Iterator[str]:
    """Yield who has no result to compare. After a miss, the final values tell how near it came."""
    target = standings.measure.target
    for setback in SETBACKS:
        with_value, without_value = [], []
        for place in standings.places:
            if place.estimate.setback is not setback:
                continue
            if target is not None and place.is_ranked and math.isfinite(place.entry.final):
                with_value.append(place)
            else:
                without_value.append(place)
        if with_value and target is not None:
            yield f"{_name_setback(with_value, setback, names)}, ending at {_describe_ends(with_value, target)}"
        if without_value:
            yield _name_setback(without_value, setback, names)


def _name_setback(places: Sequence[Place], setback: Setback, names: Names) -> str:
    singular, plural = SETBACKS[setback]
    return f"{_name_places(places, names)} {singular if len(places) == 1 else plural}"


def _describe_ends(places: Sequence[Place], target: float) -> str:
    finals = [place.entry.final for place in places]
    if len(finals) > NAMED:
        return f"{_format_end(min(finals), target)} to {_format_end(max(finals), target)}"
    return join_names([_format_end(final, target) for final in finals])


def _format_end(final: float, target: float) -> str:
    """Return a final value with three digits, or with as many as keep it on its side of the target."""
    for digits in range(3, 9):
        text = f"{final:.{digits}g}"
        if (float(text) - target) * (final - target) > 0:
            return text
    return f"{final:.3g}"


def _name_places(places: Sequence[Place], names: Names, *, in_sentence: bool = False) -> str:
    titles = []
    for i, place in enumerate(places):
        title = names.name_in_sentence(place.name, is_first=i == 0 and not in_sentence)
        titles.append(title + names.name_special_cases({"": place.entry.selection.special_cases}))
    return join_names(titles)
