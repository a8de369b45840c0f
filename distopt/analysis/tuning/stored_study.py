"""The result of a study in its folder `searches`, from which it opens without its runs."""

import json
import os
from collections.abc import Iterator, Mapping, Sequence
from dataclasses import replace
from functools import partial
from pathlib import Path
from typing import Any

from distopt.analysis.tuning import record
from distopt.analysis.tuning.record import Membership, Record
from distopt.analysis.tuning.result import TuningResult
from distopt.analysis.tuning.study_files import TABLES
from distopt.errors import ConfigError, ResultsError
from distopt.migrations.studies import upgrade_study
from distopt.migrations.tunings import upgrade_record
from distopt.schema.overrides import Overrides
from distopt.schema.run import NAME
from distopt.system.files import formats
from distopt.system.files.atomic import write_atomically
from distopt.system.files.rescue import retry_write
from distopt.system.files.untrusted import BROKEN, read_mapping, reason

SEARCHES = "searches"
RESULT = Path(SEARCHES, "result", "study.json")


def write_study(study: TuningResult) -> None:
    """Store the records of a study's reported workloads."""
    path = study.folder / RESULT
    workloads = [record.to_json(each) | {"study": each.study._asdict()} for each in study.records if each.study]
    text = json.dumps({"workloads": workloads}, separators=(",", ":"), default=Overrides.to_args)
    retry_write(partial(path.parent.mkdir, parents=True, exist_ok=True))
    formats.stamp_folder("study", study.folder)
    retry_write(partial(write_atomically, path, text.encode()))


def find_studies(paths: Sequence[str | Path]) -> dict[str | Path, list[Path]]:
    """Return the folders of the studies at and below each path that has any."""
    found = {path: list(_walk_studies(path)) for path in paths if isinstance(path, str | os.PathLike)}
    return {path: studies for path, studies in found.items() if studies}


def _walk_studies(path: str | Path) -> Iterator[Path]:
    for name, below, files in os.walk(path):
        folder = Path(name)
        if SEARCHES in below and ((folder / RESULT).is_file() or TABLES["workloads"].find(folder).is_file()):
            yield folder
        is_run = "run.json" in files
        below[:] = [] if is_run else sorted(each for each in below if not each.startswith("."))


def is_of_study(tuned: Record, folder: Path) -> bool:
    """Return whether the study in a folder has tuned a workload, also if it does not report it."""
    return tuned.folder.parent == folder and (folder / SEARCHES / f"{tuned.folder.name}.json").is_file()


def read_study(folder: Path, beside_runs: Sequence[Record] = ()) -> list[Record]:
    """Return the records of a study's reported workloads.

    Args:
        folder: of the study.
        beside_runs: the records in the folders of runs, the oldest first. If the study has stored no result, they
            know more than its searches and tables do.

    Raises:
        ResultsError: a file is damaged, or has a newer format.
    """
    formats.check_folder("study", folder)
    try:
        if (folder / RESULT).exists():
            return _parse_workloads(folder, read_mapping(folder / RESULT)["workloads"])
        stored = upgrade_study(folder / SEARCHES, TABLES["workloads"].find(folder), TABLES["findings"].find(folder))
        latest = {each.folder: each for each in beside_runs}
        return [replace(latest.get(each.folder, each), study=each.study) for each in _parse_workloads(folder, stored)]
    except (*BROKEN, ConfigError) as error:
        remedy = "repeat the study's command to write it again"
        raise ResultsError(f"{folder / SEARCHES}: its result cannot be read ({reason(error)}); {remedy}") from None


def _parse_workloads(folder: Path, stored: Sequence[Mapping[str, Any]]) -> list[Record]:
    records = []
    for workload in stored:
        study = Membership.from_json(workload["study"])
        if not NAME.accepts(study.name):
            raise ValueError(f"the name {study.name} must be {NAME.words}")
        tuned = record.from_json(folder / study.name, upgrade_record(workload))
        records.append(replace(tuned, study=study))
    if not records:
        raise ValueError("it has no workloads")
    return records
