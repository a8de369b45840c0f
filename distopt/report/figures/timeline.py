"""The time line of workers: what each worker did when, from the commits of a run."""

from collections.abc import Mapping, Sequence
from typing import Any, NamedTuple

import numpy as np
import numpy.typing as npt
import pandas as pd
from matplotlib.axes import Axes

from distopt.analysis.comparison.grouping import Configuration
from distopt.records import RESTARTS
from distopt.report.figures.literal import Figure
from distopt.report.figures.looks import appearance
from distopt.report.figures.options import Color
from distopt.report.figures.progress import x_label
from distopt.report.figures.style import COLUMN, add_caption, add_legend, list_entries, more_lines, wide, wrap

WORKERS, ROWS, WINDOWS = 16, 32, 6  # most workers per run, rows in all, and windows per worker that can be told apart
COLUMNS = ("compute_s", "exchange_s", "server_s")
LOOKS = {"wait": "0.88", "exchange": "0.15"}
ABSENCE_LOOKS: dict[str, dict[str, Any]] = {
    "lost work": {"facecolor": "#f2b8b0"},
    "absent": {"facecolor": "white", "hatch": "//////"},
}
VISIBLE = 1e-4  # of the shown time; the legend leaves out what is never longer
STRETCH = 6  # how many times as much time is shown at most, so that the first absence is seen


class Spans(NamedTuple):
    """Beginnings and lengths of spans of time, each of shape (windows, 2), in seconds on the run's clock."""

    compute: npt.NDArray[np.float64]
    wait: npt.NDArray[np.float64]
    exchange: npt.NDArray[np.float64]


def timeline_figure(configurations: Sequence[Configuration]) -> Figure | None:
    """Draw the first windows of some workers as bars: compute in colour, wait light, exchange dark.

    A panel is the first run of a configuration; all panels share one clock. `wait` lasts from the end of a window until
    the server begins with its commit: upload, queue, and under a barrier the slower workers. `exchange` is the server's
    work and the reply; in rounds without a server, the worker's own work on what it heard. None if no run recorded
    these times. If workers were lost, the time around the first absence is shown.
    """
    shown = [c for c in configurations if all(column in c.runs[0].commits for column in COLUMNS)]
    shown = [c for c in shown if len(c.runs[0].commits)]
    if not shown:
        return None
    most = min(WORKERS, max(2, ROWS // len(shown)))
    found = [lines(c.runs[0].commits, most, in_rounds=c.runs[0].in_rounds) for c in shown]
    typical = max(np.median([each.compute[: WINDOWS + 1, 0].max() for each in rows.values()]) for rows in found)
    end = float(typical) or max(float(c.runs[0].commits["time_s"].max()) for c in shown)
    absences = [
        list_absences(c.runs[0].events, c.runs[0].commits, rows, most) for c, rows in zip(shown, found, strict=True)
    ]
    begin, end = _frame_first_absence(absences, end)
    found = [_add_rows(rows, table) for rows, table in zip(found, absences, strict=True)]
    heights = [len(rows) for rows in found]
    titles = [wrap(c.label) for c in shown]
    size = (wide(COLUMN), 1.0 + 0.14 * max(4, sum(heights)) + 0.25 * len(shown) + more_lines(titles))
    figure = Figure(figsize=size, layout="constrained")
    panels = figure.subplots(len(shown), 1, squeeze=False, sharex=True, height_ratios=heights).ravel()
    for axes, (_, shade, _), title, rows, table in zip(panels, appearance(shown), titles, found, absences, strict=True):
        _draw(axes, rows, shade, end)
        _draw_absences(axes, [*rows], table[table["began_s"] < end], end)
        axes.set_title(title, loc="left")
    panels[-1].set(xlim=(begin, end), xlabel=x_label("time", [c.runs[0] for c in shown]))
    figure.supylabel("worker", fontsize=8)
    handles = [handle for axes in reversed(panels) for handle in list_entries(axes)]
    by_label = {handle.get_label(): handle for handle in handles}
    add_legend(figure, [by_label[name] for name in ("compute", *LOOKS, *ABSENCE_LOOKS) if name in by_label])
    few = f"first {most} workers · " if any(c.runs[0].commits["worker"].nunique() > most for c in shown) else ""
    add_caption(figure, shown, f"{few}first seed; compute has the colour of its method")
    return figure


def lines(commits: pd.DataFrame, most: int, *, in_rounds: bool = False) -> dict[int, Spans]:
    """Return the spans of the first `most` workers; see `spans`."""
    workers = sorted(commits["worker"].unique())[:most]
    return {int(k): spans(commits[commits["worker"] == k], in_rounds=in_rounds) for k in workers}


def list_absences(events: pd.DataFrame, commits: pd.DataFrame, rows: Mapping[int, Spans], most: int) -> pd.DataFrame:
    """Return a row for each absence of the first `most` workers.

    It has `worker`, `began_s` of the lost window, `lost_s`, and `back_s`, when the worker starts from the center again;
    that is the end of the run if it never does.
    """
    absences, losers = [], events.loc[(events["kind"] == "lost") & (events["worker"] < most), "worker"]
    for worker in map(int, losers.unique()):
        own = events[events["worker"] == worker]
        applied_s = commits[commits["worker"] == worker].set_index("sequence")["time_s"]
        returns = own.loc[own["kind"].isin(RESTARTS), "time_s"].to_numpy(float)
        starts = rows[worker].compute[:, 0] if worker in rows else np.zeros(0)
        resumed = np.sort([0.0, *returns, *starts, np.inf])
        for lost_s, sequence in own.loc[own["kind"] == "lost", ["time_s", "sequence"]].itertuples(index=False):
            before, after = resumed[np.searchsorted(resumed, lost_s, "right") + np.array([-1, 0])]
            absences.append((worker, min(lost_s, max(before, applied_s.get(sequence, 0.0))), lost_s, after))
    table = pd.DataFrame(absences, columns=["worker", "began_s", "lost_s", "back_s"])
    return table.assign(back_s=table["back_s"].clip(upper=np.nanmax([*commits["time_s"][-1:], *events["time_s"]])))


def _frame_first_absence(absences: Sequence[pd.DataFrame], span: float) -> tuple[float, float]:
    """Return the time that is shown: from 0 to `span`, or around the first absence."""
    intervals = [interval for table in absences for interval in zip(table["lost_s"], table["back_s"], strict=True)]
    if not intervals:
        return 0.0, span
    lost_s, back_s = min(intervals)
    begin = 0.0 if lost_s < STRETCH * span / 2 else lost_s - span
    return begin, min(back_s + span, begin + STRETCH * span)


def _add_rows(rows: Mapping[int, Spans], absences: pd.DataFrame) -> dict[int, Spans]:
    """Return the rows with empty ones for absent workers that never committed."""
    empty = Spans(*[np.zeros((0, 2))] * 3)
    return {worker: rows.get(worker, empty) for worker in sorted({*rows, *absences["worker"]})}


def _draw_absences(axes: Axes, workers: list[int], absences: pd.DataFrame, end: float) -> None:
    if absences.empty:
        return
    heights = [workers.index(worker) for worker in absences["worker"]]
    times = absences[["began_s", "lost_s", "back_s"]].to_numpy(float).clip(max=end).T
    for (name, look), left, right in zip(ABSENCE_LOOKS.items(), times, times[1:], strict=False):
        axes.barh(heights, right - left, 0.8, left, label=name, edgecolor="0.6", linewidth=0, zorder=3, **look)


def _draw(axes: Axes, rows: Mapping[int, Spans], shade: Color, end: float) -> None:
    for row, each in enumerate(rows.values()):
        for name, look in {"compute": shade, **LOOKS}.items():
            bars = getattr(each, name)
            bars = bars[bars[:, 0] < end]
            is_visible = (bars[:, 1] > VISIBLE * end).any()
            axes.broken_barh(bars.tolist(), (row - 0.4, 0.8), facecolor=look, label=name if is_visible else None)
            if name == "compute":
                axes.vlines(bars[:, 0], row - 0.4, row + 0.4, color="white", linewidth=0.4)
    axes.set_ylim(len(rows) - 0.4, -0.6)
    axes.set_yticks(range(len(rows)), [str(worker) for worker in rows])
    axes.grid(False)


def spans(commits: pd.DataFrame, *, in_rounds: bool = False) -> Spans:
    """Return the spans of one worker, from its commits in the order applied.

    A window's row has its duration and the time since the end of the last window. The first window begins at time 0, or
    later, so that no window begins before the last commit was applied: real workers start a little later than the
    server. The gap after a window is divided where the server began with its commit, `time_s - server_s`.

    In rounds without a server (`in_rounds`) `time_s` is when the slowest worker was done, and others are ahead of it:
    the first window begins at time 0, and the worker's own work is at the end of the gap.

    Where workers compute during exchanges (`hidden_s`), they wait within windows: there a row lasts from a reply to the
    wait for the next one.
    """
    compute, gap = commits["compute_s"].to_numpy(float), commits["exchange_s"].to_numpy(float)
    if "hidden_s" in commits:
        hidden = commits["hidden_s"].to_numpy(float)
        compute = compute - hidden + np.append(hidden[1:], 0.0)
    begin = np.cumsum(gap + compute) - compute
    applied = commits["time_s"].to_numpy(float)
    if not in_rounds:
        begin += (applied[:-1] - begin[1:]).max(initial=0)
    done = (begin + compute)[:-1]
    served = (begin[1:] if in_rounds else applied[:-1]) - commits["server_s"].to_numpy(float)[:-1]
    served = np.clip(served, done, begin[1:])
    return Spans(
        np.column_stack([begin, compute]),
        np.column_stack([done, served - done]),
        np.column_stack([served, begin[1:] - served]),
    )
