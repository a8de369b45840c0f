"""Runs up to 0.11, which guessed from a metric's name whether higher is better, and stored that guess."""

import re
from collections.abc import Callable, Mapping, Sequence
from typing import Any

from distopt.records import AVERAGE, CLIENT_MEAN, WORST_TENTH, Metric
from distopt.schema.spelling import spell_remedy
from distopt.settings import changed, flat

SETTINGS = {"higher": "evaluate.maximize", "lower": "evaluate.minimize"}
_PREFIX = re.compile(f"^({AVERAGE}|{CLIENT_MEAN}|{WORST_TENTH})")


def mark_guesses(
    metrics: Sequence[Mapping[str, Any]], info: Mapping[str, Any], is_directed: Callable[[str], bool]
) -> Sequence[Mapping[str, Any]]:
    """Return the metrics of `run.json`; 0.4 did not record that it had guessed the direction of a user's."""
    notes = info.get("adapter")
    if not (isinstance(notes, Mapping) and "reduction" in notes):
        return metrics
    return [{"guessed": not is_directed(_PREFIX.sub("", metric["name"])), **metric} for metric in metrics]


def describe_guess(metric: Metric) -> str:
    """Return the warning about a comparison by a guessed direction."""
    name = metric.name
    maximize, minimize = spell_remedy("evaluate.maximize", [name]), spell_remedy("evaluate.minimize", [name])
    remedy = f"add {maximize} if higher is better, or {minimize} if lower is"
    return f"that {metric.better} {name} is better is only a guess of an earlier release; {remedy}"


def keep_guess(config: Mapping[str, Any], metric: Metric) -> Mapping[str, Any]:
    """Return the configuration that continues a run, with the direction in which that has approached its target."""
    settings, name = flat(config), metric.name
    if not metric.guessed or any(name in settings[key] for key in SETTINGS.values()):
        return config
    key = SETTINGS[metric.better]
    return changed(config, {key: [*settings[key], name]})
