"""Up to 0.11 a study stored no result. Its searches have the scores, and its tables say what these are of."""

import re
from collections.abc import Mapping, Sequence
from pathlib import Path
from typing import Any

from distopt.schema.costs import COSTS, TIME, Axis
from distopt.schema.overrides import Overrides
from distopt.system.files.spreadsheet import read_csv
from distopt.system.files.untrusted import read_mapping

TEXTS = ("workload", "optimizer", "overrides", "fixed", "special_case", "model", "kind", "words")
CHOICES = ("dataset", "model", "cluster", "launcher")  # a record has their names under `dataset.name` and so on
NO_AUDIT = ("audit", None, "the study's findings.csv is missing, so its caveats are unknown")
Row = Mapping[Any, Any]


def upgrade_study(searches: Path, workloads_table: Path, findings_table: Path) -> list[dict[str, Any]]:
    """Return the reported workloads as a result has them, for `upgrade_record`; raises `BROKEN`."""
    rows = _read_rows(workloads_table)
    findings = _read_rows(findings_table) if findings_table.exists() else None
    transferred = [name for name in rows if _read_stage(searches, "transfer", name)]
    workloads = []
    for name, own in rows.items():
        searched = _read_stage(searches, "final", name) or _read_stage(searches, "transfer", name)
        searched = searched or read_mapping(searches / f"{name}.json")
        # The groups of a transfer were not stored. As one group, they claim no independence that they may lack.
        sources = [other for other in transferred if other != name] if name in transferred else []
        fixed = {row["optimizer"]: row.get("fixed", "") for row in own}
        study = {"name": name, "question": "", "overrides": own[0]["overrides"], "sources": sources, "fixed": fixed}
        record = {
            "study": study,
            "workload": _read_settings(own[0]),
            "goal": _read_goal(own[0]) | searched["goal"] | {"axis": _find_axis(own)},
            "searches": searched["searches"],
            "special": {row["optimizer"]: _count_special_cases(row.get("special_case", "")) for row in own},
            "findings": [NO_AUDIT] if findings is None else list(map(_read_finding, findings.get(name, ()))),
            "asked": "",
            "notes": [],
        }
        workloads.append(record)
    return workloads


def _read_rows(table: Path) -> dict[str, list[Row]]:
    """Return the rows of each workload; an empty cell is an empty text."""
    by_workload: dict[str, list[Row]] = {}
    for row in read_csv(table, TEXTS).astype(object).fillna("").to_dict("records"):
        by_workload.setdefault(row["workload"], []).append(row)
    return by_workload


def _read_stage(searches: Path, stage: str, name: str) -> dict[str, Any] | None:
    """Return a later stage of a workload; None if there is none, or the workload was searched again since."""
    path = searches / stage / f"{name}.json"
    if not path.exists():
        return None
    first, later = read_mapping(searches / f"{name}.json"), read_mapping(path)
    return later if all(later.get(mark) == first.get(mark) for mark in ("asked", "code", "loaded")) else None


def _read_settings(row: Row) -> dict[str, str]:
    """Return the settings of a workload, as far as they were given."""
    settings = {}
    for key, value in Overrides.parse(row["overrides"]).items():
        if value != "null":
            settings[f"{key}.name" if key in CHOICES else key] = value
    cluster, _, workers = row["cluster"].removesuffix(" workers").rpartition(", ")
    place = {"launcher.name": "ray"} if cluster == "ray" else {"launcher.name": "sim", "cluster.name": cluster}
    return settings | place | {"workers": workers}


def _read_goal(row: Row) -> dict[str, Any]:
    samples, _, metric = row["metric"].partition(" ")
    if samples == "train":
        return {"metric": [metric, row["better"]], "split": "train"}
    return {"metric": [metric, row["better"]], "split": "validation", "reported_on": samples}


def _find_axis(rows: Sequence[Row]) -> Axis:
    """Return the cost whose column is filled."""
    for axis, kind in COSTS.items():
        if any(row.get(kind.column, "") != "" for row in rows):
            return axis
    return TIME


def _count_special_cases(words: str) -> dict[str, int]:
    """Return how many searches chose each, from a text such as `agn in 2 and downpour in 1 of 3 searches`."""
    counts = {}
    for case in filter(None, re.sub(r" of \d+ searches$", "", words).split(" and ")):
        name, _, count = case.partition(" in ")
        counts[name] = int(count or 1)
    return counts


def _read_finding(row: Row) -> tuple[str, str | None, str]:
    return row["kind"], row["optimizer"] or None, row["words"]
