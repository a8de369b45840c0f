"""Heat maps: temporal efficiency of all pairs, a metric over (workers, window), and times over workloads."""

from collections.abc import Callable, Sequence
from textwrap import fill

import numpy as np
import numpy.typing as npt
import pandas as pd
from matplotlib.axes import Axes
from matplotlib.image import AxesImage
from pandas.api.types import is_string_dtype

from distopt.analysis.comparison.grid import Profiles, over_grid, split_by_workload, tabulate
from distopt.analysis.comparison.grouping import Configuration, Group
from distopt.report.figures.literal import Figure
from distopt.report.figures.options import current
from distopt.report.figures.ranges import find_row_limits, mark_stable
from distopt.report.figures.style import COLUMN, LETTERS, PAGE, add_caption, more_lines, steep, wide, wrap, wrap_heading

Array = npt.NDArray[np.float64]
Tables = dict[str, pd.DataFrame]  # by optimizer
ROOM = 14  # rows and columns up to which values are written into a map of any size
BEST = 20  # optimizers in the map of times over workloads
SLOWEST = 16  # times as long as the fastest, beyond which all have one colour


def efficiency_figure(configurations: Sequence[Configuration], matrix: Array, metric: str) -> Figure | None:
    """Draw TE(row, column), an array of shape (m, m): above 1 the row is ahead of the column on average over time.

    Colours are symmetric in log TE, so that TE and 1 / TE are equally strong; the scale spans at least 0.95 to 1.05.
    Where labels take several lines, columns have the numbers of the rows. Each workload with rivals has a panel, in
    which its own configurations meet. None if no pair has a value.
    """
    if np.isnan(matrix[~np.eye(len(matrix), dtype=bool)]).all() and not current().draws_empty:
        return None
    workloads = split_by_workload(configurations)
    workloads = {title: members for title, members in workloads.items() if len(members) > 1} or workloads
    columns = 2 if len(workloads) > 1 and wide(PAGE) >= 2 * COLUMN else 1
    rows = -(-len(workloads) // columns)
    ticks = [_label_pairs(members, int(6 * wide(PAGE) / columns)) for members in workloads.values()]
    m = max(map(len, workloads.values()))
    longest = max(len(line) for _, down in ticks for label in down for line in label.splitlines())
    side = wide(min(PAGE, columns * max(COLUMN, 0.45 * m + 0.06 * longest + 0.9))) / columns
    height = max(side * 0.85 + 0.3, 1.0 + 0.14 * m + max(more_lines(down) for _, down in ticks))
    numbered = side - 0.06 * longest - 0.9 >= 0.24 * m  # else only the colours fit into the cells
    figure = Figure(figsize=(side * columns, height * rows), layout="constrained")
    positions = {each.runs: i for i, each in enumerate(configurations)}
    logs = np.log2(np.where(matrix > 0, matrix, np.nan))
    indices = [[positions[each.runs] for each in members] for members in workloads.values()]
    blocks = [logs[np.ix_(each, each)] for each in indices]
    is_stable = mark_stable(configurations)
    stable_logs = np.where(np.outer(is_stable, is_stable), logs, np.nan)
    span = max(_span(stable_logs[np.ix_(each, each)], at_least=float(np.log2(1.05))) for each in indices)
    for i, (title, block, (across, down)) in enumerate(zip(workloads, blocks, ticks, strict=True)):
        axes = figure.add_subplot(rows, columns, i + 1)
        image = _draw(axes, block, across, down, lambda value: f"{2**value:.2f}" * numbered, (-span, span))
        if across == down:
            axes.set_xticklabels(across, rotation=45, ha="right", rotation_mode="anchor")
        axes.set(ylabel="efficiency of", xlabel="over")
        axes.set_title(wrap_heading(title), loc="left")
    figure.suptitle(f"temporal efficiency ({metric})", fontsize=9)
    _bar(figure, image, figure.axes, lambda value: f"{2**value:.2f}")
    add_caption(
        figure, configurations, "a ratio of the areas under two curves over time; above 1, the row's method is better"
    )
    return figure


def _label_pairs(configurations: Sequence[Configuration], letters: int) -> tuple[list[str], list[str]]:
    """Return the labels of a matrix's columns and rows; columns get numbers if a label takes several lines."""
    labels = [wrap(configuration.label, letters) for configuration in configurations]
    if not any("\n" in label for label in labels):
        return labels, labels
    numbers = [str(i) for i in range(1, len(labels) + 1)]
    return numbers, [f"{i}: {label}" for i, label in zip(numbers, labels, strict=True)]


def grid_figure(group: Group, rows: pd.DataFrame) -> Figure | None:
    """Draw the final metric of each optimizer over (workers, window), each cell the best of its other settings.

    Colours are logarithmic if values are steep. None if no optimizer has two numbers of workers and two windows.
    """
    tables = _tabulate_workers(group, rows)
    return draw_finals(tables, group, rows) if tables else None


def draw_finals(tables: Tables, group: Group, rows: pd.DataFrame, note: str = "") -> Figure:
    """Draw some tables of a comparison's final values on one scale. The better, the darker."""
    scaled, in_range, decades = _scale_finals(tables, group, rows)
    every = np.concatenate([table.to_numpy().ravel() for table in in_range.values()])
    colors = "YlGnBu_r" if rows["better"].iloc[0] == "lower" else "YlGnBu"
    figure, _ = draw_maps(scaled, every[np.isfinite(every)], _text(rows, decades), colors)
    figure.suptitle(f"final {rows['metric'].iloc[0]}, mean over runs", fontsize=9)
    add_caption(figure, group.configurations, note)
    return figure


def draw_maps(tables: Tables, values: Array, text: Callable[[float], str], colors: str) -> tuple[Figure, list[Axes]]:
    """Draw a heat map for each optimizer, on the one scale that some values span."""
    limits = (float(values.min()), float(values.max())) if values.size else (0.0, 1.0)
    figure, panels = _panels(len(tables), next(iter(tables.values())))
    for axes, (optimizer, table) in zip(panels, tables.items(), strict=True):
        image = _draw(axes, table.to_numpy(), *_labels(table), text, limits, colors)
        axes.set_title(wrap(optimizer), loc="left")
    _bar(figure, image, panels, text)
    return figure, panels


def difference_figure(group: Group, rows: pd.DataFrame) -> Figure | None:
    """Draw the final metric of each optimizer minus that of the reference over (workers, window); if steep, over it.

    Orange where the optimizer is ahead, purple where the reference is. The reference is that of the comparison if it
    has such a grid, else the first optimizer. None if fewer than two optimizers have a grid.
    """
    tables, in_range, decades = _scale_finals(_tabulate_workers(group, rows), group, rows)
    labels = {c.label: c.contender for c in group.configurations}
    named = [labels[label] for label in rows["reference"].dropna() if labels[label] in tables]
    if len(tables) < 2:
        return None
    base = named[0] if named else next(iter(tables))
    others = {name: table - tables[base] for name, table in tables.items() if name != base}
    figure, panels = _panels(len(others), tables[base])
    colors = "PuOr" if rows["better"].iloc[0] == "lower" else "PuOr_r"
    span = _span(np.stack([in_range[name] - in_range[base] for name in others]), at_least=1e-3)
    text = _text(rows, decades, "" if decades else "+")
    for axes, (optimizer, table) in zip(panels, others.items(), strict=True):
        image = _draw(axes, table.to_numpy(), *_labels(table), text, (-span, span), colors)
        axes.set_title(fill(f"{wrap(optimizer)} {'/' if decades else '−'} {wrap(base)}", LETTERS), loc="left")
    _bar(figure, image, panels, text if decades else "{:+.2g}".format)
    figure.suptitle(f"{'ratio' if decades else 'difference'} of final {rows['metric'].iloc[0]}", fontsize=9)
    add_caption(figure, group.configurations)
    return figure


def _tabulate_workers(group: Group, rows: pd.DataFrame) -> Tables:
    tables = over_grid(group, rows)
    return {name: table.rename_axis(index="workers", columns="window (local steps)") for name, table in tables.items()}


def _scale_finals(tables: Tables, group: Group, rows: pd.DataFrame) -> tuple[Tables, Tables, bool]:
    """Return final values to draw, those that set the colour scale, and whether both are in decades."""
    low, high = find_row_limits(group.configurations, rows)
    in_range = {name: table.where((table >= low) & (table <= high)) for name, table in tables.items()}
    values = np.concatenate([[], *(table.to_numpy(float).ravel() for table in in_range.values())])
    if rows["better"].iloc[0] == "lower" and steep(values[np.isfinite(values)]):
        return _take_logarithms(tables), _take_logarithms(in_range), True
    return tables, in_range, False


def _take_logarithms(tables: Tables) -> Tables:
    return {name: table.apply(np.log10) for name, table in tables.items()}


def _text(rows: pd.DataFrame, decades: bool, sign: str = "") -> Callable[[float], str]:
    """Return how values are written: losses, which may be tiny or huge, with three digits, others with decimals."""
    form = f"{sign}.3g" if rows["better"].iloc[0] == "lower" else f"{sign}.3f"
    return lambda value: format(10**value if decades else value, form)


def times_figure(found: Profiles, names: Sequence[str], cost: str = "time") -> Figure | None:
    """Draw how many times as long as the fastest each optimizer needs on each workload, the best score on top.

    Of more than 20 optimizers those with the best scores are drawn. An infinite time is a dash. None without workloads.

    Args:
        found: the times.
        names: of the workloads.
        cost: what the times are, if another cost takes their place.
    """
    if not len(found.costs):
        return None
    order = np.argsort(-found.table()["score"].to_numpy(float), kind="stable")
    labels = [wrap(found.optimizers[i], 200) for i in order[:BEST]]
    ratios = np.where(np.isfinite(found.ratios), found.ratios, np.nan).T[order[:BEST]]
    side = min(PAGE, 1.9 + 0.28 * len(names) + 0.05 * max(map(len, labels)))
    height = 0.8 + 0.04 * max(map(len, names)) + 0.155 * len(labels)
    figure = Figure(figsize=(max(COLUMN, side), height), layout="constrained")
    axes = figure.subplots()
    limits = 0.0, float(np.log2(SLOWEST))
    image = _draw(axes, np.log2(ratios), names, labels, lambda value: _short(2**value), limits, "YlOrRd", 100)
    axes.xaxis.tick_top()
    axes.set_xticklabels(names, rotation=40, ha="left", rotation_mode="anchor")
    _bar(figure, image, [axes], lambda value: f"{2**value:.2g}")
    told = f"{cost} to target relative to the best; –: not reached, or not run"
    if len(order) > BEST:
        told += f"\nthe {BEST} best of {len(order)} optimizers"
    figure.supxlabel(told, fontsize=7, color="0.35")
    return figure


def _short(ratio: float) -> str:
    """Return a ratio in at most four characters, as long as it has no more digits than that before the point."""
    return f"{ratio:.3g}"[:4] if ratio < 100 else f"{ratio:.0f}"


def _draw(
    axes: Axes,
    values: Array,
    across: Sequence[str],
    down: Sequence[str],
    text: Callable[[float], str],
    limits: tuple[float, float],
    colors: str = "PuOr_r",
    room: int = ROOM,
) -> AxesImage:
    """Draw values of shape (down, across) between limits, with their texts if there is room for so many."""
    low, high = limits
    image = axes.imshow(values, cmap=colors, vmin=low, vmax=high, aspect="auto")
    if max(values.shape) <= room:
        for (i, j), value in np.ndenumerate(values):
            red, green, blue, _ = image.to_rgba(np.asarray(value))
            dark = np.isfinite(value) and 0.3 * red + 0.6 * green + 0.1 * blue < 0.5
            shade = "white" if dark else "black"
            shown = text(value) if np.isfinite(value) else "–"
            axes.text(j, i, shown, ha="center", va="center", fontsize=6 if max(values.shape) > 6 else 7, color=shade)
    axes.set_xticks(range(len(across)), across)
    axes.set_yticks(range(len(down)), down)
    axes.spines[:].set_visible(False)
    axes.tick_params(length=0)
    axes.grid(False)
    return image


def _panels(count: int, table: pd.DataFrame) -> tuple[Figure, list[Axes]]:
    """Return a figure with `count` panels for such a table, side by side, at most three in a row."""
    columns = max(1, min(3, count, int(wide(PAGE) / 2.2)))
    rows = -(-count // columns)
    width = wide(COLUMN if count == 1 else PAGE)
    figure = Figure(figsize=(width, 0.8 + rows * (0.55 + 0.24 * max(4, len(table)))), layout="constrained")
    grid = figure.subplots(rows, columns, squeeze=False, sharex=True, sharey=True)
    for axes in grid.ravel()[count:]:
        axes.remove()
    for axes in grid[:, 0]:
        axes.set_ylabel(str(table.index.name))
    for axes in grid.ravel()[max(0, count - columns) : count]:
        axes.set_xlabel(str(table.columns.name))
        axes.xaxis.set_tick_params(labelbottom=True)
    return figure, list(grid.ravel()[:count])


def _labels(table: pd.DataFrame) -> tuple[list[str], list[str]]:
    across, down = (list(axis) if is_string_dtype(axis) else tabulate(axis) for axis in (table.columns, table.index))
    return across, down


def _span(values: Array, at_least: float) -> float:
    finite = np.abs(values[np.isfinite(values)])
    return max(at_least, float(finite.max()) if finite.size else 0.0)


def _bar(figure: Figure, image: AxesImage, panels: Sequence[Axes], text: Callable[[float], str]) -> None:
    ticks = np.linspace(*image.get_clim(), 5)
    bar = figure.colorbar(image, ax=list(panels), shrink=0.8, ticks=ticks)
    bar.ax.set_yticklabels([text(tick) for tick in ticks])
    bar.outline.set_visible(False)
