"""What a benchmark's file defines, read and checked."""

from collections.abc import Mapping
from importlib import resources
from pathlib import Path
from typing import Any, NamedTuple

from distopt.config.overrides import unknown
from distopt.config.request import parse_request
from distopt.errors import ConfigError
from distopt.schema.overrides import Overrides
from distopt.schema.run import NAME
from distopt.schema.spelling import spell_remedy
from distopt.search.study.file import find_optimizer_file, read_yaml
from distopt.search.tuning import settings as tuning
from distopt.settings import FLAG, NAMED, TEXT, Check, list_of, number, or_null, problem, whole

PACKAGED = "small"
#: the groups and sections of settings that describe a method; all others belong to the workload
METHOD = ("optimizer", "local", "topology", "compression", "fold", "fragments", "quorum", "clients")
DATA_LOCATION = ("dataset.root", "dataset.download")
_LINES = Check("lines of overrides by name", lambda value: NAMED.accepts(value) and bool(value))
CHECKS: Mapping[str, Check] = {
    "version": whole(1),
    "workloads": _LINES,
    "settings": or_null(TEXT._replace(words="overrides for all workloads, such as workers=16 steps=20000")),
    "optimizers": list_of(TEXT, "a list of different ones, such as [agn, diloco local=sgd]", different=True),
    "searches": tuning.CHECKS["searches"],
    "windows": list_of(whole(1), "a list of different whole numbers, such as [1, 4, 16]", different=True, least=1),
    "trials": tuning.CHECKS["trials"],
    "ratios": list_of(number(0, above=True), "a list of different numbers > 0", different=True, least=1),
    "clusters": _LINES,
    "other_clusters": or_null(NAMED._replace(words=_LINES.words)),
    "server_momentum": or_null(FLAG),
    "worker_momentum": or_null(FLAG),
    "variants": or_null(NAMED._replace(words=_LINES.words)),
}
OPTIONAL = ("settings", "other_clusters", "server_momentum", "worker_momentum", "variants")
#: what a workload cannot set, and the key of the file that does
ELSEWHERE = {"cluster": "clusters", "optimizer": "optimizers", "trials": "trials", "searches": "searches"}


class Benchmark(NamedTuple):
    """Workloads, conditions, and the budget of every search."""

    path: Path
    version: int
    workloads: Mapping[str, Overrides]  # those of `distopt advise`, without optimizer and cluster
    optimizers: tuple[Overrides, ...]  # the baselines, beside one worker
    searches: int
    windows: tuple[int, ...]
    trials: int  # at each window
    ratios: tuple[float, ...]  # of exchange time to step time
    clusters: Mapping[str, Overrides]
    default_clusters: tuple[str, ...]  # those that are shown without `cluster=`
    server_momentum: bool = False  # whether the inner optimizer's momentum is searched where the server runs it
    worker_momentum: bool = False  # and where the workers do
    variants: Mapping[str, Overrides] = {}  # the settings of some baselines, by what tables call them

    @property
    def name(self) -> str:
        """That of its file."""
        return self.path.stem

    @property
    def title(self) -> str:
        """Its name and version."""
        return f"benchmark {self.name}, version {self.version}"

    def find_variant(self, method: Overrides) -> str | None:
        """Return the title of a baseline's settings, if the file gives one."""
        settings = method.filter(lambda key: key != "optimizer")
        return next((title for title, overrides in self.variants.items() if overrides == settings), None)

    @property
    def folder(self) -> Path:
        """Where the baselines of this version are stored."""
        return self.path.with_suffix("") / f"version-{self.version}"

    def describe_protocol(self, workload: str) -> dict[str, Any]:
        """Return all that decides a stored search on a workload, beside its method and number."""
        return {
            "overrides": sorted(self.workloads[workload].without(*DATA_LOCATION).to_args()),
            "windows": [*self.windows],
            "trials": self.trials,
            "server_momentum": self.server_momentum,
            "worker_momentum": self.worker_momentum,
            "ratios": [*self.ratios],
            "clusters": {name: sorted(overrides.to_args()) for name, overrides in self.clusters.items()},
        }


def read_benchmark(name: str | Path | None = None) -> Benchmark:
    """Return the benchmark of a file, or the packaged one.

    Raises:
        ConfigError: the file cannot be read, or has unknown keys, missing ones, or wrong values.
    """
    path = Path(str(resources.files("distopt.conf").joinpath("benchmark", f"{PACKAGED}.yaml")))
    if name is not None:
        path = Path(name).expanduser()
        if path.suffix.lower() not in (".yaml", ".yml"):
            method = spell_remedy("optimizer", name)
            raise ConfigError(f"{name}: give a benchmark as FILE.yaml, and a method as {method}")
    given, _ = read_yaml(path)
    try:
        return _parse_benchmark(path, given)
    except ConfigError as error:
        raise ConfigError([f"{path.name}: {text}" for text in error.problems]) from None


def _parse_benchmark(path: Path, given: Mapping[str, Any]) -> Benchmark:
    if problems := _list_problems(given):
        raise ConfigError(problems)
    shared = parse_request(given.get("settings") or "")
    workloads = {label: shared.merge(parse_request(line)) for label, line in given["workloads"].items()}
    lines = {**given["clusters"], **(given.get("other_clusters") or {})}
    clusters = {label: parse_request(line) for label, line in lines.items()}
    if problems := _list_misplaced(workloads, clusters):
        raise ConfigError(problems)
    benchmark = Benchmark(
        path,
        given["version"],
        workloads,
        tuple(parse_request(f"optimizer={find_optimizer_file(path, line)}") for line in given["optimizers"]),
        given["searches"],
        tuple(sorted(given["windows"])),
        given["trials"],
        tuple(sorted(map(float, given["ratios"]))),
        clusters,
        tuple(given["clusters"]),
        bool(given.get("server_momentum")),
        bool(given.get("worker_momentum")),
        {title: parse_request(str(line)) for title, line in (given.get("variants") or {}).items()},
    )
    used = {benchmark.find_variant(method) for method in benchmark.optimizers}
    for title in benchmark.variants.keys() - used:
        raise ConfigError(f"variants.{title}: no baseline has just these settings; copy them from `optimizers`")
    return benchmark


def _list_problems(given: Mapping[str, Any]) -> list[str]:
    problems = [unknown(key, key, [*CHECKS], "key") for key in given if key not in CHECKS]
    for key, check in CHECKS.items():
        if key not in given and key not in OPTIONAL:
            problems.append(f"{key} is missing; give {check.words}")
        elif text := problem(key, given.get(key), check):
            problems.append(text)
    if problems:
        return problems
    for key in ("workloads", "clusters", "other_clusters"):
        for name, line in (given.get(key) or {}).items():
            if text := problem(key, name, NAME):
                problems.append(text)
            elif not isinstance(line, str):
                problems.append(f"{key}.{name} must be overrides in one line, such as workers=8 target=0.9")
    for name in given["clusters"].keys() & (given.get("other_clusters") or {}).keys():
        problems.append(f"other_clusters.{name}: clusters has this name too; rename one")
    return problems


def _list_misplaced(workloads: Mapping[str, Overrides], clusters: Mapping[str, Overrides]) -> list[str]:
    problems = []
    for name, overrides in workloads.items():
        if "target" not in overrides or "," in overrides["target"]:
            problems.append(f"workloads.{name} needs one value of the metric to reach, such as target=0.95")
        for group, key in ELSEWHERE.items():
            if misplaced := overrides.select(group):
                problems.append(f"workloads.{name}: {misplaced} is the same for all workloads; move it to `{key}`")
    for name, overrides in clusters.items():
        if misplaced := overrides.without("cluster"):
            problems.append(f"clusters.{name}: {misplaced} is no setting of a cluster; move it to `workloads`")
        if links := overrides.select("cluster.network.up", "cluster.network.down", "cluster.proxy_for"):
            problems.append(f"clusters.{name}: {links}: `ratios` gives the links; leave it out")
    return problems
