"""The diagrams of docs/concepts.md."""

from collections.abc import Iterator
from itertools import product
from pathlib import Path
from typing import NamedTuple

from matplotlib.axes import Axes
from matplotlib.figure import Figure
from matplotlib.lines import Line2D
from matplotlib.patches import Patch

from distopt.report.figures.style import PAGE

Point = tuple[float, float]
WORKER, SERVER, WAITING, INK = "#A6CEE3", "#FDBF6F", "0.92", "0.2"
DURATIONS = (2.2, 3.1, 5.2)  # of a window of each worker
END, STEPS, DPI = 10.5, 4, 170


class Window(NamedTuple):
    """A window, and the update that its commit enters."""

    worker: int
    start: float
    applied: float
    update: int
    staleness: int


def synchronous() -> Iterator[Window]:
    """Yield the windows of workers that wait for each other."""
    longest = max(DURATIONS)
    for i, worker in product(range(int(END / longest)), range(len(DURATIONS))):
        yield Window(worker, i * longest, (i + 1) * longest, i + 1, 0)


def asynchronous() -> Iterator[Window]:
    """Yield the windows of workers whose commits are applied as they arrive."""
    ends = [((i + 1) * each, worker) for worker, each in enumerate(DURATIONS) for i in range(int(END / each))]
    pulled = [0] * len(DURATIONS)
    for done, (end, worker) in enumerate(sorted(ends)):
        yield Window(worker, end - DURATIONS[worker], end, done + 1, done - pulled[worker])
        pulled[worker] = done + 1


def timeline(path: Path) -> None:
    """Draw three workers of different speeds, with and without a barrier."""
    figure = Figure(figsize=(PAGE, 4.2), layout="constrained")
    upper, lower = figure.subplots(2)
    _windows(upper, "Synchronous: an update waits for the commits of all workers", [*synchronous()])
    _windows(lower, "Asynchronous: every commit is applied as it arrives", [*asynchronous()])
    lower.set_xlabel("time →")
    entries = [
        Patch(color=WORKER, label=f"window of {STEPS} local steps"),
        Patch(color=WAITING, label="waiting"),
        Line2D([], [], color=INK, marker=r"$\uparrow$", markersize=8, linestyle="", label="commit"),
        Line2D([], [], color=SERVER, marker="o", markersize=9, linestyle="", label="update, followed by a pull"),
    ]
    figure.legend(handles=entries, loc="outside lower center", ncols=4, fontsize=8)
    figure.savefig(path, dpi=DPI)


def _windows(axes: Axes, title: str, windows: list[Window]) -> None:
    axes.axhline(0, color=SERVER, zorder=0)
    for worker, start, applied, _, _ in windows:
        row, end = worker + 1, start + DURATIONS[worker]
        _steps(axes, worker, start)
        axes.barh(row, applied - end, 0.55, left=end, color=WAITING)
        _arrow(axes, (end, row), (end, 0), "-|>", (0, 7 if applied - end < 1e-9 else 0))
        axes.plot(end, row, "o", color=INK, markersize=3.5)
    for worker, start in {each.worker: each.applied for each in windows}.items():
        _steps(axes, worker, start)
    for update, each in {each.update: each for each in windows}.items():
        _node(axes, (each.applied, 0), str(update), SERVER, "o", 13)
        axes.text(each.applied, -0.75, str(each.staleness), ha="center", va="center", weight="bold")
    axes.set_yticks([-0.75, 0, 1, 2, 3], ["staleness", "center", "worker 0", "worker 1", "worker 2"], fontsize=8)
    axes.set(xlim=(0, END + 0.25), ylim=(3.6, -1.1), xticks=[], frame_on=False)
    axes.set_title(title, loc="left", weight="bold")
    axes.tick_params(length=0)
    axes.grid(visible=False)


def _steps(axes: Axes, worker: int, start: float) -> None:
    step = DURATIONS[worker] / STEPS
    axes.barh(worker + 1, step, 0.55, left=[start + i * step for i in range(STEPS)], color=WORKER, edgecolor="white")


def exchange_modes(path: Path) -> None:
    """Draw who sends messages to whom in each mode."""
    row = [(0.11 + 0.26 * i, 0.1) for i in range(4)]
    ring = [(0.2, 0.1), (0.2, 0.85), (0.8, 0.85), (0.8, 0.1)]
    around = [*zip(ring, ring[1:] + ring[:1], strict=True)]
    top, halves, regional = (0.5, 0.85), [(0.3, 0.85), (0.7, 0.85)], [(0.24, 0.5), (0.76, 0.5)]
    tree = [(worker, regional[i // 2]) for i, worker in enumerate(row)] + [(each, top) for each in regional]
    modes = [
        ("one server", "the server holds\nthe center", row, [top], [*product(row, [top])]),
        ("sharded servers", "each server holds a\npart of the center", row, halves, [*product(row, halves)]),
        ("all-reduce", "every worker gets the\nsum of all commits", ring, [], around),
        ("regions", "regional servers\nshare a global one", row, [top, *regional], tree),
        ("gossip", "workers average with\ntheir neighbours only", ring, [], around),
    ]
    figure = Figure(figsize=(PAGE, 2.2), layout="constrained")
    for axes, (title, caption, workers, servers, links) in zip(figure.subplots(1, len(modes)), modes, strict=True):
        for source, target in links:
            _arrow(axes, source, target, "-|>" if title == "all-reduce" else "<|-|>", (8, 9))
        for i, place in enumerate(workers):
            _node(axes, place, str(i), WORKER, "o", 15)
        for place in servers:
            _node(axes, place, "½" if servers is halves else "", SERVER, "s", 14)
        axes.set(xlim=(-0.03, 1.03), ylim=(-0.03, 1), xticks=[], yticks=[], xlabel=caption, frame_on=False)
        axes.set_title(title, weight="bold")
    kinds = (("worker", WORKER, "o"), ("server", SERVER, "s"))
    entries = [Line2D([], [], color=c, marker=m, markersize=9, linestyle="", label=name) for name, c, m in kinds]
    figure.legend(handles=entries, loc="outside lower center", ncols=2, fontsize=8)
    figure.savefig(path, dpi=DPI)


def _node(axes: Axes, place: Point, text: str, color: str, shape: str, size: float) -> None:
    axes.plot(*place, shape, color=color, markersize=size)
    axes.text(*place, text, ha="center", va="center_baseline")


def _arrow(axes: Axes, source: Point, target: Point, style: str, gaps: Point) -> None:
    look = {"arrowstyle": style, "color": INK, "linewidth": 0.7, "mutation_scale": 6}
    axes.annotate("", target, source, arrowprops=look | {"shrinkA": gaps[0], "shrinkB": gaps[1]})
