"""Comparison over a grid: performance profiles over workloads, and sensitivity to hyperparameters."""

from collections.abc import Iterable, Iterator, Mapping, Sequence
from typing import Any, NamedTuple

import numpy as np
import numpy.typing as npt
import pandas as pd

from distopt.analysis.comparison.contenders import RELEASE, is_method_setting
from distopt.analysis.comparison.grouping import (
    Configuration,
    Group,
    differing,
    rank_values,
    settings,
    shortened,
)
from distopt.analysis.comparison.rows import FINAL_ORDER, HELD, TIME_ORDER
from distopt.analysis.labels import Label
from distopt.metrics.profiles import performance_ratios, score
from distopt.metrics.statistics import ROUNDING
from distopt.schema.costs import COSTS
from distopt.tasks.metric_names import is_score

TOLERANCES = (0.01, 0.05, 0.25, 1)  # relative to the best final value, or to the error of a score
NOISE = 2  # standard deviations of the best setting's seeds, below which no tolerance falls
Part = tuple[Group, pd.DataFrame]
Settings = Mapping[str, str]
Key = tuple[tuple[str, str], ...]


class Grid(NamedTuple):
    """Configurations of one optimizer that differ only in its numeric hyperparameters."""

    optimizer: str
    name: Label  # the settings in which it differs from the optimizer's other grids
    rows: pd.DataFrame  # of the comparison, with each one's hyperparameters in words as `tuned`
    values: pd.DataFrame  # a column for each hyperparameter that varies, by its key; NaN where it is null or infinite
    workload: Key


class Profiles(NamedTuple):
    """Times to target of optimizers over workloads, and configurations tried, both of shape (workloads, optimizers).

    Where an optimizer did not run, the time is infinite and the number of configurations 0.
    """

    optimizers: list[str]
    costs: npt.NDArray[np.float64]
    tried: npt.NDArray[np.int64]

    @property
    def ratios(self) -> npt.NDArray[np.float64]:
        """Each cost over the smallest cost of its workload."""
        return performance_ratios(self.costs)

    def table(self) -> pd.DataFrame:
        """Return a row per optimizer: shares of workloads reached and won, and the score (see `metrics.profiles`)."""
        ratios = self.ratios
        return pd.DataFrame(
            {
                "optimizer": self.optimizers,
                "score": score(ratios) if len(ratios) else [],
                "fastest_share": (ratios == 1).mean(axis=0) if len(ratios) else [],
                "reached_share": np.isfinite(self.costs).mean(axis=0) if len(ratios) else [],
                "workloads": np.full(len(self.optimizers), len(self.costs)),
                "ran": (self.tried > 0).sum(axis=0),
                "settings": self.tried.max(axis=0, initial=0),
            }
        )


def identify_workload(configuration: Configuration, ignored: tuple[str, ...] = ()) -> Key:
    """Return a configuration's workload: the settings that belong to no method, such as data, workers and budget.

    Settings that begin with one of `ignored` are left out too.
    """
    every = settings(configuration.runs[0])
    kept = [key for key in every if not is_method_setting(key) and not key.startswith(ignored)]
    return tuple((key, every[key]) for key in sorted(kept))


def read_grid_settings(configuration: Configuration) -> Settings:
    """Return a configuration's place in a grid: its workload and its window."""
    every = settings(configuration.runs[0])
    return {k: v for k, v in every.items() if k == "optimizer.window" or not is_method_setting(k)}


def locate_in_grid(configurations: Sequence[Configuration]) -> list[Key]:
    """Return each configuration's place in the grid, without the window unless all rivals ran the same windows.

    Default windows differ, and runs with the defaults are meant to be compared. Each rival's best window counts.
    """
    every = [tuple(sorted(read_grid_settings(each).items())) for each in configurations]
    without = [tuple(pair for pair in each if pair[0] != "optimizer.window") for each in every]
    ran: dict[Key, dict[str, set[Key]]] = {}
    for configuration, rest, whole in zip(configurations, without, every, strict=True):
        ran.setdefault(rest, {}).setdefault(configuration.rival, set()).add(whole)
    same = all(len({frozenset(own) for own in rivals.values()}) == 1 for rivals in ran.values())
    return every if same else without


def split_by_workload(configurations: Sequence[Configuration]) -> dict[str, list[Configuration]]:
    """Return the configurations of each workload, by a title such as `workers=8`, which their labels then omit.

    Unless rivals meet on at least two workloads, all configurations stay together, under an empty title.
    """
    if any(each.record or not each.runs for each in configurations):  # a tuning has figures for each workload
        return {"": list(configurations)}
    members: dict[Key, list[Configuration]] = {}
    for key, configuration in zip(locate_in_grid(configurations), configurations, strict=True):
        members.setdefault(key, []).append(configuration)
    if sum(len({each.rival for each in some}) > 1 for some in members.values()) < 2:
        return {"": list(configurations)}
    varied = differing([dict(key) for key in members])
    names = shortened(key for setting in varied for key in setting)
    pairs = sorted(zip(varied, members.values(), strict=True), key=lambda pair: rank_values(pair[0]))
    return {Label("", setting, names): [each.omit_settings(setting) for each in some] for setting, some in pairs}


def cells(parts: Sequence[Part]) -> dict[Key, dict[str, list[float]]]:
    """Return for each workload the median costs to target of each contender's configurations."""
    found: dict[Key, dict[str, list[float]]] = {}
    for group, rows in parts:
        if group.tuning and group.tuning.goal.target is not None:
            for name, record in group.tuning.workloads.items():
                places = record.standings.ranked
                found[((group.name, name),)] = {place.name: [place.estimate.interval.value] for place in places}
            continue
        if group.tuning and group.tuning.records[0].study:  # whose file has given these workloads no target
            continue
        keys = locate_in_grid(group.configurations)
        kind = COSTS[group.axis]
        for configuration, key, cost in zip(group.configurations, keys, rows[kind.column], strict=True):
            if cost or not kind.is_traffic:  # who sends nothing is not ranked
                found.setdefault(key, {}).setdefault(configuration.contender, []).append(float(cost))
    return found


def compute_common_profiles(parts: Sequence[Part]) -> Profiles:
    """Return the profiles over the workloads that all competing optimizers ran on, so that an absence is no miss."""
    contested = {key: times for key, times in cells(parts).items() if len(times) > 1}
    optimizers = {optimizer for times in contested.values() for optimizer in times}
    return profiles({key: times for key, times in contested.items() if times.keys() == optimizers})


def profiles(found: Mapping[Any, Mapping[str, Sequence[float]]]) -> Profiles:
    """Return the costs over all workloads that at least two optimizers ran on.

    The cost is that of the optimizer's fastest configuration on the workload, so the number of configurations tried
    belongs to the result. An optimizer that did not run on a workload did not reach its target, as is usual for
    profiles.
    """
    shared = [cell for cell in found.values() if len(cell) > 1]
    names = sorted({name for cell in shared for name in cell})
    times = [[min(cell.get(name, [np.inf])) for name in names] for cell in shared]
    costs = np.nan_to_num(np.array(times, float).reshape(len(shared), len(names)), nan=np.inf, posinf=np.inf)
    tried = np.array([[len(cell.get(name, [])) for name in names] for cell in shared], int)
    return Profiles(names, costs, tried.reshape(costs.shape))


def sensitivity(group: Group, rows: pd.DataFrame) -> pd.DataFrame:
    """Return one row per optimizer and grid: the share of the grid that comes close to the best of all grids.

    A grid is at least two configurations of an optimizer that differ only in numeric settings of the method, such as
    the learning rate, the window or an argument of the user's factory. Columns:
    `group`, `optimizer`, `grid` (the settings in which it differs from the optimizer's other grids), `settings` (number
    of configurations), its own `best` final value and `best_setting`, and `within_X`, the share of the grid that is
    close to the best of all grids on its workload; see `mark_close`.
    """
    every, table = list(grids(group, rows)), []
    for grid in every:
        on_workload = pd.concat([other.rows for other in every if other.workload == grid.workload])
        common_best = sort_best_first(on_workload, FINAL_ORDER).iloc[0]
        own_best = sort_best_first(grid.rows, FINAL_ORDER).iloc[0]
        row = {"group": group.name, "optimizer": grid.optimizer, "grid": grid.name, "settings": len(grid.rows)}
        row |= {"best": own_best["final"], "best_setting": own_best["tuned"]}
        for tolerance in TOLERANCES:
            row[f"within_{tolerance}"] = float(mark_close(grid.rows, common_best, tolerance).mean())
        table.append(row)
    names = ["group", "optimizer", "grid", "settings", "best", "best_setting", *(f"within_{x}" for x in TOLERANCES)]
    return pd.DataFrame(table, columns=names)


def grids(group: Group, rows: pd.DataFrame) -> Iterator[Grid]:
    """Yield the grids of a group. In one where runs have finished, configurations without such have no final value."""
    every = [settings(configuration.runs[0]) for configuration in group.configurations]
    placed, apart = located(group, rows), dict[str, dict[Key, list[int]]]()
    for i, configuration in enumerate(group.configurations):
        fixed = {key: value for key, value in every[i].items() if not _is_hyperparameter(key, value)}
        if "code" in group.names:
            fixed["code"] = str(configuration.runs[0].info.get("code", "unknown"))[:8]
        apart.setdefault(configuration.optimizer, {}).setdefault(tuple(sorted(fixed.items())), []).append(i)
    for optimizer, found in apart.items():
        names = differing([dict(rest) for rest in found])
        for members, name in zip(found.values(), names, strict=True):
            if len(members) > 1:
                varied = differing([every[i] for i in members])
                finished = np.array([bool(group.configurations[i].finished) for i in members])
                own = placed.iloc[members].assign(tuned=[str(Label("", each, group.names)) for each in varied])
                own = own.assign(final=own["final"].where(finished)) if finished.any() else own
                values = pd.DataFrame(varied).apply(pd.to_numeric, errors="coerce")
                workload = identify_workload(group.configurations[members[0]])
                yield Grid(optimizer, Label("", name, group.names), own, values.where(np.isfinite(values)), workload)


def _is_hyperparameter(key: str, value: str) -> bool:
    """Return whether a setting is a number that belongs to the method, and not to the workload."""
    if key == RELEASE or not is_method_setting(key):
        return False
    try:
        float(value)
    except ValueError:
        return False
    return True


def sort_best_first(rows: pd.DataFrame, order: str) -> pd.DataFrame:
    """Return rows in the order of the ranking, given a column of `ORDERS`. Equal ones keep their places."""
    return rows.sort_values(order, kind="stable")


def mark_close(rows: pd.DataFrame, best: "pd.Series[Any]", tolerance: float) -> npt.NDArray[np.bool_]:
    """Return whether each final value is within a tolerance of the best row's, or within the noise of its seeds.

    A row is never close if it has no value, or ranks lower because its runs diverged.
    """
    _, _, metric = best["metric"].partition(" ")
    scale = 1 - best["final"] if is_score(metric) else abs(best["final"])
    allowed = np.fmax(tolerance * scale, NOISE * best["final_std"])
    distances = np.abs(rows["final"].to_numpy(float) - best["final"])
    is_near: npt.NDArray[np.bool_] = distances <= allowed + ROUNDING * abs(best["final"])
    is_demoted = np.array([demotion > best[FINAL_ORDER][0] for demotion, *_ in rows[FINAL_ORDER]])
    return is_near & ~is_demoted


def located(group: Group, rows: pd.DataFrame) -> pd.DataFrame:
    """Return the rows with their `contender`, `workers`, `window` and `learning_rate`; NaN where there is none."""
    every = [settings(configuration.runs[0]) for configuration in group.configurations]
    keys = {"workers": "workers", "window": "optimizer.window", "learning_rate": "local.learning_rate"}
    places = {name: [float(each.get(key, "nan")) for each in every] for name, key in keys.items()}
    return rows.assign(contender=[c.contender for c in group.configurations], **places)


def fastest(placed: pd.DataFrame, keys: list[str]) -> pd.DataFrame:
    """Return the shortest `time` to the target for each combination of keys, with the ends `low` and `high`.

    A target that is reached before the first update says nothing about speed.
    """
    placed = placed[placed[HELD] > 0].dropna(subset=keys)
    best = sort_best_first(placed, TIME_ORDER).drop_duplicates(keys).sort_values(keys)
    names = {HELD: "time", f"{HELD}_low": "low", f"{HELD}_high": "high"}
    return best.rename(columns=names)[[*keys, *names.values()]].reset_index(drop=True)


def over_grid(group: Group, rows: pd.DataFrame) -> dict[str, pd.DataFrame]:
    """Return the final metric of each contender by workers (rows) and window (columns), the best of other settings.

    Only contenders with at least two numbers of workers and two windows have a table. All tables have the same rows and
    columns, with NaN where a contender has no run.
    """
    placed = located(group, rows).dropna(subset=["workers", "window"])
    best = sort_best_first(placed, FINAL_ORDER).drop_duplicates(["contender", "workers", "window"])
    tables = {}
    for name, own in best.groupby("contender"):
        if own["workers"].nunique() > 1 and own["window"].nunique() > 1:
            tables[str(name)] = own.pivot(index="workers", columns="window", values="final")
    index, columns = (sorted({x for t in tables.values() for x in getattr(t, a)}) for a in ("index", "columns"))
    return {name: table.reindex(index=index, columns=columns) for name, table in tables.items()}


def tabulate(values: Iterable[Any]) -> list[str]:
    """Return numbers as labels: `10`, `0.001`."""
    return [f"{value:g}" for value in values]
