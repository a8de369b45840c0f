"""The records and journals of tunings, and the files of studies, as earlier releases wrote them."""

from collections.abc import Mapping, Sequence
from typing import Any

from distopt.migrations.findings import upgrade_findings
from distopt.migrations.labels import parse_label
from distopt.schema import SETTINGS

RETIRED = ("clients.legacy", "legacy_kernels")
LACKING: Mapping[str, Any] = {
    "contents": None,  # up to 0.4; only the final runs have them
    "trials": {},  # up to 0.4
    "request": {},  # up to 0.10
    "spaces": {},  # up to 0.10
    "titles": {},  # up to 0.11; only the runs have them
    "listed": {},  # up to 0.11, which listed only clusters and workers
    "varied": (),  # likewise
}


def upgrade_record(stored: Mapping[str, Any]) -> dict[str, Any]:
    """Return an entry of `tuning.json` in today's format."""
    if "labels" in stored:
        return {**LACKING, **stored}
    texts = dict.fromkeys(search[0] for search in stored["searches"])
    return {
        **LACKING,
        **stored,
        "goal": {"axis": "time", **stored["goal"]},
        "workload": {key: value for key, value in stored["workload"].items() if key not in RETIRED},
        "findings": upgrade_findings(stored["findings"]),
        "labels": [parse_label(text) for text in texts],
    }


def omit_later_settings(workload: Mapping[str, str]) -> dict[str, str]:
    """Return a workload without the settings that say what a record from before their time means by lacking them."""
    absent = {key: str(setting.absent) for key, setting in SETTINGS.items()}
    return {key: value for key, value in workload.items() if value != absent.get(key)}


def upgrade_journal_labels(texts: Sequence[str], stored: Sequence[Mapping[str, Any]]) -> list[Mapping[str, Any]]:
    """Return the fields of the labels that name a journal's studies; those up to 0.11 have `stored` none."""
    by_text = {fields["text"]: fields for fields in stored}
    return [by_text.get(text) or parse_label(text) for text in texts]


def upgrade_finished_workload(stored: Mapping[str, Any]) -> dict[str, Any]:
    """Return a file below a study's `searches/` in today's format."""
    return {**stored, "remarks": upgrade_findings(stored.get("remarks", ()))}
