"""The sentences of a benchmark's verdict on one method, from its rows of `benchmark.json`."""

from collections import Counter
from collections.abc import Iterator, Mapping
from typing import Any

import numpy as np
import pandas as pd

from distopt.errors import listed
from distopt.metrics.gains import FASTER
from distopt.records import AVERAGE

NOT_AVERAGED = (
    "This benchmark does not score averaged weights, so a method gains merely by averaging its own, or by decaying "
    "its learning rate."
)
Row = Mapping[Any, Any]


def describe_verdict(name: str, duels: pd.DataFrame) -> list[str]:
    """Return the lines of a verdict: a heading, one for each class of links, and a paragraph of details."""
    first = duels.to_dict("records")[0]
    if pd.isna(first["verdict"]):
        return [
            f"{name}: no verdict, since its inner optimizer is not that of the baselines, and may explain any gain."
        ]
    provisional = f" (provisional: only {listed(duels['workload'].unique())} so far)" if first["provisional"] else ""
    classes = duels.sort_values("ratio", kind="stable").groupby("links", sort=False)
    return [
        f"{name}, against the best baseline of each condition{provisional}:",
        *(_describe_class(rows) for _, rows in classes),
        " ".join(_list_details(duels, first)),
    ]


def _describe_class(duels: pd.DataFrame) -> str:
    first = duels.to_dict("records")[0]
    ratios = listed(duels["ratio"].drop_duplicates().map("{:g}".format))
    verdict = first["verdict"]
    if verdict == FASTER and _beats_synchronous(first):
        verdict += ", but perhaps not through distribution"
    line = f"{first['links'].capitalize()} links (ratio {ratios}): {verdict}; gain {_spell_gain(first, 'class_score')}"
    if misses := int((duels["gain"] == 0).sum()):
        line += f"; it misses the target in {misses} of {len(duels)} conditions"
    elif not np.isnan(first["class_detectable"]):
        line += f"; detectable {first['class_detectable']:.2f}"
    return " ".join([f"{line}.", *_describe_rivals(duels), *_describe_settings(duels)])


def _describe_rivals(duels: pd.DataFrame) -> Iterator[str]:
    """Yield who the rivals in a class of links are, the most frequent first, and what only baselines had."""
    rivals = _list_by_frequency(duels["best_baseline"])
    yield f"Rival{'s' * (len(rivals) > 1)}: {listed(rivals)}."
    if windows := sorted({int(window) for cell in duels["missing_windows"].dropna() for window in cell.split(",")}):
        missing = f"window{'s' * (len(windows) > 1)} {listed(map(str, windows))}"
        yield f"Your method lacked a rival's {missing}, so its gain may be understated."
    if compressing := _list_by_frequency(duels["compressing_baseline"]):
        yield f"Left out, since your method does not compress: {listed(compressing)}."


def _describe_settings(duels: pd.DataFrame) -> Iterator[str]:
    """Yield for each workload the setting that a method has in most conditions of a class of links."""
    for workload, rows in duels[duels["setting"] != ""].groupby("workload", sort=False):
        settings = pd.Series([*map(_spell_setting, rows["setting"], rows["inner"])])
        setting = _list_by_frequency(settings)[0]
        where = f" on {workload}" if duels["workload"].nunique() > 1 else ""
        if (count := int((settings == setting).sum())) < len(rows):
            where += f" in {count} of {len(rows)} conditions"
        yield f"Your setting{where}: {setting}."


def _spell_setting(setting: str, inner: str) -> str:
    """Return a setting with its inner optimizer, and without the cluster that a trained one names."""
    arguments = [f"local={inner}"] if inner else []
    arguments += [argument for argument in setting.split() if not argument.startswith(("cluster=", "cluster."))]
    return " ".join(dict.fromkeys(arguments))


def _list_by_frequency(values: "pd.Series[str]") -> list[str]:
    return [value for value, _ in Counter(values.dropna()).most_common()]


def _list_details(duels: pd.DataFrame, first: Row) -> Iterator[str]:
    if not pd.isna(first["strongest_baseline"]):
        gain = _spell_gain(first, "gain_over_strongest")
        yield f"Its gain over the strongest single baseline, {first['strongest_baseline']}, is {gain}."
    if _beats_synchronous(first):
        yield (
            f"On {first['synchronous_workloads']}, it is {_spell_gain(first, 'gain_over_synchronous')} times as fast "
            "as synchronous SGD even with equal workers and nearly free links, where little communication is left to "
            "save. Give the baselines the same change of the update rule, and compare again."
        )
    elif pd.isna(first["gain_over_synchronous"]) and (duels["verdict"] == FASTER).any():
        yield (
            "Whether the gain comes from distribution was not checked: that needs the baseline synchronous, equal "
            "workers and a ratio of 0.1 or less."
        )
    conditions = "1 condition" if len(duels) == 1 else f"{len(duels)} conditions"
    yield f"Its score is {_spell_gain(first, 'score')}, the geometric mean of its gains in {conditions}."
    if first["score"] > 0 and np.isnan(first["detectable"]):
        yield "An interval needs at least two runs; raise final_seeds or searches in the benchmark's file."
    if not duels["goal"].str.startswith(AVERAGE).all():
        yield NOT_AVERAGED


def _beats_synchronous(row: Row) -> bool:
    return bool(row["gain_over_synchronous_low"] > 1)


def _spell_gain(row: Row, column: str) -> str:
    value, low, high = (row[f"{column}{end}"] for end in ("", "_low", "_high"))
    return f"{value:.2f}" if np.isnan(low) else f"{value:.2f} [{low:.2f}, {high:.2f}]"
