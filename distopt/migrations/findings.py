"""The findings that earlier releases stored with a tuning."""

import re
from collections.abc import Iterable, Sequence
from typing import Any

_GUESS = re.compile(r"; (lower the learning rate|allow lower learning|add trials|add seeds|move its search space).*")
_OF_SCORES = re.compile(r"\d+ of \d+ final runs (diverged|are unstable)")
_TUNE_FOR = re.compile(r"; tune for (it|them) with")
_SETTING = re.compile(r"[\w.]+(?==)")
_LEAK = "out of dataset.features"
#: the kinds up to 0.11 that are now part of another
MERGED = {
    "target": "order",
    "bytes": "order",
    "late": "budget",
    "screening": "trials",
    "unsearched": "scope",
    "consensus": "scope",
    "scoring": "scope",
}


def upgrade_findings(stored: Iterable[Sequence[str]]) -> list[tuple[str, str | None, str]]:
    """Return findings with today's kinds. Those on unstable final runs are left out, since their scores give them."""
    findings: list[tuple[str, str | None, str]] = []
    for kind, contender, words, *_ in stored:
        if kind == "warning" and _LEAK in words:
            findings.append(("leak", None, words))
        elif not _OF_SCORES.match(words):
            words = _TUNE_FOR.sub(r"; rank by \1 with", remove_guessed_remedy(words))
            findings.append((MERGED.get(kind, kind), contender, words))
    return findings


def remove_guessed_remedy(words: str) -> str:
    """Return a finding of a release up to 0.8 without its remedy, which did not follow from it."""
    return _GUESS.sub("", words).replace("its best setting lies", "the best setting lies")


def add_settings(stored: Sequence[Any]) -> Sequence[Any]:
    """Return a finding with the keys that it is about, which up to 0.12 only its words had."""
    if len(stored) > 3:
        return stored
    kind, _, words = stored
    return (*stored, _SETTING.findall(words) if kind == "edge" else [])
