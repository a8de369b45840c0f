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
from distopt.schema.costs import COSTS

TOLERANCES = (0.005, 0.01, 0.05)
Part = tuple[Group, pd.DataFrame]
Settings = Mapping[str, str]
Key = tuple[tuple[str, str], ...]


class Grid(NamedTuple):
    """Configurations of one optimizer that differ only in its numeric hyperparameters."""

    optimizer: str
    name: Label  # the settings in which it differs from the optimizer's other grids
    rows: pd.DataFrame  # of the comparison, with each one's hyperparameters in words as `tuned`
    values: pd.DataFrame  # a column for each hyperparameter that varies, by its key; NaN where it is null or infinite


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
    """Return one row per optimizer and grid: the share of the grid that comes close to its best final value.

    A grid is at least two configurations of an optimizer that differ only in numeric settings of the method, such as
    the learning rate, the window or an argument of the user's factory. Columns:
    `group`, `optimizer`, `grid` (the settings in which it differs from the optimizer's other grids), `settings` (number
    of configurations), `best` (the best final value), `best_setting`, and `within_X`, the share of the grid whose final
    value is worse than the best by no more than X of it. One that diverged or has no final value is never close.
    """
    found = []
    for optimizer, grid, members, _ in grids(group, rows):
        best = sort_best_first(members, FINAL_ORDER).iloc[0]
        worse = measure_shortfall(members, best)
        row = {"group": group.name, "optimizer": optimizer, "grid": grid, "settings": len(members)}
        row |= {"best": best["final"], "best_setting": best["tuned"]}
        found.append(row | {f"within_{x}": float((worse <= x + 1e-12).mean()) for x in TOLERANCES})
    names = ["group", "optimizer", "grid", "settings", "best", "best_setting", *(f"within_{x}" for x in TOLERANCES)]
    return pd.DataFrame(found, columns=names)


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
                yield Grid(optimizer, Label("", name, group.names), own, values.where(np.isfinite(values)))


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


def measure_shortfall(rows: pd.DataFrame, best: "pd.Series[Any]") -> npt.NDArray[np.float64]:
    """Return how much worse each final value is than that of the best row, as a share of it.

    It is infinite without a value, and for a row that ranks lower because its runs diverged.
    """
    finals, best_final = rows["final"].to_numpy(float), float(best["final"])
    with np.errstate(divide="ignore", invalid="ignore"):
        worse = np.where(finals == best_final, 0.0, np.abs((finals - best_final) / best_final))
    is_demoted = np.array([demotion > best[FINAL_ORDER][0] for demotion, *_ in rows[FINAL_ORDER]])
    return np.where(np.isnan(worse) | is_demoted, np.inf, worse)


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
