"""Where a run's numbers come from: versions, code and machine. Never environment variables or tokens."""

import hashlib
import inspect
import math
import os
import platform
import resource
import subprocess
import sys
from collections.abc import Mapping, Sequence
from functools import cache
from importlib.metadata import PackageNotFoundError, version
from itertools import islice
from pathlib import Path
from types import ModuleType
from typing import Any

import psutil

from distopt import plugins
from distopt.files.cgroups import cpu_quota

PACKAGES = ("distopt", "jax", "jaxlib", "flax", "optax", "equinox", "numpy", "ray")
NUMERICAL = ("distopt", "jax", "jaxlib", "flax", "optax", "numpy")  # a new version may change the last bits
#: parts of the package that start runs, watch them or read their results, and compute nothing that is recorded
READERS = {"commands", "conf", "config", "metrics", "report", "runner", "study", "testing", "trackers", "tuning"}
READERS |= {"trained"}
READERS |= {"__main__.py", "choices.py", "cli.py", "provenance.py", "results.py"}
MOST = 1000  # sources of another package that are read


def provenance() -> dict[str, Any]:
    """Return `versions`, `git` (commit of the working folder or None) and `host` for `run.json`."""
    return {
        "versions": {"python": platform.python_version()} | {name: v for name in PACKAGES if (v := _version(name))},
        "git": _git_commit(),
        "host": {
            "name": platform.node(),
            "cpu": _cpu(),
            "cores": cores(),
            "memory_bytes": psutil.virtual_memory().total,
            "platform": platform.platform(),
        },
    }


def code_of(config: Mapping[str, Any]) -> str:
    """Return the `code` of a checked configuration."""
    data = [config["dataset"].get(key) for key in ("factory", "validation_factory")]
    return code(config["optimizer"]["name"], config["model"]["name"], *filter(None, data))


def code(optimizer: str, model: str, *data: str) -> str:
    """Return a hash of the code that computes a run: a run made by other code has to be repeated.

    It covers the package's sources without `READERS`, those of other packages that optimizer, model and factories of
    data come from, and the versions of the `NUMERICAL` packages. It does not cover Ray, Python, drivers and the
    machine.

    Raises:
        ConfigError: no such optimizer, or a `module:factory` that cannot be imported.
    """
    from distopt.optimizers import factory

    made = [factory(optimizer), plugins.find("models", model)]
    if bundle := plugins.bundle_of(model):  # its sources count, not its objects, which need not be hashable
        made[1] = b"".join(bundle.files.values())
    made += [plugins.find("datasets", name, "dataset.factory") for name in data]
    made += [sys.modules.get(name.partition(":")[0]) for name in (optimizer, model, *data) if ":" in name]
    return _code(*filter(None, made))


@cache
def _code(*made: Any) -> str:
    """Return the `code` of factories and modules; those that were edited and loaded again are others."""
    own = map(inspect.getmodule, made)
    files = dict.fromkeys(file for module in own if module for file in sources(module))
    return hash_code(Path(__file__).parents[1], [*files], "".join(map(_cell, made)))


def _cell(made: Any) -> str:
    """Return the source of a factory that is in no file but a notebook's cell, where Python knows it."""
    if isinstance(made, bytes):
        return made.hex()
    try:
        return "" if getattr(inspect.getmodule(made), "__file__", None) else inspect.getsource(made)
    except (OSError, TypeError):
        return ""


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
    allowed = len(os.sched_getaffinity(0)) if hasattr(os, "sched_getaffinity") else os.cpu_count() or 1
    return math.ceil(min(allowed, _quota()))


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
    except (OSError, subprocess.SubprocessError):
        return None


@cache
def _cpu() -> str:
    info = Path("/proc/cpuinfo")
    if info.is_file():
        for line in info.read_text().splitlines():
            if line.startswith("model name"):
                return line.partition(":")[2].strip()
    return platform.processor() or platform.machine()
