"""Best values of a sweep that are the largest or smallest of their grid."""

import math
from collections.abc import Iterator, Mapping, Sequence

from distopt.analysis.comparison.contenders import RELEASE, is_method_setting
from distopt.analysis.comparison.grouping import Configuration, settings
from distopt.analysis.findings import EDGE, Finding
from distopt.analysis.labels import natural_key
from distopt.analysis.standings import Standings


def find_edges(standings: Standings, configurations: Sequence[Configuration]) -> Iterator[Finding]:
    """Yield a finding for each rival with a result whose best setting is on an edge.

    The leader's grid also has the values that race under other names, as the variants of an only optimizer do.
    """
    by_runs = {configuration.runs: configuration for configuration in configurations}
    for place in standings.places:
        best = by_runs[place.entry.runs]
        values = settings(best.runs[0])
        grid = [settings(each.runs[0]) for each in configurations if each.contender == best.contender]
        keys = filter(is_method_setting, values) if place.is_leader else place.entry.selection.keys
        edges = [key for key in keys if key in values and _is_on_edge(key, values[key], grid)]
        if edges and place.estimate.can_lead:
            yield Finding(
                "edge", place.name, EDGE.format(", ".join(f"{key}={values[key]}" for key in edges)), tuple(edges)
            )


def _is_on_edge(key: str, value: str, grid: Sequence[Mapping[str, str]]) -> bool:
    """Return whether a number is an end of its grid. Nothing lies below 0, nor below a count of 1."""
    numbers = {number for each in grid if math.isfinite(number := natural_key(each.get(key, ""))[0])}
    best, _ = natural_key(value)
    if key == RELEASE or len(numbers) < 2:
        return False
    is_count = all(number.is_integer() for number in numbers)
    return best == max(numbers) or (best == min(numbers) and best != 0 and not (is_count and best == 1))
