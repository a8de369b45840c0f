"""The baselines and the rows of benchmarks, as earlier releases wrote them."""

import math
from collections.abc import Mapping
from typing import Any

from distopt.migrations.labels import parse_label

UNRECORDED = "a release up to 0.9, whose version is in the figure's caption"
LACKING_IN_SEARCH: Mapping[str, Any] = {
    "release": "0.5",  # which wrote format 1
    "inputs": {},  # format 1
    "has_small_commits": False,  # up to format 2
}
LACKING_IN_ROW: Mapping[str, Any] = {
    # up to 0.5
    "gain": math.nan,
    "verdict": None,
    # up to 0.6
    "workers": None,
    "step_saving": math.nan,
    # up to 0.7
    "inner": "",
    "missing_windows": None,
    "compressing_baseline": None,
    # up to 0.9
    "command": "",
    "benchmark": UNRECORDED,
    "standing": None,
    "variant": None,
    "challenger": False,
}


def upgrade_baseline(stored: Mapping[str, Any]) -> dict[str, Any]:
    """Return the file of a baseline's search in today's format."""
    if "label" in stored:
        return dict(stored)
    protocol = {"server_momentum": False, "worker_momentum": False, **stored["protocol"]}
    return {**LACKING_IN_SEARCH, **stored, "protocol": protocol, "label": parse_label(stored["optimizer"])}


def upgrade_row(stored: Mapping[str, Any]) -> dict[str, Any]:
    """Return a row of `benchmark.json` in today's format."""
    if "label" in stored:
        return dict(stored)
    row = {**LACKING_IN_ROW, **stored, "label": parse_label(stored["optimizer"])}
    if "goal" not in stored:  # 0.5 wrote neither goals nor verdicts
        row["goal"] = f"target {stored['target']:g}"
    elif "links" not in stored:
        row |= _describe_single_class(stored)
    return row


def _describe_single_class(stored: Mapping[str, Any]) -> dict[str, Any]:
    """Return what a row of 0.6 lacks, which gave one verdict for all links."""
    of_class = {f"class_{key}": stored[key] for key in ("score", "score_low", "score_high", "detectable")}
    unknown = dict.fromkeys(("strongest_baseline", "gain_over_synchronous", "gain_over_synchronous_low"), math.nan)
    return {**of_class, "links": "all", "provisional": False, **unknown}
