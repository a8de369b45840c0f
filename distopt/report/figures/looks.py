"""The colour, marker and dashes of each line in a figure, so that all can be told apart, also in grey."""

import math
from collections.abc import Sequence
from functools import partial
from typing import Any, NamedTuple

from matplotlib.colors import to_rgb

from distopt.report.comparison.grid import split_by_workload
from distopt.report.comparison.grouping import Configuration
from distopt.report.figures.style import Color, color, marker

MANY = 12  # lines that one figure can show
#: for lines whose optimizer's colour is taken; all are dark enough for a thin line on white
SPARE_COLORS = (
    *("#E69F00", "#009E73", "#CC3311", "#0072B2", "#AA4499", "#000000"),
    *("#56B4E9", "#999933", "#332288", "#663300", "#EE6699", "#888888"),
)
MARKERS = ("o", "s", "^", "D", "v", "P", "*", "<", ">", "p", "h", "d")
DASHES = ("-", "--", "-.", (0, (1, 1)), (0, (6, 2)), (0, (4, 1, 1, 1, 1, 1)))


class Look(NamedTuple):
    """How one line is drawn. Figures in which dashes have a meaning of their own use only colour and marker."""

    color: Color
    marker: str
    linestyle: Any


def choose_looks(optimizers: Sequence[str]) -> list[Look]:
    """Return a look for each line of a figure, given the optimizer of each.

    An optimizer's first line has its usual colour, as in all figures, unless the user's own optimizer shares that with
    an earlier one. The others get the most different colour. Markers all differ. Beyond `MANY` lines that is
    impossible, so they get shades of their optimizer's colour.
    """
    variants = [optimizers[:i].count(name) for i, name in enumerate(optimizers)]
    if len(optimizers) > MANY:
        return [
            Look(color(name, variant, optimizers.count(name)), marker(name, variant), DASHES[variant % len(DASHES)])
            for name, variant in zip(optimizers, variants, strict=True)
        ]
    colors: dict[int, Color] = {}
    for i, name in enumerate(optimizers):
        if color(name) not in colors.values():
            colors[i] = color(name)
    markers: dict[int, str] = {}
    for i in sorted(range(len(optimizers)), key=variants.__getitem__):
        if i not in colors:
            colors[i] = max(map(to_rgb, SPARE_COLORS), key=partial(_measure_distance, used=list(colors.values())))
        usual_marker = marker(optimizers[i])
        markers[i] = next(each for each in (usual_marker, *MARKERS) if each not in markers.values())
    return [Look(colors[i], markers[i], DASHES[i % len(DASHES)]) for i in range(len(optimizers))]


def appearance(configurations: Sequence[Configuration]) -> list[tuple[Configuration, Color, str]]:
    """Return each configuration with its colour and marker. Across workloads, a method changes only its marker."""
    panels = split_by_workload(configurations)
    if len(panels) == 1:
        looks = choose_looks([configuration.optimizer for configuration in configurations])
        return [(each, look.color, look.marker) for each, look in zip(configurations, looks, strict=True)]
    methods = choose_method_looks([each for members in panels.values() for each in members])
    styles = {
        each.runs: (methods[each.label].color, MARKERS[i % len(MARKERS)])
        for i, members in enumerate(panels.values())
        for each in members
    }
    return [(each, *styles[each.runs]) for each in configurations]


def choose_method_looks(configurations: Sequence[Configuration]) -> dict[str, Look]:
    """Return a look for each label, which the configurations of several panels may share."""
    optimizers = {each.label: each.optimizer for each in configurations}
    return dict(zip(optimizers, choose_looks(list(optimizers.values())), strict=True))


def space_markers(line: int, lines: int) -> tuple[float, float]:
    """Return matplotlib's `markevery` for one of several curves, so that equal curves do not hide their markers."""
    return 0.15 * line / lines, 0.15


def _measure_distance(candidate: Color, used: Sequence[Color]) -> float:
    return min((math.dist(candidate, each) for each in used), default=math.inf)
