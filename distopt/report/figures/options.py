"""The user's options for figures. Like matplotlib's rcParams, they apply to all figures drawn within a context."""

from collections.abc import Collection, Iterable, Iterator, Mapping, Sequence
from contextlib import AbstractContextManager, contextmanager
from contextvars import ContextVar
from typing import Any, NamedTuple

from distopt.report.labels import Names
from distopt.runs.results import Run

Color = tuple[float, float, float]


class Look(NamedTuple):
    """How one line is drawn. Figures in which dashes have a meaning of their own use only colour and marker."""

    color: Color
    marker: str
    linestyle: Any


Palette = Mapping[str, Look]  # by rival


class Options(NamedTuple):
    """How figures are laid out and written; from `split` on, they are for figures of `--metric` over `--x`."""

    formats: Sequence[str] = ("png",)
    width: float | None = None  # inches; None: one or two text columns, as a figure needs
    caption: bool = True
    names: Names = Names()
    palette: Mapping[str, Look] = {}
    best_runs: Collection[tuple[Run, ...]] = ()  # of the settings in the table, which get their rivals' own markers
    split: str | None = None  # None: all
    error: bool = False  # draw 1 − accuracy, and the like, on a logarithmic axis
    ylim: Sequence[float] | None = None
    xscale: str | None = None  # linear or log; None: what suits the values
    yscale: str | None = None
    draws_empty: bool = False  # also figures with nothing to show, since they were asked for by name


DEFAULTS = Options()
_CURRENT = ContextVar("figure options", default=DEFAULTS)


def current() -> Options:
    """Return the options in force."""
    return _CURRENT.get()


@contextmanager
def using(options: Options) -> Iterator[None]:
    """Apply options to the figures that are drawn and saved within the context."""
    token = _CURRENT.set(options)
    try:
        yield
    finally:
        _CURRENT.reset(token)


def knowing(labels: Iterable[str]) -> AbstractContextManager[None]:
    """Return a context in which the texts of labels that a figure has made for itself get their titles too."""
    return using(current()._replace(names=current().names.add_labels(labels)))
