"""What `distopt benchmark` is asked. Overrides may describe a method, but never change what it is measured on."""

import difflib
import math
from collections.abc import Collection, Sequence
from pathlib import Path
from typing import NamedTuple

from distopt.advice.benchmark.definition import DATA_LOCATION, METHOD, Benchmark, read_benchmark
from distopt.config import request
from distopt.config.overrides import unknown
from distopt.errors import ConfigError
from distopt.runner import resources
from distopt.runner.resources import Resources
from distopt.schema.overrides import Overrides
from distopt.schema.spelling import spell_remedy, unquoted
from distopt.search.study.file import split_name
from distopt.settings import count, problem

KEYS = ("workload", "cluster", "target", "searches", "output")  # of the command itself, beside those of `Resources`
OUTPUT = "benchmark"


class Request(NamedTuple):
    """A checked command line."""

    benchmark: Benchmark
    is_packaged: bool
    workloads: Sequence[str]
    clusters: Sequence[str]
    searches: int
    targets: Sequence[float]  # easier ones, in place of the workload's
    methods: Sequence[Overrides]  # the user's
    data: Overrides  # where it is
    output: Path
    resources: Resources
    folder: str | None  # with the user's own configuration files


def read_request(arguments: Sequence[str], folder: str | None = None) -> Request:
    """Return the request of a command line, which may begin with a benchmark's file; raises ConfigError."""
    name, arguments = split_name(arguments)
    benchmark = read_benchmark(name)
    where, arguments = resources.read_resources(arguments)
    overrides = request.parse_request(arguments)
    workloads = _choose_names("workload", overrides, benchmark.workloads) or [*benchmark.workloads]
    clusters = _choose_names("cluster", overrides, benchmark.clusters) or benchmark.default_clusters
    searches = _read_searches(overrides, benchmark, is_packaged=name is None)
    others = overrides.filter(lambda key: key not in KEYS).without(*DATA_LOCATION)
    _refuse_changes(benchmark, workloads, others.without(*METHOD))
    return Request(
        benchmark,
        name is None,
        workloads,
        clusters,
        searches,
        _read_targets(overrides, workloads),
        _list_methods(others.select(*METHOD), folder),
        overrides.select(*DATA_LOCATION),
        Path(Overrides.parse(arguments).get("output", OUTPUT)).expanduser(),
        where,
        folder,
    )


def _choose_names(key: str, overrides: Overrides, offered: Collection[str]) -> list[str]:
    given = overrides[key].split(",") if key in overrides else []
    names = [*dict.fromkeys(map(unquoted, given))]
    if problems := [unknown(f"{key}={name}", name, [*offered], key) for name in names if name not in offered]:
        raise ConfigError(problems)
    return names


def _read_searches(overrides: Overrides, benchmark: Benchmark, *, is_packaged: bool) -> int:
    searches: int = request.read_value("searches", overrides.get("searches", str(benchmark.searches)))
    if text := problem("searches", searches, count(1, benchmark.searches)):
        raise ConfigError(f"{text}: the baselines have no more")
    return searches


def _refuse_changes(benchmark: Benchmark, workloads: Sequence[str], overrides: Overrides) -> None:
    """Raise ConfigError for overrides that describe no method, unless they repeat what the workloads have."""
    changes = overrides.subtract(overrides.intersect(*(benchmark.workloads[name] for name in workloads)))
    for key, value in changes.items():
        if close := difflib.get_close_matches(key, [*KEYS, *METHOD, *resources.CHECKS], n=1, cutoff=0.8):
            raise ConfigError(f"{key}={value}: no such key; did you mean {close[0]}?")
        raise ConfigError(
            f"{key}={value}: would change the benchmark, so that its baselines no longer compare; leave it out, or "
            f"define a benchmark of your own in a copy of {benchmark.path}"
        )


def _read_targets(overrides: Overrides, workloads: Sequence[str]) -> list[float]:
    if "target" not in overrides:
        return []
    text = overrides["target"]
    try:
        targets = [float(value) for value in text.split(",")]
    except ValueError:
        targets = [math.nan]
    if not all(map(math.isfinite, targets)):
        raise ConfigError(f"target={text}: give values of the workload's metric, such as target=0.9")
    if len(workloads) > 1:
        example = spell_remedy("workload", workloads[0])
        raise ConfigError(f"target={text}: each workload has its own metric; add one such as {example}")
    return [*dict.fromkeys(targets)]


def _list_methods(overrides: Overrides, folder: str | None) -> list[Overrides]:
    """Return a method for each combination of chosen files, with the settings that it has."""
    if not overrides:
        return []
    if "optimizer" not in overrides:
        raise ConfigError(f"{overrides}: describes a method, but none is named; add one such as optimizer=diloco")
    overrides = request.normalize_request(overrides, folder)
    choices = request.divide_request(overrides).choices
    settings, methods = overrides.subtract(choices), request.expand_choices(choices, folder)
    request.check_request(methods[0].merge(request.find_unused(settings, methods, folder)), folder)
    methods = [method.merge(request.select_applicable(settings, method, folder)) for method in methods]
    return [method.subtract(request.NO_SWEEP) for method in methods]
