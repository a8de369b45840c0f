"""Comparison of runs: one row per configuration, its efficiency over a reference, and all pairs in a matrix."""

import warnings
from collections.abc import Sequence
from dataclasses import replace
from typing import Any, NamedTuple

import numpy as np
import numpy.typing as npt
import pandas as pd

from distopt.analysis.comparison import reference as references
from distopt.analysis.comparison.grid import compute_common_profiles, sensitivity
from distopt.analysis.comparison.grouping import Configuration, Group, group
from distopt.analysis.comparison.question import Question, read_question
from distopt.analysis.comparison.ranking import rank_groups
from distopt.analysis.comparison.rows import (
    HELD,
    HOLD_RATE,
    ORDERS,
    OTHER_COSTS,
    SUMMED,
    against,
    judge_configuration,
    measure,
    order_configuration,
    row,
    seed_means,
    tabulate_costs,
)
from distopt.analysis.comparison.samples import LeftOut
from distopt.analysis.comparison.shown_metric import choose, stored_split
from distopt.analysis.comparison.sources import Sources
from distopt.analysis.comparison.target import default_target
from distopt.analysis.comparison.tuned import tabulate_tuning, tuned_groups
from distopt.analysis.comparison.varied import tabulate_settings
from distopt.analysis.goal import Goal
from distopt.analysis.standings import Ranking
from distopt.errors import ResultsError, listed
from distopt.metrics import convergence, efficiency
from distopt.migrations.directions import describe_guess
from distopt.records import Metric
from distopt.runs.commands import read_commands
from distopt.runs.results import Run
from distopt.schema.costs import AXES, TIME, Axis
from distopt.settings import TEXT, number, one_of, or_null, problem
from distopt.tasks.metric_names import ask_for_direction, find_column

INTERVALS = ("te_target", "te_area", "difference", "se_target")
OWN = (
    *("group", "configuration", "seeds", "runs", "status", "metric", "better", "final", "final_low", "final_high"),
    *("final_std", "best", "best_low", "best_high", "target", "time_to_target_s", "time_to_target_s_low"),
    *("time_to_target_s_high", "success_rate", "updates_to_target", "implicit_momentum", "implicit_momentum_low"),
    *("implicit_momentum_high", "reference"),
)
PAIRED = (*(f"{name}{end}" for name in INTERVALS for end in ("", "_low", "_high")), "verdict")
JUDGED = ("health", HELD, f"{HELD}_low", f"{HELD}_high", "time_resolution_s", "lost_target", HOLD_RATE)


class Comparison(NamedTuple):
    """The result of `compare_runs`: one row per configuration (see `distopt.compare`), groups, metrics and splits."""

    rows: pd.DataFrame
    groups: list[Group]
    chosen: list[tuple[Metric, str]]
    orders: pd.DataFrame | None = None  # the columns `ORDERS` of the rows

    @property
    def tables(self) -> list[tuple[Group, pd.DataFrame]]:
        """Each group with all its rows; a tuning also has rows for contenders without a final run."""
        ends = np.cumsum([len(each.labels) for each in self.groups])
        starts = [0, *ends[:-1]]
        return [(g, self.rows.iloc[i:j]) for g, i, j in zip(self.groups, starts, ends, strict=True)]

    @property
    def parts(self) -> list[tuple[Group, pd.DataFrame]]:
        """Each group with the rows of its configurations, in their order and with the columns `ORDERS`."""
        return [(each, rows[rows["runs"] > 0]) for each, rows in self.join_orders().tables]

    def join_orders(self) -> "Comparison":
        """Return the comparison whose rows have the columns `ORDERS`."""
        return self if self.orders is None else self._replace(rows=self.rows.join(self.orders), orders=None)

    def put_latest_first(self) -> "Comparison":
        """Return the comparison with its groups in the order in which to look at them; see `_weigh_group`."""
        order = sorted(range(len(self.groups)), key=lambda i: _weigh_group(self.groups[i]), reverse=True)
        tables = self.tables
        rows = pd.concat([tables[i][1] for i in order])
        return self._replace(rows=rows, groups=[self.groups[i] for i in order], chosen=[self.chosen[i] for i in order])

    @property
    def axis(self) -> Axis:
        """The cost by which the group to look at first is ranked."""
        return max(self.groups, key=_weigh_group).axis

    @property
    def goals(self) -> list[Goal]:
        """The metric, split, target and cost of each group; the target is NaN if no run gives one."""
        goals = []
        for (each, rows), (metric, split) in zip(self.tables, self.chosen, strict=True):
            goals.append(Goal(metric, split, float(rows["target"].iloc[0]), axis=each.axis))
        return goals

    def rank(self, is_timed: bool | None = None) -> Ranking:
        """Return who is ahead on each workload, by the cost to hold the target or by the final value.

        By default a tuning is ranked for its own goal, and a sweep by its cost unless it asks for final values.
        """
        return rank_groups(self.groups, self.choose_goals(is_timed))

    def choose_goals(self, is_timed: bool | None = None) -> list[Goal]:
        """Return the goal for which `rank` ranks each group."""
        goals = []
        for each, goal in zip(self.groups, self.goals, strict=True):
            own_target = each.tuning.goal.target if each.tuning else goal.target
            keeps_target = pd.notna(own_target) and not each.question.asks_final if is_timed is None else is_timed
            goals.append(goal if keeps_target else goal._replace(target=None))
        return goals

    @property
    def profile(self) -> pd.DataFrame:
        """The performance profile of each contender over the workloads that all ran on; see `grid.profiles`."""
        return compute_common_profiles(self.parts).table()

    @property
    def sensitivity(self) -> pd.DataFrame:
        """The share of each optimizer's grid of settings that comes close to its best; see `grid.sensitivity`."""
        return pd.concat([sensitivity(*part) for part in self.parts], ignore_index=True)

    @property
    def efficiency(self) -> tuple[pd.DataFrame, pd.DataFrame, pd.DataFrame]:
        """Temporal efficiency, second definition, of each configuration over each other, and the ends of its interval.

        NaN between groups, and where there is no 95 % confidence interval.
        """
        pairs = zip(self.groups, self.chosen, strict=True)
        blocks = [efficiencies(each.configurations, *chosen) for each, chosen in pairs if each.configurations]
        labels = [f"{c.label} ({g.name})" if g.name else c.label for g in self.groups for c in g.configurations]
        values = np.full((3, len(labels), len(labels)), np.nan)
        start = 0
        for block in blocks:
            stop = start + block.shape[1]
            values[:, start:stop, start:stop] = block
            start = stop
        value, low, high = (pd.DataFrame(layer, index=labels, columns=labels) for layer in values)
        return value, low, high


def compare_runs(
    runs: Sequence[Run] | Sources,
    *,
    reference: str | None = None,
    target: float | None = None,
    metric: str | None = None,
    split: str | None = None,
    cost: Axis | None = None,
) -> Comparison:
    """Compare runs as `distopt.compare` does, and keep the groups."""
    check_arguments(reference, target, metric, split, cost)
    found = runs if isinstance(runs, Sources) else Sources(runs)
    split = stored_split(split)
    if found.empty:
        raise ResultsError("no run to compare; give the folder of a run, or one with runs below it")
    if metric is not None:
        metric = find_column(metric, {each.name for run in found.every for each in run.all_metrics})
    for run in found.every if cost else ():
        if refusal := run.refuse_cost(cost or TIME):
            raise ResultsError(refusal)
    asked = Question(metric, target, cost)
    groups = _measured([*group(found.runs), *tuned_groups(found, asked, split)], metric)
    groups = [_ask_question(each, asked) for each in groups]
    chosen = [
        (each.tuning.goal.metric, each.tuning.goal.split)
        if each.tuning
        else choose(each.runs, each.question.metric or metric, split)
        for each in groups
    ]
    reference = references.resolved(groups, reference)
    if undirected := next((each for each, _ in chosen if not each.is_directed), None):
        raise ResultsError(f"metric={undirected.name}: {ask_for_direction(undirected)}, to at least one of the runs")
    for guessed in dict.fromkeys(each for each, _ in chosen if each.guessed):
        warnings.warn(f"{describe_guess(guessed)}, to at least one of the runs", stacklevel=1)
    rows = [_rows(each, reference, target, *pair) for each, pair in zip(groups, chosen, strict=True)]
    table = pd.concat(rows, ignore_index=True)
    shown = table.drop(columns=[*ORDERS]).assign(**tabulate_settings(groups))
    return Comparison(shown, groups, chosen, table[[*ORDERS]])


def _weigh_group(group: Group) -> tuple[bool, str, bool]:
    """Return what puts tunings first, then sweeps from the latest on, and single runs last."""
    starts = []
    for configuration in group.configurations:
        commands = read_commands(configuration.runs[-1].folder)
        starts += [command.started for command in commands if command.is_sweep]
    return bool(group.tuning), max(starts, default=""), len(group.labels) > 1


def _ask_question(group: Group, asked: Question) -> Group:
    """Return a sweep with the question that it was told, as far as the user has not `asked` another."""
    stored = Question() if group.tuning else read_question(group.runs)
    group = replace(group, question=Question(cost=asked.cost))
    if not stored.is_asked:
        return group
    known = {metric.name for metric in _metrics(group)}
    stored_metric = find_column(stored.metric, known) if stored.metric else choose(group.runs, None, None)[0].name
    if stored_metric not in known:  # all its runs failed before their first evaluation
        return group
    metric = asked.metric or stored_metric
    target = stored.target if asked.target is None and metric == stored_metric else asked.target
    return replace(group, question=Question(metric, target, asked.cost or stored.cost))


def check_arguments(*given: Any) -> None:
    """Raise ResultsError if reference, target, metric, split or cost is of a wrong kind."""
    split = or_null(one_of(*convergence.SPLITS, "test"))
    rules = {"reference": or_null(TEXT), "target": or_null(number()), "metric": or_null(TEXT), "split": split}
    rules["cost"] = or_null(one_of(*AXES))
    for (key, rule), value in zip(rules.items(), given, strict=True):
        if words := problem(key, value.item() if isinstance(value, np.generic) else value, rule):
            raise ResultsError(words)


def _measured(groups: list[Group], metric: str | None) -> list[Group]:
    """Return the groups that have the metric; the first one tells which runs are left out. Raises if none has it."""
    if metric is None:
        return groups
    known = [dict.fromkeys(one.name for one in _metrics(each)) for each in groups]
    kept = [each for each, names in zip(groups, known, strict=True) if metric in names]
    if not kept:
        names = listed(dict.fromkeys(name for names in known for name in names))
        raise ResultsError(f"metric={metric}: these runs have no such metric; choose from {names}")
    others = [run for each, names in zip(groups, known, strict=True) if metric not in names for run in each.runs]
    return [replace(kept[0], unmeasured=tuple(LeftOut(run, f"without {metric}") for run in others)), *kept[1:]]


def _metrics(group: Group) -> list[Metric]:
    return [
        *(one for run in group.runs for one in run.all_metrics),
        *([group.tuning.goal.metric] if group.tuning else []),
    ]


def efficiencies(configurations: Sequence[Configuration], metric: Metric, split: str) -> npt.NDArray[np.float64]:
    """Return temporal efficiency, second definition, of rows over columns, and the ends of its interval: (3, m, m).

    Only finished runs count: a run that broke off early would be compared only over its good start.
    """
    curves = [[convergence.curve(run.columns, metric.name, split) for run in c.finished] for c in configurations]
    return efficiency.matrix(curves, [[run.seed for run in c.finished] for c in configurations], metric.better)


def _rows(group: Group, reference: str | None, target: float | None, metric: Metric, split: str) -> pd.DataFrame:
    measured = {each.runs: measure(each, metric, split) for each in group.configurations}
    target = group.tuning.goal.target if group.tuning else target
    if target is None:
        target = group.question.target
    if target is None:
        target = default_target(list(measured.values()))
    bases = references.bases(group, reference, Goal(metric, split, target, axis=group.axis))
    rows = []
    for one, base in zip(measured.values(), bases, strict=True):
        paired = against(one, measured[base.runs], target) if base else {"reference": None}
        judged = judge_configuration(one, target) | order_configuration(one, target) | tabulate_costs(one, target)
        rows.append({"group": str(group.name), **row(one, target), **paired, **_summed(one.configuration), **judged})
    leading = [
        name for name in (*OWN, *(rows[0] if rows else ()), *PAIRED) if name not in SUMMED + JUDGED + OTHER_COSTS
    ]
    if group.tuning:
        rows = list(tabulate_tuning(group, {each["configuration"]: each for each in rows}, target))
    frame = pd.DataFrame(rows)
    return frame.reindex(columns=[*dict.fromkeys([*leading, *SUMMED, *JUDGED, *frame, *OTHER_COSTS])])


def _summed(configuration: Configuration) -> dict[str, float]:
    """Return the means over seeds of the numbers in `summary.json`."""
    seeds, found = [run.seed for run in configuration.runs], {}
    for name in SUMMED:
        values = {i: _number(run.summary.get(name)) for i, run in enumerate(configuration.runs)}
        means = seed_means(seeds, {i: value for i, value in values.items() if np.isfinite(value)})
        found[name] = float(np.mean([*means.values()])) if means else float("nan")
    return found


def _number(value: Any) -> float:
    return float("nan") if value is None else float(value)
