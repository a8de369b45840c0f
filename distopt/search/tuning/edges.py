"""Edges: numbers of a setting that are the largest or smallest of all trials, although more is valid."""

from collections.abc import Iterable, Iterator

from distopt.schema.overrides import Overrides
from distopt.search.tuning.refine import FIRST, find_span, neighbour
from distopt.search.tuning.starts import Domain


def list_edges(setting: Overrides, tried: Iterable[Overrides], domain: Domain) -> Iterator[tuple[str, float]]:
    """Yield each key on an edge, with the factor of a step beyond it. The end of a list is an edge too."""
    alike = [other for other in tried if other.get("local") == setting.get("local")]
    for key, dimension in domain.select_space(setting).items():
        span = find_span(dimension)
        if span is None or (key, setting[key]) in domain.special:
            continue
        values = [float(other[key]) for other in alike if other.get(key, "null") != "null"]
        if len(set(values)) == 1:  # it was not searched
            continue
        for factor, end in ((FIRST, max(values)), (1 / FIRST, min(values))):
            if float(setting[key]) == end and neighbour(setting, key, span, factor, domain.accepts):
                yield key, factor
