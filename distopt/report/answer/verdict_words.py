"""The words for verdicts and gaps, which the statements on a workload and on a curve share."""

import math
from collections.abc import Iterator, Sequence

from distopt.analysis.evidence import MARGIN, Setback
from distopt.analysis.findings import KINDS, Effect, name_kind
from distopt.analysis.standings import Measure, Place, Standings
from distopt.analysis.verdicts import Verdict
from distopt.metrics.statistics import ROUNDING
from distopt.report.answer.wording import join_names
from distopt.report.labels import Names
from distopt.schema.costs import TIME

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


def list_distinct_leaders(standings: Standings) -> list[Place]:
    """Return the leaders. One whose setting makes it another leader is that method, and not tied with it."""
    leaders = standings.leaders
    return [place for place in leaders if not any(place.reduces_to(other) for other in leaders)] or leaders


def list_rivals(standings: Standings, verdict: Verdict) -> list[Place]:
    """Return the places after the leaders that have a result, and some verdict."""
    others = [place for place in standings.places if not place.is_leader and not place.estimate.setback]
    return [place for place in others if place.gap.verdict is verdict]


def describe_special_cases(standings: Standings, names: Names) -> Iterator[str]:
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


def qualify_verdicts(standings: Standings) -> Iterator[str]:
    """Yield what keeps a reader from taking the verdicts at face value, if a finding contradicts them."""
    if not (standings.is_contested and standings.leaders):
        return
    kinds = set(map(name_kind, standings.findings))
    if any(KINDS[kind].effect is Effect.VOIDS for kind in kinds):
        yield "But a caveat voids this ranking"
    elif "replicas" in kinds:
        yield "But that holds for the average of the workers' models, and not for their own"


def suggest_evidence(places: Sequence[Place], measure: Measure) -> str:
    """Return what may decide open verdicts: the seeds with which their present differences would, if any do."""
    searches = places[0].entry.selection.searches
    if any(place.gap.is_unconfirmed for place in places):
        return "more held-out samples may decide"
    if not places[0].entry.seeds:  # pooled over workloads
        return "more seeds may decide"
    if seeds := max(place.gap.deciding_pairs for place in places) // max(searches, 1):
        return f"final_seeds={seeds} may decide" if searches else f"{seeds} seeds may decide"
    if searches:
        return "more trials may decide, but hardly more seeds"
    return f"more {'evaluations' if measure.is_timed else 'seeds'} may decide"


def name_factor(measure: Measure, names: Names) -> tuple[str, str]:
    """Return the words around a ratio of costs, as in `take 2.1 times as long`."""
    if measure.axis == TIME:
        return "take", "as long"
    return "need", f"as many {names.find_cost(measure.axis).noun}"


def format_size(place: Place, measure: Measure) -> str:
    """Return the size of a gap with about two digits."""
    size = abs(place.gap.interval.value)
    if math.isinf(size):
        return "∞"
    if 10 <= size < 1e6:
        return f"{size:,.0f}"
    if not measure.is_timed:
        return f"{size:.2g}"
    return f"{size:.2f}" if size < 1.1 else f"{size:.1f}"


def name_side(place: Place) -> str:
    """Return on which side of the leader's final value a place is."""
    return "higher" if place.gap.interval.value > 0 else "lower"


def describe_fallbacks(standings: Standings, names: Names) -> Iterator[str]:
    """Yield who has held the target, but whose mean final value is short of it."""
    target, better = standings.measure.target, standings.measure.better
    if target is None:
        return
    places = []
    for place in standings.places:
        shortfall = place.entry.final - target if better == "lower" else target - place.entry.final
        if not place.estimate.setback and shortfall > ROUNDING * abs(target):
            places.append(place)
    if places:
        subject = join_names([names.name_in_sentence(place.name, is_first=place is places[0]) for place in places])
        verb = "falls" if len(places) == 1 else "fall"
        yield f"{subject} {verb} back, ending at {describe_ends(places, target)}"


def describe_ends(places: Sequence[Place], target: float) -> str:
    """Return the final values of some places that end short of a target."""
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


def format_margin(places: Sequence[Place], measure: Measure) -> str:
    """Return within what some rivals are level."""
    return f"{100 * (MARGIN - 1):.0f} %" if measure.is_timed else f"{max(place.gap.margin for place in places):.2g}"


def format_range(places: Sequence[Place], measure: Measure, names: Names) -> str:
    """Return the gaps of some places, as in `1.5 to 3.0 times as long` or `0.02 to 0.1 lower`."""
    ordered = sorted(places, key=lambda place: abs(place.gap.interval.value))
    sizes = " to ".join(dict.fromkeys(format_size(place, measure) for place in (ordered[0], ordered[-1])))
    _, extent = name_factor(measure, names)
    return f"{sizes} times {extent}" if measure.is_timed else f"{sizes} {name_side(ordered[-1])}"
