"""A sweep as contests: one for each workload, with an entry for each configuration."""

from collections.abc import Callable, Iterator, Mapping, Sequence
from dataclasses import replace
from typing import NamedTuple

import numpy as np

from distopt.analysis.audit import audit_standings
from distopt.analysis.comparison.contenders import CODE, OPTIMIZER, is_method_setting, name_rivals
from distopt.analysis.comparison.edges import find_edges
from distopt.analysis.comparison.experiment import read_setups
from distopt.analysis.comparison.grid import Key, identify_workload
from distopt.analysis.comparison.grouping import (
    Configuration,
    Group,
    differing,
    label_settings,
    rank_configuration,
    rank_values,
    shortened,
    split_name,
)
from distopt.analysis.comparison.rows import measure
from distopt.analysis.comparison.untuned import find_untuned
from distopt.analysis.comparison.varied import list_row_settings, name_setting
from distopt.analysis.evidence import BySeed
from distopt.analysis.goal import Goal
from distopt.analysis.labels import Label
from distopt.analysis.standings import Entry, Measure, Selection, Standings, rank
from distopt.runs.health import has_failed
from distopt.runs.results import Run


class Method(NamedTuple):
    """What a configuration trains with, in words that mean the same in all groups."""

    rival: Label
    setting: Label  # those of its settings that the rival's name lacks


Methods = Mapping[tuple[Run, ...], Method]  # by the runs of each configuration, in the order of a table's rows
Sweep = tuple[Group, Goal]
DATA = ("dataset.", "held_out", "clock")  # begin the keys that must be equal for any ranking


def pool_sweeps(sweeps: Sequence[Sweep], methods: Methods) -> list[Sweep]:
    """Return the groups of a comparison, joined where only settings of the workload vary and their results compare.

    They do if data, clock and goal are equal, as with several batch sizes and one target.
    """
    if not _races_workloads(methods):
        return list(sweeps)
    pools: dict[str, Sweep] = {}
    for group, goal in sweeps:
        data = {key: value for key, value in group.setting.items() if key.startswith(DATA)}
        key = repr((data, goal))
        pool, _ = pools.setdefault(key, (group, goal))
        if pool is not group:
            shared = dict(pool.setting.items() & group.setting.items())
            pools[key] = replace(pool, configurations=pool.configurations + group.configurations, setting=shared), goal
    return list(pools.values())


def _races_workloads(methods: Methods) -> bool:
    """Return whether all configurations have one method and setting, so that whatever else varies competes."""
    return len({(method.rival, method.setting) for method in methods.values()}) == 1


def name_workload_rivals(group: Group, methods: Methods) -> Methods:
    """Return the methods of a group; if they are all equal, each under the settings of its workload."""
    if not _races_workloads(methods):
        return methods
    rivals = {}
    for title, configurations in _split_workloads(group).items():
        for each in configurations:
            rivals[each.runs] = Method(Label(each.optimizer).add_settings(title), Label())
    return rivals


def rank_sweep(group: Group, goal: Goal, methods: Methods) -> Iterator[Standings]:
    """Yield the audited standings on each workload of a group."""
    workloads = _split_workloads(group)
    if _races_workloads(methods):
        workloads = {Label(): [each for configurations in workloads.values() for each in configurations]}
    rivals = name_workload_rivals(group, methods)
    for title, configurations in workloads.items():
        entries = _enter_workload(configurations, goal, rivals)
        standings = rank_entries(entries, goal).add_findings(find_untuned(_group_by_rival(configurations, rivals)))
        standings = audit_standings(standings.add_findings(find_edges(standings, configurations)), goal, entries)
        setups = read_setups([run for configuration in configurations for run in configuration.runs])
        yield standings._replace(workload=group.name.add_settings(title), setups=setups)


def _group_by_rival(configurations: Sequence[Configuration], methods: Methods) -> dict[Label, list[Configuration]]:
    by_rival: dict[Label, list[Configuration]] = {}
    for configuration in configurations:
        by_rival.setdefault(methods[configuration.runs].rival, []).append(configuration)
    return by_rival


def _enter_workload(configurations: Sequence[Configuration], goal: Goal, methods: Methods) -> list[Entry]:
    entered = [methods[configuration.runs] for configuration in configurations]
    return [
        enter_configuration(configuration, goal, method.rival, _describe_selection(method, entered))
        for configuration, method in zip(configurations, entered, strict=True)
    ]


def select_best(
    configurations: Sequence[Configuration], goal: Goal, name: Callable[[Configuration], str]
) -> list[Configuration]:
    """Return the best configuration of each name, the best of all first."""
    by_runs = {configuration.runs: configuration for configuration in configurations}
    entries = [enter_configuration(each, goal, name(each), Selection()) for each in configurations]
    return [by_runs[place.entry.runs] for place in rank_entries(entries, goal).places]


def enter_configuration(configuration: Configuration, goal: Goal, name: str, selection: Selection) -> Entry:
    """Return a configuration's scores, with the run of the median seed."""
    measured = measure(configuration, goal.metric, goal.split)
    finals = measured.score_finals()
    scores = finals if goal.target is None else measured.score_times(goal.target, goal.axis)
    runs = configuration.runs
    is_sound = all(run.finished and not has_failed(run) and not goal.is_lost_by(run) for run in runs)
    selection = selection._replace(run=_find_median_run(runs, scores.by_search[0], goal))
    return Entry(
        name, scores, selection, len(configuration.seeds), runs, finals.estimate().interval.value, not is_sound
    )


def _find_median_run(runs: Sequence[Run], scores: BySeed, goal: Goal) -> Run:
    costs = [goal.worse(scores.get(run.seed, goal.worst), 0.0) for run in runs]
    return runs[int(np.argsort(costs, kind="stable")[(len(runs) - 1) // 2])]


def rank_entries(entries: Sequence[Entry], goal: Goal) -> Standings:
    """Return the standings of entries whose runs are paired by seed."""
    runs = [run for entry in entries for run in entry.runs]
    is_simulated = all(run.info["clock"] == "virtual" for run in runs)
    metric = f"{split_name(runs, goal.split)} {goal.metric.name}"
    return rank(Measure(metric, goal.metric.better, goal.target, is_simulated, goal.axis), entries)


def name_methods(groups: Sequence[Group]) -> Methods:
    """Return the method of each configuration of some sweeps."""
    configurations = [configuration for group in groups for configuration in group.configurations]
    if not configurations:
        return {}
    settings = list_row_settings(groups)
    for configuration, setting in zip(configurations, settings, strict=True):
        if CODE in configuration.label.settings:
            setting[CODE] = str(configuration.runs[0].info.get(CODE, "unknown"))[:8]
    distinctions = differing(settings)
    short_keys = shortened(key for distinction in distinctions for key in distinction)
    labels = [label_settings(row[OPTIMIZER], own, short_keys) for row, own in zip(settings, distinctions, strict=True)]
    rivals = name_rivals(settings, labels)
    methods = {}
    for i in sorted(range(len(settings)), key=lambda i: rank_configuration(distinctions[i] | settings[i])):
        label, rival = labels[i], rivals[i]
        told = [key for key in label.settings if not is_method_setting(key) or label.spell_setting(key) in rival.words]
        methods[configurations[i].runs] = Method(rival, label.omit_settings(told).replace_optimizer(""))
    return methods


def _describe_selection(method: Method, entered: Sequence[Method]) -> Selection:
    tried = [other.setting.settings for other in entered if other.rival == method.rival]
    keys = dict.fromkeys(key for setting in tried for key in setting)
    searched = [name_setting(key) for key in keys if len({setting.get(key) for setting in tried}) > 1]
    return Selection(method.setting, len(tried), tuple(searched))


def _split_workloads(group: Group) -> dict[Label, list[Configuration]]:
    """Return a sweep's configurations by the title of their workload, such as `workers=8`."""
    workloads: dict[Key, list[Configuration]] = {}
    for configuration in group.configurations:
        workloads.setdefault(identify_workload(configuration), []).append(configuration)
    distinctions = differing([dict(workload) for workload in workloads])
    ordered = sorted(zip(distinctions, workloads.values(), strict=True), key=lambda pair: rank_values(pair[0]))
    titled: dict[Label, list[Configuration]] = {}
    for distinction, configurations in ordered:
        titled.setdefault(Label("", distinction, {**shortened(distinction), **group.names}), []).extend(configurations)
    return titled
