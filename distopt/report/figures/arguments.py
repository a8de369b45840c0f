"""The user's options for figures, from the command line or from Python, checked against the runs."""

from collections.abc import Callable, Mapping, Sequence
from contextlib import suppress
from functools import cache, partial

from distopt.analysis.comparison.grouping import Group
from distopt.analysis.comparison.shown_metric import stored_split
from distopt.analysis.comparison.varied import find_setting, name_setting, read_varied_settings
from distopt.errors import ResultsError
from distopt.report.figures.headings import Drawings, collect_headings
from distopt.report.figures.looks import choose_palette
from distopt.report.figures.options import Options, using
from distopt.report.figures.style import COLUMN, PAGE
from distopt.report.labels import choose_names, own_labels
from distopt.schema.costs import AXES
from distopt.tasks.metric_names import is_score

INCHES = (2.5, 20)  # the range of widths


def inches(width: str | float) -> float:
    """Return a width in inches; raises ResultsError."""
    with suppress(ValueError):
        found = {"column": COLUMN, "page": PAGE}.get(str(width)) or float(str(width).removesuffix("in"))
        if INCHES[0] <= found <= INCHES[1]:
            return found
    raise ResultsError(f"width={width} must be column, page, or inches from {INCHES[0]} to {INCHES[1]}")


def checked(
    groups: Sequence[Group],
    x: str,
    metrics: Sequence[str] | None,
    drawings: Drawings,
    *,
    split: str | None = None,
    width: str | float | None = None,
    caption: bool = True,
    labels: Mapping[str, str] | None = None,
    log_error: bool = False,
    ylim: Sequence[float] | None = None,
    xscale: str | None = None,
    yscale: str | None = None,
) -> Options:
    """Return the options of the figures; raise ResultsError if they do not suit the runs."""
    runs = [run for group in groups for run in group.runs]
    if ylim and ylim[0] >= ylim[1]:
        raise ResultsError(f"--ylim {ylim[0]:g} {ylim[1]:g}: LOW must be below HIGH")
    for name, scale in {"xscale": xscale, "yscale": yscale}.items():
        if scale not in (None, "linear", "log"):
            raise ResultsError(f"{name}={scale} must be linear or log")
    if ylim and ylim[0] <= 0 and yscale == "log":
        raise ResultsError(f"--ylim {ylim[0]:g} {ylim[1]:g}: LOW must be above 0 with --yscale log")
    if split and runs and not any((run.columns["split"] == stored_split(split)).any() for run in runs):
        raise ResultsError(f"--split {split}: no run was evaluated on it; leave it out")
    if log_error and x not in AXES:
        raise ResultsError(f"--log-error: is for curves, and --x {x} shows final values; use --ylim instead")
    metrics = metrics or [metric.name for run in runs for metric in run.metrics]
    if log_error and metrics and not any(map(is_score, metrics)):
        raise ResultsError(f"--log-error: {metrics[0]} is not a score up to 1, such as accuracy; use --ylim instead")
    options = Options(
        width=None if width is None else inches(width),
        caption=caption,
        names=choose_names(groups),
        palette=choose_palette(groups),
        split=stored_split(split),
        error=log_error,
        ylim=ylim,
        xscale=xscale,
        yscale=yscale,
    )
    with using(options):
        texts = _resolve_labels(labels or {}, groups, [x, *metrics], cache(partial(collect_headings, drawings)))
    return options._replace(names=options.names._replace(labels=texts))


def _resolve_labels(
    labels: Mapping[str, str], groups: Sequence[Group], axes: Sequence[str], list_headings: Callable[[], list[str]]
) -> dict[str, str]:
    """Return the user's texts by name: of axes, of settings that vary by their whole key, of lines and of headings."""
    varied = read_varied_settings(groups) if labels else {}
    optimizers = {name for group in groups for name in group.optimizers}
    texts = {}
    for name, text in labels.items():
        if name not in optimizers and (key := find_setting(name, varied)):
            texts[name_setting(key)] = text
        try:
            texts |= own_labels([(name, text)], groups, axes)
        except ResultsError:  # only now, since all figures must be drawn to know their headings
            texts |= own_labels([(name, text)], groups, list_headings())
    return texts
