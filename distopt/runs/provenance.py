"""Where a run's numbers come from: versions, code and machine. Never environment variables or tokens."""

import hashlib
import inspect
import math
import os
import platform
import re
import resource
import subprocess
import sys
from collections.abc import Iterable, Mapping, Sequence
from functools import cache
from importlib.metadata import PackageNotFoundError, packages_distributions, requires, version
from itertools import islice
from pathlib import Path
from types import ModuleType
from typing import Any

import psutil

from distopt import plugins
from distopt.system.files.cgroups import cpu_quota
from distopt.system.files.reads import installed

NUMERICAL = ("distopt", "jax", "jaxlib", "flax", "optax", "numpy")  # a new version may change the last bits
#: parts of the package that start runs, watch them or read their results, and compute nothing that is recorded
READERS = {"analysis", "commands", "conf", "config", "metrics", "report", "runner", "search", "testing", "trained"}
READERS |= {"advice", "__main__.py", "choices.py", "cli.py", "provenance.py", "results.py"}
MOST = 1000  # sources of another package that are read


def provenance(distributions: Iterable[str] = (*NUMERICAL, "ray")) -> dict[str, Any]:
    """Return `versions`, `git` (commit of the working folder or None) and `host` for `run.json`."""
    return {
        "versions": {"python": platform.python_version()}
        | {name: v for name in distributions if (v := _version(name))},
        "git": _git_commit(),
        "host": {
            "name": platform.node(),
            "cpu": _cpu(),
            "cores": cores(),
            "memory_bytes": psutil.virtual_memory().total,
            "platform": platform.platform(),
        },
    }


def list_distributions(config: Mapping[str, Any], modules: Iterable[str] = ()) -> list[str]:
    """Return distopt, what it requires, and the distributions of some modules and of those that a run's code uses."""
    imported = {name.partition(":")[0].partition(".")[0] for name in plugins.named(config).values()}
    for group in ("optimizer", "model"):  # which may be entry points
        imported.add(str(getattr(plugins.find(f"{group}s", config[group]["name"]), "__module__", "")).partition(".")[0])
    for bundle in plugins.bundles(config).values():
        imported |= bundle.libraries
    libraries = {name for name in imported - sys.stdlib_module_names if _is_installed(sys.modules.get(name))}
    owners = [owner for module in sorted(libraries.union(modules)) for owner in _find_distributions(module)]
    return ["distopt", *_list_required(), *owners]


def _is_installed(module: ModuleType | None) -> bool:
    places = [getattr(module, "__file__", None), *getattr(module, "__path__", ())]
    return any(installed(Path(place)) for place in places if place)


@cache
def _list_required() -> list[str]:
    required = requires("distopt") if _version("distopt") else None
    return [re.split(r"[^\w.-]", line)[0] for line in required or () if "extra ==" not in line]


@cache
def _find_distributions(module: str) -> Sequence[str]:
    return [module] if _version(module) else packages_distributions().get(module, [])  # which takes a second


def code_of(config: Mapping[str, Any]) -> str:
    """Return the `code` of a checked configuration."""
    more = {key: name for key, name in plugins.named(config).items() if key not in ("optimizer.name", "model.name")}
    more |= {
        f"dataset.{key}": name for key in ("factory", "validation_factory") if (name := config["dataset"].get(key))
    }
    for key, name in more.items():  # so that a mistake is told with its key
        plugins.find("datasets", name, key)
    return code(config["optimizer"]["name"], config["model"]["name"], *more.values())


def code(optimizer: str, model: str, *more: str) -> str:
    """Return a hash of the code that computes a run: a run made by other code has to be repeated.

    It covers the package's sources without `READERS`, those of other packages that optimizer, model and `more`
    names come from, and the versions of the `NUMERICAL` packages. It does not cover Ray, Python, drivers and the
    machine.

    Raises:
        ConfigError: no such optimizer, or a `module:factory` that cannot be imported.
    """
    from distopt.optimizers import factory

    found = [factory(optimizer), plugins.find("models", model), *(plugins.find("datasets", n, "code") for n in more)]
    parts: list[Any] = []
    for name, made in zip((optimizer, model, *more), found, strict=True):
        if (own := plugins.bundle_of(name)) is None:
            parts += [made, sys.modules.get(name.partition(":")[0]) if ":" in name else None]
        else:  # its sources count, not its objects, which need not be hashable
            parts += [
                own.digest,
                own.entry,
                frozenset(map(own.locate, own.files)),
                sys.modules.get(own.module or ""),
            ]
    return _code(*filter(None, parts))


@cache
def _code(*parts: Any) -> str:
    """Return the `code` of factories, modules, and hashes of bundles with the sets of files that these cover."""
    covered = {file for each in parts if isinstance(each, frozenset) for file in each}
    own = (inspect.getmodule(each) for each in parts if not isinstance(each, str | frozenset))
    files = dict.fromkeys(file for module in own if module for file in sources(module) if file not in covered)
    return hash_code(Path(__file__).parents[1], [*files], "".join(each for each in parts if isinstance(each, str)))


def sources(module: ModuleType) -> list[Path]:
    """Return a module's file and, outside of distopt, all others of its package, which it may import.

    Of a package with more than `MOST` sources they are those of its largest part around the module that has not.
    """
    if not (name := getattr(module, "__file__", None)):
        return []
    file = Path(name)
    around = 0 if module.__name__.startswith("distopt.") else module.__name__.count(".") + (file.stem == "__init__")
    for folder in reversed(file.parents[:around]):
        found = [*islice(folder.rglob("*.py"), MOST + 1)]
        if len(found) <= MOST:
            return sorted({file, *filter(Path.is_file, found)})
    return [file]


def hash_code(package: Path, more: Sequence[Path] = (), cells: str = "") -> str:
    """Return the hash of `code` for a package's folder, more source files, and sources without a file."""
    sources = sorted(path for path in package.rglob("*.py") if not READERS & set(path.relative_to(package).parts))
    digest = hashlib.sha256(" ".join(f"{name}=={_version(name)}" for name in NUMERICAL).encode())
    for path in [*sources, *more]:
        digest.update(path.read_bytes())
    digest.update(cells.encode())
    return digest.hexdigest()[:16]


def peak_memory() -> int:
    """Return the most memory this process has had, in bytes."""
    return resource.getrusage(resource.RUSAGE_SELF).ru_maxrss * (1 if sys.platform == "darwin" else 1024)


def cores() -> int:
    """Return the number of cores this process may run on, within a container's CPU quota, rounded up."""
    return math.ceil(min(os.process_cpu_count() or 1, _quota()))


_quota = cache(cpu_quota)


@cache
def _version(package: str) -> str | None:
    try:
        return version(package)
    except PackageNotFoundError:
        return None


@cache
def _git_commit() -> str | None:
    """Return the commit of the package's own checkout, None for an installed wheel."""
    command = ["git", "-C", str(Path(__file__).parent), "rev-parse", "HEAD"]
    try:
        return subprocess.run(command, capture_output=True, text=True, timeout=5, check=True).stdout.strip()
    except OSError, subprocess.SubprocessError:
        return None


@cache
def _cpu() -> str:
    info = Path("/proc/cpuinfo")
    if info.is_file():
        for line in info.read_text().splitlines():
            if line.startswith("model name"):
                return line.partition(":")[2].strip()
    return platform.processor() or platform.machine()
