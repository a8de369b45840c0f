"""What the names given as `--x` and `--metric` mean for some runs."""

from collections.abc import Sequence

from distopt.analysis.comparison.varied import find_setting, name_setting, read_varied_settings
from distopt.errors import ResultsError, listed
from distopt.report.comparison.compare import Comparison
from distopt.report.figures.progress import list_logged
from distopt.report.table import ENDS
from distopt.runs.results import Run
from distopt.schema.costs import AXES
from distopt.tasks.metric_names import find_column

MOST = 60  # names in a message


def resolve_metrics(runs: Sequence[Run], names: Sequence[str]) -> list[str]:
    """Return the columns of metrics that may be named as their authors wrote them, each once."""
    columns = {metric.name for run in runs for metric in run.all_metrics}
    return list(dict.fromkeys(find_column(name, columns) for name in names))


def select_evaluated(runs: Sequence[Run], names: Sequence[str]) -> list[str]:
    """Return the names that are metrics of the model, by which runs can be compared."""
    columns = {metric.name for run in runs for metric in run.all_metrics}
    return [name for name in names if name in columns]


def has_direction(runs: Sequence[Run], name: str) -> bool:
    """Return whether some run knows if higher or lower is better for a metric."""
    return any(metric.is_directed for run in runs for metric in run.all_metrics if metric.name == name)


def resolve_setting(comparison: Comparison, runs: Sequence[Run], x: str) -> str | None:
    """Return the key of the setting that x names; None if it is only a measure of progress, such as time.

    `epochs` and `tokens` are both if the budget varies.

    Raises:
        ResultsError: the runs have no such axis.
    """
    varied = read_varied_settings(comparison.groups)
    if x in AXES:
        if runs and not any(run.has_axis(x) for run in runs):
            problem = "no run has data to pass over" if x == "epochs" else "no run trained on text"
            raise ResultsError(f"x={x}: {problem}; take x=samples")
        return x if x in varied else None
    if key := find_setting(str(x), varied):
        return key
    choices = listed([*AXES, *map(name_setting, varied)], MOST)
    remedy = "; for a hyperparameter of a tuning, add --trials" if any(g.tuning for g in comparison.groups) else ""
    raise ResultsError(f"x={x}: no such axis, and no setting that varies in these runs; choose from {choices}{remedy}")


def check_metrics(comparison: Comparison, names: Sequence[str], *, over_setting: bool) -> None:
    """Raise ResultsError unless each name is a quantity that can be drawn over the chosen kind of axis."""
    runs = [run for group in comparison.groups for run in group.runs]
    evaluated = [metric.name for run in runs for metric in run.all_metrics]
    unknown = [name for name in names if name not in evaluated]
    if not (unknown and runs):
        return
    results = [str(name) for name in comparison.rows.select_dtypes("number") if not str(name).endswith(ENDS)]
    logged = [name for run in runs for name in list_logged(run)]
    recorded = [name for run in runs for name, values in run.columns.items() if values.dtype.kind == "f"]
    offered = dict.fromkeys([*evaluated, *(results if over_setting else recorded), *logged])
    for name in unknown:
        if name in results and name not in offered:
            raise ResultsError(f"metric={name}: is one number per configuration; draw it over a setting, with --x KEY")
        if name not in offered:
            raise ResultsError(f"metric={name}: no run has such a metric; choose from {listed(offered, MOST)}")
