"""Texts of a column that differ only in case or Unicode form: slips of one word, or codes such as `AA` and `Aa`."""

import unicodedata
from collections import Counter
from collections.abc import Collection, Mapping, Sequence
from typing import TYPE_CHECKING

import numpy as np

from distopt.datasets.cells import STRAYS, distinct, folded
from distopt.errors import listed

if TYPE_CHECKING:
    import pandas as pd

WORD, NAME = 3, 5  # letters from which a text is no code; from the second, it may have capitals within, as `iPhone` has
NAMED = 5  # spellings in a message


def count_spellings(column: "pd.Series", gaps: Collection[str]) -> Counter[str]:
    """Return how many rows have each tidy text that is no gap."""
    codes, texts = distinct(column)
    counts = Counter[str]()
    for text, count in zip(texts[:-1], np.bincount(codes[codes >= 0]).tolist(), strict=True):
        if folded(text) not in gaps:
            counts[text] += count
    return counts


def group_spellings(counts: Mapping[str, int]) -> list[list[str]]:
    """Return the spellings of each text that has several, the most common one first."""
    groups: dict[str, list[str]] = {}
    for text, _ in Counter(counts).most_common():
        groups.setdefault(folded(text), []).append(text)
    return [group for group in groups.values() if len(group) > 1]


def are_slips(counts: Mapping[str, int]) -> bool:
    """Return whether case evidently means nothing in a column: it varies in a word, or in few rows."""
    groups = [group for group in group_spellings(counts) if len({*map(_normalize, group)}) > 1]
    if not groups or any(map(_is_word, groups)):
        return True
    if any(map(_count_mixed_case, groups)) or len({*map(folded, counts)}) == 1:
        return False
    unusual = [text for group in groups for text in group[1:]]
    return sum(counts[text] for text in unusual) <= STRAYS * sum(counts.values())


def describe_merging(groups: Sequence[Sequence[str]]) -> str:
    """Return which spellings are taken as which."""
    return listed([f"{other} as {usual}" for usual, *others in groups for other in others], NAMED)


def _normalize(text: str) -> str:
    return unicodedata.normalize("NFKC", text)


def _is_word(spellings: Sequence[str]) -> bool:
    letters = sum(map(str.isalpha, spellings[0]))
    return letters >= WORD and _count_mixed_case(spellings) <= (1 if letters >= NAME else 0)


def _count_mixed_case(spellings: Sequence[str]) -> int:
    return sum(text not in (text.lower(), text.upper(), text.title(), text.capitalize()) for text in spellings)
