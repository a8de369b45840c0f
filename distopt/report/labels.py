"""The user's own labels for optimizers, configurations and settings in figures and tables."""

import re
from collections.abc import Mapping, Sequence

from distopt.choices import resolve
from distopt.errors import ResultsError, listed
from distopt.report.comparison.grouping import Group


def own_labels(pairs: Sequence[Sequence[str]], groups: Sequence[Group]) -> dict[str, str]:
    """Return the text for each name of `--label NAME TEXT`; raise ResultsError if no configuration has a name."""
    every = [configuration for group in groups for configuration in group.configurations]
    optimizers = {configuration.optimizer for configuration in every}
    labels = {resolve("optimizer", name, optimizers): " ".join(text.split()) for name, text in pairs}
    for name in labels:
        if not any(f" {name} " in f" {configuration.label} " for configuration in every):
            known = listed(dict.fromkeys(repr(configuration.label) for configuration in every))
            raise ResultsError(f"--label {name}: no such optimizer or configuration; give a word or all of {known}")
    return labels


def relabel(text: str, labels: Mapping[str, str]) -> str:
    """Replace whole words of a text, the longest names first."""
    if not labels:
        return text
    names = "|".join(map(re.escape, sorted(labels, key=len, reverse=True)))
    return re.sub(rf"(?<!\S)({names})(?![^\s,])", lambda found: labels[found[0]], text).strip()
