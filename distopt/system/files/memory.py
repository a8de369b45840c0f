"""The memory left for this process by the machine, its control groups (containers, jobs) and its own limit."""

import resource
from collections.abc import Iterator
from pathlib import Path
from typing import NamedTuple

import psutil

from distopt.system.files.cgroups import CGROUPS, OWN, folders


class _Files(NamedTuple):
    """File names of a version of control groups for a group's limit and use, in bytes."""

    limit: str
    used: str
    cache: tuple[
        str, str
    ]  # the entries of `memory.stat` for the page cache, which the kernel reclaims when it is short


V2 = _Files("memory.max", "memory.current", ("inactive_file", "active_file"))
V1 = _Files("memory.limit_in_bytes", "memory.usage_in_bytes", ("total_inactive_file", "total_active_file"))


def free(root: Path = CGROUPS, own: Path = OWN) -> int:
    """Return how many bytes this process may still allocate; the arguments are for tests."""
    left = [psutil.virtual_memory().available, *_groups(root, own)]
    most, _ = resource.getrlimit(resource.RLIMIT_AS)
    if most != resource.RLIM_INFINITY:
        left.append(most - psutil.Process().memory_info().vms)
    return max(0, min(left))


def _groups(root: Path, own: Path) -> Iterator[int]:
    """Yield the bytes left by the limit of each control group of this process, innermost first."""
    for folder, old in folders("memory", root, own):
        if (left := _left(folder, V1 if old else V2)) is not None:
            yield left


def _left(folder: Path, files: _Files) -> int | None:
    """Return the bytes that one group's limit leaves; None if there is no limit."""
    try:
        limit, used = (folder / files.limit).read_text().strip(), int((folder / files.used).read_text())
        stat = dict(line.split() for line in (folder / "memory.stat").read_text().splitlines())
        return None if limit == "max" else int(limit) - used + sum(int(stat.get(name, 0)) for name in files.cache)
    except OSError, ValueError:
        return None
