"""The style, titles and looks with which a comparison is drawn."""

from collections.abc import Iterator, Sequence
from contextlib import contextmanager

from distopt.analysis.comparison.grouping import Group
from distopt.report.figures.looks import choose_palette
from distopt.report.figures.options import current, using
from distopt.report.figures.style import styled
from distopt.report.labels import choose_names


@contextmanager
def showing(groups: Sequence[Group]) -> Iterator[None]:
    """Give the figures within a block their style, and the titles and looks of a comparison."""
    names = choose_names(groups)._replace(labels=current().names.labels)
    with using(current()._replace(names=names, palette=choose_palette(groups))), styled():
        yield
