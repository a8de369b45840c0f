"""The statement on a tuned curve: where the lead changes, and where rivals are level, open or behind."""

import math
from collections.abc import Iterable, Iterator, Sequence
from itertools import combinations, groupby, pairwise
from typing import NamedTuple

from distopt.analysis.evidence import Setback
from distopt.analysis.labels import Label, is_numeric
from distopt.analysis.standings import Place, Standings, rank
from distopt.analysis.verdicts import Verdict
from distopt.report.answer.verdict_words import (
    SETBACKS,
    describe_ends,
    describe_fallbacks,
    describe_special_cases,
    format_margin,
    format_range,
    list_distinct_leaders,
    list_rivals,
    qualify_verdicts,
    suggest_evidence,
)
from distopt.report.answer.wording import join_clauses, join_names
from distopt.report.labels import Names

MOST_STRETCHES = 2  # of a curve over two keys that a sentence names; more are counted


class Party(NamedTuple):
    """Contenders of which the same holds at the same points."""

    contenders: list[str]
    positions: tuple[int, ...]  # of the points
    places: list[Place]


class Change(NamedTuple):
    """Two points, at each of which the leader of the other is beaten."""

    start: int
    end: int
    before: str
    after: str


def describe_curve(curve: Sequence[Standings], names: Names) -> list[str]:
    """Return a line on the lead, and one for each verdict; `curve` has the standings at each point, in order."""
    lines = [_describe_lead(curve, names)]
    lines += _locate_sentences([describe_special_cases(standings, names) for standings in curve], curve, names)
    lines += _describe_verdicts(curve, names)
    lines += _locate_sentences([describe_fallbacks(standings, names) for standings in curve], curve, names)
    lines += _describe_setbacks(curve, names)
    lines += _locate_sentences([qualify_verdicts(standings) for standings in curve], curve, names)
    return [f"{line}." for line in lines if line]


def rank_points(curve: Sequence[Standings]) -> Standings:
    """Return the standings of the points of an only contender, which have the same seeds."""
    entries = []
    for standings in curve:
        entry = standings.places[0].entry
        selection = entry.selection._replace(special_cases=(), included=())
        entries.append(entry._replace(name=Label("", standings.point), selection=selection))
    findings = [finding._replace(optimizer=None) for standings in curve for finding in standings.findings]
    return rank(curve[0].measure, entries).add_findings(findings)


def _describe_lead(curve: Sequence[Standings], names: Names) -> str:
    positions: dict[tuple[str, ...], list[int]] = {}  # by the leaders, who may be tied
    for i, standings in enumerate(curve):
        if leaders := list_distinct_leaders(standings):
            positions.setdefault(tuple(sorted(place.name for place in leaders)), []).append(i)
    clauses: list[str] = []
    for contenders, own in positions.items():
        subject = _name_contenders(contenders, names, is_first=not clauses)
        verb = "wins" if all(curve[i].winner for i in own) else "leads"
        clauses.append(f"{subject} {'are tied' if len(contenders) > 1 else verb} {_name_points(own, curve, names)}")
    if len(clauses) < 2:
        return "".join(clauses)
    return ". ".join([join_clauses(clauses), *_describe_changes(curve, names)])


def _describe_changes(curve: Sequence[Standings], names: Names) -> Iterator[str]:
    """Yield between which values the lead passes on, as far as the verdicts decide that."""
    changes = _find_changes(curve)
    if not changes:
        yield "Whether the lead really changes is open"
        return
    key, *others = curve[0].point
    if others or not is_numeric(standings.point[key] for standings in curve):  # nothing lies between the points
        return
    clauses = []
    for start, end, before, after in changes:
        values = _name_values(key, f"{curve[start].point[key]} and {curve[end].point[key]}", names)
        clauses.append(f"from {names.name_in_sentence(before)} to {names.name_in_sentence(after)} between {values}")
    yield f"The lead passes {join_clauses(clauses)}"


def _find_changes(curve: Sequence[Standings]) -> list[Change]:
    """Return the decided changes of the lead, without those whose stretch contains that of another."""
    leaders = dict.fromkeys(place.name for standings in curve for place in list_distinct_leaders(standings))
    changes = []
    for one, other in combinations(leaders, 2):
        wins = [(i, one) for i, standings in enumerate(curve) if _beats(standings, one, other)]
        wins += [(i, other) for i, standings in enumerate(curve) if _beats(standings, other, one)]
        for (start, before), (end, after) in pairwise(sorted(wins)):
            if before != after:
                changes.append(Change(start, end, before, after))
    return sorted(change for change in changes if not any(_encloses(change, other) for other in changes))


def _encloses(outer: Change, inner: Change) -> bool:
    return outer.start <= inner.start and inner.end <= outer.end and inner.end - inner.start < outer.end - outer.start


def _beats(standings: Standings, leader: str, rival: str) -> bool:
    first, second = standings.find_place(leader), standings.find_place(rival)
    return bool(first and second and first.is_leader and second.gap.verdict is Verdict.BEHIND)


def _locate_sentences(by_point: Sequence[Iterable[str]], curve: Sequence[Standings], names: Names) -> Iterator[str]:
    """Yield each of the sentences on single points once, with where it holds."""
    positions: dict[str, list[int]] = {}
    for i, sentences in enumerate(by_point):
        for sentence in sentences:
            positions.setdefault(sentence, []).append(i)
    for sentence, own in positions.items():
        yield sentence if len(own) == len(curve) else f"{sentence} {_name_points(own, curve, names)}"


def _describe_verdicts(curve: Sequence[Standings], names: Names) -> Iterator[str]:
    measure = curve[0].measure
    for verdict in (Verdict.LEVEL, Verdict.OPEN, Verdict.BEHIND, Verdict.UNTESTED):
        parties = _collect_parties([list_rivals(standings, verdict) for standings in curve])
        places = [place for party in parties for place in party.places]
        clauses = []
        for party in parties:
            clause = f"{_name_contenders(party.contenders, names)} {_name_points(party.positions, curve, names)}"
            if verdict is not Verdict.LEVEL:
                clause += f" ({format_range(party.places, measure, names)})"
            clauses.append(clause)
        if not clauses:
            continue
        if verdict is Verdict.LEVEL:
            yield f"Level, within {format_margin(places, measure)}: {join_clauses(clauses)}"
        elif verdict is Verdict.OPEN:
            yield f"Open: {join_clauses(clauses)}; {suggest_evidence(places, measure)}"
        else:
            yield f"{'Behind' if verdict is Verdict.BEHIND else 'Too few seeds for a verdict'}: {join_clauses(clauses)}"


def _describe_setbacks(curve: Sequence[Standings], names: Names) -> Iterator[str]:
    target = curve[0].measure.target
    for setback, (singular, plural) in SETBACKS.items():
        for party in _collect_parties([_list_set_back(standings, setback) for standings in curve]):
            subject = _name_contenders(party.contenders, names, is_first=True)
            predicate = singular if len(party.contenders) == 1 else plural
            sentence = f"{subject} {predicate} {_name_points(party.positions, curve, names)}"
            has_values = all(place.is_ranked and math.isfinite(place.entry.final) for place in party.places)
            if target is not None and has_values:
                sentence += f", ending at {describe_ends(party.places, target)}"
            yield sentence


def _list_set_back(standings: Standings, setback: Setback) -> list[Place]:
    return [place for place in standings.places if place.estimate.setback is setback]


def _collect_parties(selected: Sequence[Sequence[Place]]) -> list[Party]:
    """Return the parties among some places of each point."""
    by_contender: dict[str, dict[int, Place]] = {}
    for i, places in enumerate(selected):
        for place in places:
            by_contender.setdefault(place.name, {})[i] = place
    parties: dict[tuple[int, ...], Party] = {}
    for name, own in by_contender.items():
        party = parties.setdefault(tuple(own), Party([], tuple(own), []))
        party.contenders.append(name)
        party.places.extend(own.values())
    return list(parties.values())


def _name_contenders(contenders: Sequence[str], names: Names, *, is_first: bool = False) -> str:
    titles = [names.name_in_sentence(name, is_first=is_first and i == 0) for i, name in enumerate(contenders)]
    return join_names(titles)


def _name_points(positions: Sequence[int], curve: Sequence[Standings], names: Names) -> str:
    """Return where some points are, as in `at 4 to 16 workers` or `with WAN at 8 workers`."""
    if len(positions) == len(curve):
        return "throughout"
    *other_keys, key = curve[0].point
    rows: dict[Label, dict[str, bool]] = {}  # by the values of the other keys, whether each value of the last is meant
    for i, standings in enumerate(curve):
        row = Label("", {other: standings.point[other] for other in other_keys})
        rows.setdefault(row, {})[standings.point[key]] = i in positions
    stretches = []
    for row, is_meant in rows.items():
        words = [f"with {names.name_heading(row)}"] if row else []
        if not all(is_meant.values()):
            words.append(_name_stretch(key, is_meant, names))
        if any(is_meant.values()):
            stretches.append(" ".join(words))
    if len(stretches) > MOST_STRETCHES:
        return f"at {len(positions)} of {len(curve)} points"
    return " and ".join(stretches)


def _name_stretch(key: str, is_meant: dict[str, bool], names: Names) -> str:
    """Return some values of a key; three or more numbers in a row are a range."""
    if not is_numeric(is_meant):
        titles = [_name_values(key, value, names) for value in is_meant if is_meant[value]]
        return f"with {join_names(titles, len(titles))}"
    parts = []
    for are_meant, neighbours in groupby(is_meant, key=is_meant.get):
        values = list(neighbours)
        if are_meant:
            parts += values if len(values) < 3 else [f"{values[0]} to {values[-1]}"]
    return f"at {_name_values(key, join_names(parts, len(parts)), names)}"


def _name_values(key: str, values: str, names: Names) -> str:
    return names.name_heading(Label("", {key: values}))
