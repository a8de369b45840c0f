"""The sentences of a benchmark's verdict on one method, from its rows of `benchmark.json`."""

from collections import Counter
from collections.abc import Iterator, Mapping
from typing import Any

import numpy as np
import pandas as pd

from distopt.advice.benchmark_analysis.standings import beats_synchronous
from distopt.advice.benchmark_analysis.verdict import FASTER, UNDECIDED
from distopt.errors import listed


def describe_verdict(name: str, duels: pd.DataFrame) -> list[str]:
    """Return the lines of a verdict: a heading, one for each class of links, and one for all together."""
    first = duels.to_dict("records")[0]
    if pd.isna(first["verdict"]):
        return [
            f"{name}: no verdict, since its inner optimizer is not that of the baselines, and may explain any gain."
        ]
    provisional = f" (provisional: only {listed(duels['workload'].unique())} so far)" if first["provisional"] else ""
    classes = duels.sort_values("ratio", kind="stable").groupby("links", sort=False)
    overall = f"Its score, the geometric mean of all gains, is {_spell_gain(first, 'score')}."
    if not pd.isna(first["strongest_baseline"]):
        gain = _spell_gain(first, "gain_over_strongest")
        overall += f" Its gain over the strongest single baseline, {first['strongest_baseline']}, is {gain}."
    heading = f"{name}, against the best baseline of each condition{provisional}:"
    return [heading, *(_describe_class(rows) for _, rows in classes), overall]


def _describe_class(duels: pd.DataFrame) -> str:
    first = duels.to_dict("records")[0]
    ratios = listed(duels["ratio"].drop_duplicates().map("{:g}".format))
    verdict = first["verdict"]
    if verdict == FASTER and beats_synchronous(duels):
        verdict += ", but perhaps not through distribution"
    line = f"{first['links'].capitalize()} links (ratio {ratios}): {verdict}; gain {_spell_gain(first, 'class_score')}"
    if misses := int((duels["gain"] == 0).sum()):
        line += f"; it misses the target in {misses} of {len(duels)} conditions"
    elif verdict == UNDECIDED and not np.isnan(first["class_detectable"]):
        line += f"; detectable {first['class_detectable']:.2f}"
    rivals = [rival for rival, _ in Counter(duels["best_baseline"]).most_common()]
    return f"{line}. Rival{'s' * (len(rivals) > 1)}: {listed(rivals)}."


def list_settings(duels: pd.DataFrame) -> Iterator[tuple[str, str]]:
    """Yield the command of the setting that a method has in most conditions of a workload and class of links.

    Each follows a title with its conditions. Rows of earlier releases have only the searched values.
    """
    reached = duels[duels["setting"] != ""].sort_values(["workload", "ratio"], kind="stable")
    titles: dict[str, list[str]] = {}
    for (workload, links), rows in reached.groupby(["workload", "links"], sort=False):
        settings = list(map(_spell_setting, rows["setting"], rows["inner"], strict=True))
        ((setting, count),) = Counter(settings).most_common(1)
        share = f" ({count} of {len(rows)} conditions)" if count < len(rows) else ""
        command = rows["command"].iloc[settings.index(setting)] or setting
        titles.setdefault(command, []).append(f"{workload}, {links} links{share}")
    return (("; ".join(own), command) for command, own in titles.items())


def _spell_setting(setting: str, inner: str) -> str:
    """Return a setting with its inner optimizer, and without the cluster that a trained one names."""
    arguments = [f"local={inner}"] if inner else []
    arguments += [argument for argument in setting.split() if not argument.startswith(("cluster=", "cluster."))]
    return " ".join(dict.fromkeys(arguments))


def _spell_gain(row: Mapping[Any, Any], column: str) -> str:
    value, low, high = (row[f"{column}{end}"] for end in ("", "_low", "_high"))
    return f"{value:.2f}" if np.isnan(low) else f"{value:.2f} [{low:.2f}, {high:.2f}]"
