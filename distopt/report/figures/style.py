"""How figures look: a usual colour for each optimizer, safe for colour-blind readers, readable at paper size."""

import re
from collections.abc import Iterable, Sequence
from contextlib import AbstractContextManager
from functools import cache
from textwrap import fill
from typing import Any
from zlib import crc32

import matplotlib
import numpy as np
import numpy.typing as npt
import pandas as pd
from matplotlib.axes import Axes
from matplotlib.collections import Collection
from matplotlib.colors import to_hex, to_rgb
from matplotlib.lines import Line2D
from matplotlib.patches import Patch

from distopt.analysis.comparison.experiment import describe_configurations
from distopt.analysis.comparison.grouping import Configuration
from distopt.analysis.names import resolved
from distopt.errors import ResultsError
from distopt.report.figures.literal import Figure
from distopt.report.figures.options import Color, current
from distopt.report.figures.ticks import label_logarithmic
from distopt.runs.code import short_name
from distopt.system.terminal import printable

COLUMN, PAGE = 3.4, 7.0  # widths of one and of two text columns, inches
PANEL = 1.7  # the least width of a panel with axis labels of its own, inches
CROSS_ROWS = 8  # heights at which the crosses of different lines stand
CAPTION_LINES = 3  # for which every figure leaves room; it grows for more
LETTERS = 42  # of a line of a title or a tick in a figure as wide as a text column
_NO_LABEL = re.compile(r"_?|_nolegend_|_(child|container)\d+")  # ours, and those that Matplotlib gives

STYLE: dict[str, Any] = {
    "font.size": 8,
    "axes.titlesize": 8,
    "axes.labelsize": 8,
    "xtick.labelsize": 7,
    "ytick.labelsize": 7,
    "legend.fontsize": 7,
    "legend.frameon": False,
    "axes.spines.top": False,
    "axes.spines.right": False,
    "axes.linewidth": 0.6,
    "axes.grid": True,
    "grid.color": "0.9",
    "grid.linewidth": 0.5,
    "lines.linewidth": 1.3,
    "lines.markersize": 4,
    "text.usetex": False,  # whatever the user's matplotlibrc says: names are no TeX
    "savefig.dpi": 250,
    "pdf.fonttype": 42,  # TrueType: publishers reject Type 3 fonts
    "svg.hashsalt": "distopt",  # the same figure gives the same file
}

# The classical optimizers have Okabe and Ito's palette without yellow (hard to see on white) and sky blue (too close to
# adag); then come Paul Tol's "muted" scheme and the colours farthest from all these in CIELAB. Similar colours differ
# in their markers.
_FIXED = {
    "sequential": ("#000000", "x"),
    "synchronous": ("#777777", "s"),
    "averaging": ("#999933", "D"),
    "easgd": ("#882255", "^"),
    "downpour": ("#E69F00", "v"),
    "dynsgd": ("#CC79A7", "P"),
    "aeasgd": ("#009E73", "^"),
    "agn": ("#D55E00", "o"),
    "adag": ("#0072B2", "s"),
    "eamsgd": ("#117733", "<"),
    "softsync": ("#44AA99", "D"),
    "delay_adaptive": ("#00B300", "v"),
    "dcasgd": ("#6A2A00", "P"),
    "gap_aware": ("#FF0055", "o"),
    "dana": ("#9555FF", ">"),
    "ringmaster": ("#0000FF", "p"),
    "rennala": ("#CC6677", "p"),
    "fedopt": ("#332288", "D"),
    "fedasync": ("#88CCEE", "X"),
    "fedbuff": ("#4080FF", "X"),
    "slowmo": ("#DDCC77", "<"),
    "diloco": ("#AA4499", "^"),
    "async_diloco": ("#FF00AA", ">"),
    "ensemble": ("#FF00FF", "o"),
    "backup": ("#FF0000", "s"),
    "zealous": ("#AACC00", "v"),
    "hogwild": ("#FF77FF", "P"),
    "sandblaster": ("#444400", "h"),
    "omnivore": ("#BBAAFF", "D"),
    "post_local": ("#114433", "X"),
    "ssp": ("#FFAA88", "<"),
    "gem": ("#AA0011", "p"),
    "rescaled": ("#220033", "o"),
    "iag": ("#88DD77", "^"),
    "ace": ("#0000AA", "D"),
    "ca2fl": ("#003355", "s"),
    "scaffold": ("#EE3333", "P"),
    "fednova": ("#996600", "X"),
    "fedprox": ("#440011", "<"),
    "ringleader": ("#664477", "v"),
    "dpsgd": ("#006644", "s"),
    "adpsgd": ("#0099AA", "o"),
    "d2": ("#995500", "D"),
    "exact_diffusion": ("#664499", "P"),
    "gradient_tracking": ("#CC8800", "^"),
    "sgp": ("#556677", ">"),
    "choco": ("#773300", "v"),
    "gossip_pga": ("#88AA55", "X"),
    "noloco": ("#9999CC", "<"),
    "hierarchical": ("#BB5500", "D"),
    "halos": ("#5588BB", "p"),
    "fedavg": ("#007788", "h"),
    "fedadam": ("#EE7733", "p"),
    "fedyogi": ("#BB2266", "X"),
    "fedadagrad": ("#557700", ">"),
}
# For a user's own optimizers: none is the colour of a usual baseline, such as adag or diloco.
_COLORS = ("#332288", "#44AA99", "#663300", "#117733", "#CC3311", "#66CCEE", "#CCBB44")
_MARKERS = ("o", "s", "^", "D", "v", "P", "h", "<", ">", "p")  # a cross would look like the end of a diverged run


def styled() -> AbstractContextManager[None]:
    """Return a context in which figures have this style."""
    return matplotlib.rc_context(STYLE)


def css(shade: Color) -> str:
    """Return a colour as a web page names it."""
    return to_hex(shade)


@cache
def _known(optimizer: str) -> str:
    """Return the one name of an optimizer that has aliases."""
    return resolved(optimizer, _FIXED) if short_name(optimizer) == optimizer else optimizer


def color(optimizer: str) -> Color:
    """Return the colour of an optimizer as red, green and blue in [0, 1].

    Other names get a colour by a hash of the name, so that it does not depend on what else is drawn.
    """
    optimizer = _known(optimizer)
    name = _FIXED[optimizer][0] if optimizer in _FIXED else _COLORS[crc32(optimizer.encode()) % len(_COLORS)]
    return to_rgb(name)


def marker(optimizer: str) -> str:
    """Return the marker of an optimizer."""
    optimizer = _known(optimizer)
    return _FIXED[optimizer][1] if optimizer in _FIXED else _MARKERS[crc32(optimizer.encode()) // 8 % len(_MARKERS)]


def wrap(label: str, letters: int = LETTERS) -> str:
    """Return the label of a contender or configuration as people read it, in lines of at most so many letters."""
    return fill(printable(current().names.name_line(label)), letters)


def wrap_heading(heading: str, letters: int = LETTERS) -> str:
    """Do likewise for the name of a workload or a setting."""
    return fill(printable(current().names.name_heading(heading)), letters)


def name_axis(default: str, *names: str) -> str:
    """Return the user's text for an axis, if `--label` has one of its names."""
    labels = current().names.labels
    return next((labels[name] for name in names if name in labels), default)


def wide(default: float) -> float:
    """Return the width of a figure in inches: the user's, or the default."""
    return current().width or default


def row_of(count: int, width: float, height: float, sharey: bool = False) -> tuple[Figure, list[Axes]]:
    """Return a figure with panels side by side, or stacked if the user's width is too small for that."""
    stacked = wide(width) < width and wide(width) <= PANEL * count
    figure = Figure(figsize=(wide(width), height + 1.8 * (count - 1) * stacked), layout="constrained")
    shape = (count, 1) if stacked else (1, count)
    return figure, list(figure.subplots(*shape, squeeze=False, sharey=sharey).ravel())


def more_lines(labels: Iterable[str]) -> float:
    """Return the inches that labels below one another take beyond a line for each."""
    return 0.13 * sum(label.count("\n") for label in labels)


def list_entries(axes: Axes) -> list[Any]:
    """Return what a panel has for a legend. Matplotlib's own list lacks a method whose name begins with `_`."""
    drawn = [each for each in axes.get_children() if isinstance(each, Line2D | Patch | Collection)]
    return [each for each in (*drawn, *axes.containers) if _has_label(each)]


def _has_label(entry: Any) -> bool:
    return not _NO_LABEL.fullmatch(str(entry.get_label() or ""))


def add_legend(figure: Figure, entries: Sequence[Any]) -> None:
    """Add a legend above all panels, with as many columns as fit; entries without a label are left out."""
    named = list(filter(_has_label, entries))
    labels, columns = _arranged([str(entry.get_label()) for entry in named], figure.get_figwidth())
    figure.legend(named, labels, loc="outside upper center", ncols=columns)


def legend_height(labels: Sequence[str], width: float) -> float:
    """Return the inches that a legend takes above a figure of some width."""
    labels, columns = _arranged(labels, width)
    return 0.17 * -(-len(labels) // columns) + more_lines(labels)


def _arranged(labels: Sequence[str], width: float) -> tuple[list[str], int]:
    """Return the labels of a legend in lines that fit into `width` inches, and how many fit side by side."""
    broken = [wrap(label, int((width - 0.45) / 0.06)) for label in labels]
    longest = max((len(line) for label in broken for line in label.splitlines()), default=1)
    return broken, max(1, min(len(labels), int(width / (0.45 + 0.06 * longest))))


def per_row(labels: Sequence[str], most: int) -> int:
    """Return how many panels with these titles fit side by side into a figure, at most `most`."""
    longest = max((len(line) for label in labels for line in wrap(label).splitlines()), default=1)
    return max(1, min(most, len(labels), int(wide(PAGE) / max(1.3, 0.3 + 0.06 * longest))))


def draw_times(axes: Axes, rows: pd.DataFrame, over: str, place: int, label: str, **look: Any) -> Any:
    """Draw `time` with its interval from `low` to `high` over a column, and return the entry of the legend.

    Infinite ones are crosses at the top, for each `place` at another height.
    """
    known, never = rows[np.isfinite(rows["time"])], rows[np.isinf(rows["time"])]
    bars = np.abs(known[["low", "high"]].to_numpy().T - known["time"].to_numpy())
    bars = np.nan_to_num(bars, nan=0.0, posinf=1e6 * known["time"].max())
    height, top = np.full(len(never), 1 - place_crosses(place)), axes.get_xaxis_transform()
    drawn = axes.errorbar(known[over], known["time"], bars, capsize=2, label=label, **look)
    axes.plot(never[over], height, "x", color=look["color"], transform=top)
    return drawn


def place_crosses(place: int) -> float:
    """Return how far from the bad end of an axis a line has its crosses, as a share of the axis."""
    return 0.03 + 0.04 * (place % CROSS_ROWS)


def make_room_for_crosses(axes: Axes, lines: int, *, at_top: bool) -> None:
    """Extend an axis at its bad end, so that the crosses of some lines lie beyond all values; not the user's range."""
    if not lines or current().ylim:
        return
    share = place_crosses(min(lines, CROSS_ROWS) - 1)
    scale = axes.yaxis.get_transform()
    low, high = scale.transform(np.array(axes.get_ylim()))
    room = (high - low) * share / (1 - share)
    limits = (low, high + room) if at_top else (low - room, high)
    axes.set_ylim(*scale.inverted().transform(np.array(limits)))


def scale_times(axes: Axes, rows: pd.DataFrame) -> None:
    """Make an axis logarithmic, from the shortest `time` or end of its interval to the longest, if any is finite."""
    values = rows.loc[np.isfinite(rows["time"]), ["time", "low", "high"]].to_numpy()
    values = values[(values > 0) & (values < np.inf)]
    if values.size:
        log_values(axes)
        axes.set_ylim(values.min() / 1.4, values.max() * 2)


def add_caption(figure: Figure, configurations: Sequence[Configuration], note: str = "") -> None:
    """Write the common settings of all runs and a note below the figure, in small print."""
    if not current().caption:
        return
    letters = int(figure.get_figwidth() * 18)
    lines = [""]
    names = current().names
    experiment = describe_configurations(configurations, names.name_in_sentence) if configurations else ""
    parts = [names.name_contender(names.only_optimizer or ""), experiment, note]
    for part in " · ".join(filter(None, parts)).split(" · "):
        longer = f"{lines[-1]} · {part}" if lines[-1] else part
        lines[-1:] = [longer] if len(longer) <= letters else [lines[-1], part]
    remark = r"(?<!\d) (?=\()"  # a parenthesis may begin a line, unless it belongs to a value
    lines = [piece for line in lines for piece in (re.split(remark, line) if len(line) > letters else [line])]
    text = "\n".join(fill(line, letters) for line in lines if line)
    figure.supxlabel(text, fontsize=7, color="0.35")
    figure.set_figheight(figure.get_figheight() + 0.12 * max(0, len(text.splitlines()) - CAPTION_LINES))


def steep(values: npt.NDArray[np.float64]) -> bool:
    """Tell whether finite values are positive and differ by a factor above 10, which takes a logarithmic scale."""
    return bool(values.size and values.min() > 0 and values.max() > 10 * values.min())


def log_values(axes: Axes) -> None:
    """Make y logarithmic."""
    axes.set_yscale("log")
    label_logarithmic(axes.yaxis)


def fit_values(axes: Axes, values: npt.ArrayLike, ends: npt.ArrayLike, log_if_steep: bool = False) -> None:
    """Set the range of y so that it holds all finite values and ends of their intervals.

    With `log_if_steep`, positive values that differ by a factor above 10 get a logarithmic axis.
    """
    points, tips = np.asarray(values, float), np.asarray(ends, float)
    points = points[np.isfinite(points)]
    if not points.size:
        return
    shown = np.append(points, tips[np.isfinite(tips)])
    if log_if_steep and steep(points):
        low, high = shown[shown > 0].min(), shown.max()
        room = (high / low) ** 0.05
        log_values(axes)
        axes.set_ylim(low / room, high * room)
        return
    if np.ptp(shown):
        margin = 0.05 * np.ptp(shown)
        axes.set_ylim(shown.min() - margin, shown.max() + margin)


def apply_y_options(axes: Axes, values: npt.NDArray[np.float64], name: str, *, with_limits: bool = True) -> None:
    """Give an axis that shows values the user's scale and range, where these are set.

    Raises:
        ResultsError: a logarithmic axis could show none of the values.
    """
    scale, limits = current().yscale, current().ylim if with_limits else None
    values = values[np.isfinite(values)]
    if limits and limits[0] <= 0:
        scale = "linear"
    if scale == "log" and values.size:
        positive = values[values > 0]
        if not positive.size:
            raise ResultsError(f"--yscale log: {name} has no positive value; leave the option out")
        axes.set_ylim(positive.min() / 1.2, positive.max() * 1.2)
        log_values(axes)
    elif scale == "linear" and axes.get_yscale() != "linear":
        axes.set_yscale("linear")
        fit_values(axes, values, [])
    if limits:
        axes.set_ylim(*limits)
