"""The file in which a baseline's search is stored."""

import json
from collections.abc import Mapping
from pathlib import Path
from typing import Any
from urllib.parse import quote

from distopt.advice.benchmark.definition import Benchmark
from distopt.advice.benchmark_analysis.searches import Attempt, Problem, Result, Searched
from distopt.advice.curves import LearningCurve
from distopt.analysis.labels import Label, find_label
from distopt.errors import ConfigError, ResultsError
from distopt.migrations.benchmarks import upgrade_baseline
from distopt.schema.overrides import Overrides
from distopt.system.files import formats
from distopt.system.files.atomic import write_atomically
from distopt.system.files.untrusted import BROKEN, read_mapping, reason


def locate_search(benchmark: Benchmark, workload: str, method: Overrides, search: int) -> Path:
    """Return the file of a baseline's search. An optimizer's file counts by its name, so that a project can move."""
    arguments = [Path(method["optimizer"]).name, *sorted(method.filter(lambda key: key != "optimizer").to_args())]
    return benchmark.folder / workload / f"{quote(','.join(arguments), safe='=,')}-{search + 1}.json"


def write_search(benchmark: Benchmark, searched: Searched) -> None:
    """Store a baseline's search."""
    protocol = benchmark.describe_protocol(searched.workload)
    content: dict[str, Any] = {"format": formats.VERSIONS["baseline"], "protocol": protocol}
    content |= _convert_to_json(searched) | {"label": find_label(searched.optimizer).to_json()}
    del content["method"], content["has_other_inner"], content["given_windows"], content["title"]
    for result in content["results"]:
        del result["command"]
    path = locate_search(benchmark, searched.workload, searched.method, searched.search)
    path.parent.mkdir(parents=True, exist_ok=True)
    write_atomically(path, json.dumps(content, separators=(",", ":"), allow_nan=False).encode() + b"\n")


def _convert_to_json(value: Any) -> Any:
    if hasattr(value, "_asdict"):
        return {key: _convert_to_json(field) for key, field in value._asdict().items()}
    return [*map(_convert_to_json, value)] if isinstance(value, list | tuple) else value


def read_search(benchmark: Benchmark, workload: str, method: Overrides, search: int) -> Searched | None:
    """Return a baseline's search; None if it has not been made.

    Raises:
        ResultsError: the file is damaged, or of a newer distopt.
        ConfigError: the benchmark has changed since, and its version has not.
    """
    if not (path := locate_search(benchmark, workload, method, search)).exists():
        return None
    try:
        content = read_mapping(path)
        formats.require_known("baseline", content.pop("format"), path)
        content = upgrade_baseline(content)
        protocol = content.pop("protocol")
        content["optimizer"] = Label.from_json(content.pop("label"))
        changed = [key for key, value in benchmark.describe_protocol(workload).items() if protocol[key] != value]
        searched = _parse_search(content)
    except BROKEN as error:
        raise ResultsError(f"{path}: cannot be read ({reason(error)}); restore or remove it") from None
    if changed:
        raise ConfigError(
            f"{benchmark.path.name}: version={benchmark.version}: the {changed[0]} of {workload} have changed since "
            f"{path} was stored; restore them, or set version: {benchmark.version + 1} to search the baselines again"
        )
    return searched._replace(method=method)


def _parse_search(content: Mapping[str, Any]) -> Searched:
    results = [
        Result(**result | {"curves": [LearningCurve(**curve) for curve in result["curves"]]})
        for result in content["results"]
    ]
    attempts = [Attempt(**attempt) for attempt in content["attempts"]]
    parsed = {"problem": Problem(**content["problem"]), "attempts": attempts, "results": results}
    return Searched(**{**content, **parsed, "inputs": dict(content["inputs"])})
