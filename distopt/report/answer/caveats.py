"""Findings as caveats: merged over contenders and workloads, and ordered by weight."""

import re
from collections.abc import Sequence
from typing import NamedTuple

from distopt.analysis.findings import KINDS, Effect, name_kind
from distopt.analysis.standings import Standings
from distopt.errors import listed
from distopt.report.answer.wording import join_clauses, join_names, name_workload
from distopt.report.labels import Names

_FINAL_OVERRIDE = re.compile(r"=([^\s)]+|[^']*')$")  # which a full stop would spoil when it is pasted
_KEY = re.compile(r"(?<![\w=./])\w+(?![\w=.])")


class Caveat(NamedTuple):
    """A sentence, and if it sums up findings with different words, one for each of those."""

    kind: str
    sentence: str
    details: Sequence[str] = ()


class Sighting(NamedTuple):
    """Whom a finding concerns, and where."""

    contender: str | None
    workload: str


def list_caveats(workloads: Sequence[Standings], names: Names) -> list[Caveat]:
    """Return the caveats on some workloads, the weightiest first."""
    sightings: dict[str, dict[str, list[Sighting]]] = {kind: {} for kind in KINDS}  # by kind and words
    settings: dict[str, dict[str, None]] = {kind: {} for kind in KINDS}
    for standings in workloads:
        for finding in standings.findings:
            kind = name_kind(finding)
            words = _use_titles(finding.words, standings, names) if KINDS[kind].names_methods else finding.words
            sighting = Sighting(finding.optimizer, name_workload(standings, names))
            sightings[kind].setdefault(words, []).append(sighting)
            settings[kind] |= dict.fromkeys(finding.settings)

    caveats = []
    for kind, by_words in sightings.items():
        sentences = [_compose(words, seen, len(workloads), names) for words, seen in by_words.items()]
        if len(sentences) > 1 and (summary := KINDS[kind].summary):
            every = [sighting for seen in by_words.values() for sighting in seen]
            summary = summary.format(listed(settings[kind], 4)).removesuffix(" ()")
            caveats.append(Caveat(kind, _compose(summary, every, len(workloads), names), sentences))
        else:
            caveats += [Caveat(kind, sentence) for sentence in sentences]
    return caveats


def list_details(caveats: Sequence[Caveat]) -> list[str]:
    """Return the sentences of caveats where there is room for all."""
    return [sentence for caveat in caveats for sentence in caveat.details or [caveat.sentence]]


def add_voiding_caveats(caption: str, workloads: Sequence[Standings], names: Names) -> str:
    """Return the caption of a table that is read alone, followed by the caveats that void its ranking."""
    caveats = [caveat for caveat in list_caveats(workloads, names) if KINDS[caveat.kind].effect is Effect.VOIDS]
    return " ".join([caption, *(f"Caveat: {caveat.sentence.removesuffix('.')}." for caveat in caveats)])


def _use_titles(words: str, standings: Standings, names: Names) -> str:
    labels = sorted((place.name for place in standings.places), key=len, reverse=True)
    names = names.add_labels(labels)
    pattern = "|".join([*(rf"(?<!\S){re.escape(label)}(?![\w=])" for label in labels), _KEY.pattern])
    return re.sub(pattern, lambda key: names.name_in_sentence(key[0]), words)


def _compose(words: str, sightings: Sequence[Sighting], workloads: int, names: Names) -> str:
    """Return a sentence such as `ADAG, and DiLoCo on wan: the searches disagree.`."""
    by_contender: dict[str | None, dict[str, None]] = {}
    for contender, workload in sightings:
        by_contender.setdefault(contender, {})[workload] = None
    by_place: dict[str, list[str]] = {}
    for i, (contender, seen_on) in enumerate(by_contender.items()):
        where = "" if len(seen_on) == workloads else f"{'on' if contender else 'On'} {_join_workloads(list(seen_on))}"
        by_place.setdefault(where, []).append(names.name_in_sentence(contender or "", is_first=i == 0))
    subject = join_clauses([f"{join_names(titles)} {where}".strip() for where, titles in by_place.items()])
    sentence = f"{subject}: {words}" if subject else words[:1].upper() + words[1:]
    return sentence if _FINAL_OVERRIDE.search(words) else f"{sentence}."


def _join_workloads(titles: Sequence[str]) -> str:
    """Return the titles of workloads as a list, in parentheses where their own commas would blur it."""
    if len(titles) > 1:
        titles = [f"({title})" if "," in title else title for title in titles]
    return join_names(titles, 3)
