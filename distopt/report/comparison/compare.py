"""The comparison of runs as a table, for Python."""

from collections.abc import Sequence

import pandas as pd

from distopt.analysis.comparison.compare import (
    Comparison,
    check_arguments,
    compare_runs,
    efficiencies,
)
from distopt.analysis.comparison.sources import Source, gather
from distopt.analysis.comparison.target import default_target
from distopt.schema.costs import Axis

__all__ = ["Comparison", "compare", "compare_runs", "default_target", "efficiencies"]


def compare(
    runs: Sequence[Source],
    *,
    reference: str | None = None,
    target: float | None = None,
    metric: str | None = None,
    split: str | None = None,
    trials: bool = False,
    cost: Axis | None = None,
) -> pd.DataFrame:
    """Compare runs, or the runs at and below folders: one row per configuration, seeds taken together.

    Columns: `group` (the settings in which incomparable runs differ, empty for one group), `configuration`, `seeds` and
    `runs` (there are more runs than seeds only on the wall clock, where a seed's repetitions enter everything below as
    their mean), `status`, `metric` as SPLIT METRIC, and
    whether higher or lower is `better`; `final` and `best`, means over the runs that finished or
    diverged (see `Measured.concluded`), and `final_std`; `target`; `time_to_target_s`, the median over all runs, where
    a run that never reaches the target, for whatever reason, counts as infinite; `success_rate`, the share of runs that
    reach it; `updates_to_target`, also a median over all runs. Against `reference`, in pairs of equal seeds:
    `te_target`, temporal efficiency by the first definition, the ratio of median times; `te_area`, by the second, the
    geometric mean over finished runs; `difference` of final values and its `verdict`, which from six seeds on is
    ahead, behind, level or open; `se_target`, statistical efficiency, the ratio of median updates.
    `implicit_momentum` where runs on an analytic function have it (see `metrics.momentum`). Then means over seeds of
    numbers in `summary.json`. `NAME_low` and `NAME_high` are the ends of the 95 % confidence interval of column NAME,
    from order statistics for medians and by Student otherwise; NaN where not available, see `metrics.statistics`.
    Verdicts rest on `time_to_hold_s`, the median time t from which the target holds up to the first
    evaluation at or after 1.5 t. It is infinite for a run that explodes and ends on the wrong side of the target, and
    it may be late by `time_resolution_s`.
    `lost_target` is true if at least half of the seeds reached the target, but have not held it. `hold_rate` is the
    share of seeds that hold it. `health` is converged, still improving, past its best, unstable, learnt nothing or
    no verdict. `updates_to_hold`, `bytes_to_hold` and the like are the other costs until that time.
    Last comes a column for each setting that varies, named as in an override: `optimizer`, `local.learning_rate`.

    A tuning is a group of its own, with a row per optimizer and workload. Its metric, target and times are those of
    `distopt tune`, whose columns `slowdown`, `tier`, `special_case` and `NAME_bound` are added.

    Args:
        runs: loaded runs, results of tunings, or folders.
        reference: a run's folder or its name, a configuration's label, or an optimizer or contender, whose best
            configuration on the same workload is taken; by default each group's first contender with a finished run.
        target: the value to reach; by default the best that each optimizer's best configuration held.
        metric: one of the runs' metrics, groups without it are left out; by default the primary one of each group, such
            as accuracy.
        split: `validation` or `train`; by default validation where it exists. `test` is another name for it.
        trials: show all runs of a tuning as ordinary runs.
        cost: what chooses a reference and ranks a tuning, such as `bytes`; by default that of the runs' command.

    Raises:
        ResultsError: a folder cannot be read, there is no run, the reference fits no configuration, or an argument
            is not one of those above.
    """
    check_arguments(reference, target, metric, split, cost)
    found = gather(runs, trials=trials).whole()
    comparison = compare_runs(found, reference=reference, target=target, metric=metric, split=split, cost=cost)
    return comparison.rows
