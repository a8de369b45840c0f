"""The entries of `run.json` that earlier releases did not write, as far as the rest of a run tells them."""

import math
import re
from collections.abc import Iterable, Mapping
from typing import Any

from distopt.migrations.settings import is_older
from distopt.settings import flat

_VARIABLE_ASSIGNMENT = re.compile(r"""(\w+)(?:=|: +)['"]?([^\n'"=]*?\$\{oc\.env:[^\s'"]*)""")


def upgrade_info(info: Mapping[str, Any], config: Mapping[str, Any], columns: Iterable[str]) -> dict[str, Any]:
    """Return a run's `run.json` with today's entries, given its configuration and the columns of its evaluations."""
    added: dict[str, Any] = {"evaluated": "ensemble" if "best_member_loss" in columns else "center"}
    if is_older(config, than="0.2") and flat(config).get("launcher.name") == "sim":
        added["vectorized"] = True  # or perhaps not, but its replay may then round differently
    has_own_loss = "reduction" in (info.get("adapter") or ())
    if info.get("kind") == "classes" and info.get("classes") and not has_own_loss:
        added["constant_loss"] = math.log(info["classes"])  # of equally frequent classes
    return {**info, **{key: value for key, value in added.items() if key not in info}}


def lacks_weight_hashes(config: Mapping[str, Any]) -> bool:
    """Return whether a run may have loaded weights without recording their hash."""
    return is_older(config, than="0.5")


def lacks_expressions(config: Mapping[str, Any]) -> bool:
    """Return whether a run's configuration does not say which of its settings came from the environment."""
    return is_older(config, than="0.6")


def recover_expressions(config: Mapping[str, Any], texts: Iterable[str]) -> dict[str, str]:
    """Return the `${oc.env:NAME}` of such a run's settings by dotted key, from its commands and their files."""
    by_name = dict(_VARIABLE_ASSIGNMENT.findall("\n".join(texts)))
    return {key: by_name[name] for key in flat(config) if (name := key.rpartition(".")[2]) in by_name}


def has_comparable_samples(config: Mapping[str, Any], *, are_in_memory: bool) -> bool:
    """Return whether the hash that a run has of its samples is made as today's.

    Up to 0.12 only 32 samples stood for a Python data set that was large, collated or read on demand.
    """
    settings = flat(config)
    if settings.get("dataset.name") != "object" or not is_older(config, than="0.13"):
        return True
    return are_in_memory and settings.get("dataset.resident") is not True
