"""The report of an archive: without links to run folders, and without what identifies its author."""

import shlex
from collections.abc import Callable
from dataclasses import replace
from pathlib import Path
from typing import Any

from distopt.report.archive.recipe import LOCAL, Recipe, remove_local_settings
from distopt.report.comparison.compare import Comparison
from distopt.report.figures.options import Options, using
from distopt.report.page.content import content
from distopt.report.page.details import details
from distopt.runs.environment import map_texts
from distopt.runs.results import Run

#: what is shown of `run.json`; its other entries may name machines, and so may any that a later release adds
PROVENANCE = (
    *("status", "started", "clock", "launcher", "mode", "fingerprint", "code", "contents", "versions"),
    *("workers", "clients", "parameters", "train_samples", "classes", "evaluated", "warnings"),
    *("startup_s", "compile_s", "train_s", "evaluate_s", "total_s"),
)
HARDWARE = ("cpu", "cores", "memory_bytes")


def build_page_content(comparison: Comparison, recipe: Recipe) -> dict[str, Any]:
    """Return the variables of the report's template."""
    comparison = comparison.put_latest_first()  # the order of the page's runs
    with using(Options(caption=False)):  # a picture cannot be searched for paths; the page has the caption as text
        values = content(comparison, [], Path())
    drawn = [text for group in comparison.groups if not group.tuning for text in (group.name, *group.labels)]
    if any(recipe.places.anonymize(text) != text for text in drawn):
        values["pictures"] = []
    runs = [run for group in comparison.groups for run in group.runs]
    common, own = details([_anonymize_run(run, recipe.places.anonymize) for run in runs])
    described: list[dict[str, Any]] = [
        each | {"name": run.folder.name, "folder": None, "files": [], "commands": []}
        for each, run in zip(own, runs, strict=True)
    ]
    for answer in values["answers"]:
        answer["settings"] = [[title, _remove_local_overrides(command)] for title, command in answer["settings"]]
    values |= {"advice": [], "common": common, "data": values["data"] | {"common": common, "runs": described}}
    anonymous: dict[str, Any] = map_texts(values, recipe.places.anonymize)
    return anonymous | {"commands": [*dict.fromkeys(step.origin for step in recipe.steps if step.origin)]}


def _remove_local_overrides(command: str) -> str:
    if not command.startswith("distopt "):  # a note that its runs were removed
        return command
    return shlex.join(word for word in shlex.split(command) if not LOCAL.match(word))


def _anonymize_run(run: Run, anonymize: Callable[[str], str]) -> Run:
    """Return a run whose configuration and provenance name no machine and no absolute path."""
    host = run.info.get("host") or {}
    info = {key: run.info[key] for key in PROVENANCE if key in run.info}
    info["host"] = {key: host[key] for key in HARDWARE if key in host}
    config = remove_local_settings(run.config)
    return replace(run, config=map_texts(config, anonymize), info=map_texts(info, anonymize))
