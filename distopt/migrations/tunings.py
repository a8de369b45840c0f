"""The records and journals of tunings, and the files of studies, as earlier releases wrote them."""

from collections.abc import Mapping, Sequence
from typing import Any

from distopt.migrations.findings import add_settings, upgrade_findings
from distopt.migrations.former_values import find_former_value
from distopt.migrations.labels import parse_label
from distopt.migrations.settings import RETIRED, estimate_request
from distopt.schema import GROUPS, SETTINGS
from distopt.schema.overrides import Overrides

LACKING: Mapping[str, Any] = {
    "contents": None,  # up to 0.4; only the final runs have them
    "trials": {},  # up to 0.4
    "spaces": {},  # up to 0.10
    "titles": {},  # up to 0.11; only the runs have them
    "listed": {},  # up to 0.11, which listed only clusters and workers
    "varied": (),  # likewise
    "reference": "",  # up to 0.12
    "borrowed_bytes": {},  # likewise
}


def upgrade_record(stored: Mapping[str, Any]) -> dict[str, Any]:
    """Return an entry of `tuning.json` in today's format."""
    upgraded = {**LACKING, **stored} if "labels" in stored else {**LACKING, **_upgrade_fields(stored)}
    upgraded["workload"] = {key: value for key, value in stored["workload"].items() if key not in RETIRED}
    upgraded["findings"] = list(map(add_settings, upgraded["findings"]))
    if "setups" not in upgraded:
        upgraded["setups"] = {label["text"]: _estimate_setup(upgraded, label) for label in upgraded["labels"]}
    return upgraded


def _estimate_setup(stored: Mapping[str, Any], label: Mapping[str, Any]) -> list[Any]:
    """Return a contender's setup as far as workload and label tell it; up to 0.11 only the runs have the rest."""
    workload = stored["workload"]
    own = dict(stored.get("request", {}))  # of 0.11: the groups `evaluate` and `stop`, which no workload has
    choices = {group: workload[group] for group in GROUPS if group in workload}
    fixed = Overrides.parse(stored["study"]["fixed"].get(label["text"], "") if "study" in stored else "")
    for key, value in {**choices, **label["settings"], **fixed}.items():
        own[f"{key}.name" if key in GROUPS else key] = value
    if workload.get("dataset.partition") == "key":  # the data gave their number
        own["workers"] = "null"
    request = [key for key in estimate_request({**workload, **own}) if key not in GROUPS]
    return [own, request, label["optimizer"] == "sequential"]


def _upgrade_fields(stored: Mapping[str, Any]) -> dict[str, Any]:
    texts = dict.fromkeys(search[0] for search in stored["searches"])
    return {
        **stored,
        "goal": {"axis": "time", **stored["goal"]},
        "findings": upgrade_findings(stored["findings"]),
        "labels": [parse_label(text) for text in texts],
    }


def omit_later_settings(workload: Mapping[str, str]) -> dict[str, str]:
    """Return a workload without the settings that say what a record from before their time means by lacking them."""
    former = {key: str(find_former_value(key, workload)) for key in workload if key in SETTINGS}
    return {key: value for key, value in workload.items() if value != former.get(key)}


def upgrade_journal_labels(texts: Sequence[str], stored: Sequence[Mapping[str, Any]]) -> list[Mapping[str, Any]]:
    """Return the fields of the labels that name a journal's studies; those up to 0.11 have `stored` none."""
    by_text = {fields["text"]: fields for fields in stored}
    return [by_text.get(text) or parse_label(text) for text in texts]
