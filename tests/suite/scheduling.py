"""A pytest plugin that tells pytest-xdist which process runs which tests.

Tests on real Ray run first and one after the other, since each uses all cores. The others are handed out by file, so
that its fixtures are built and its programs are traced once.
"""

import json
import os
from functools import cached_property
from pathlib import Path
from typing import Any

import pytest
from xdist.scheduler import LoadFileScheduling

from tests.suite import SCRATCH_VARIABLE
from tests.suite.ray_cluster import is_on_ray, shares_actors


def locate_ray_cases() -> Path:
    """Return the file that lists the cases on real Ray for the main process, which collects no tests itself."""
    return Path(os.environ[SCRATCH_VARIABLE]) / "ray_cases.json"


@pytest.hookimpl(tryfirst=True)
def pytest_collection_modifyitems(items: list[pytest.Item]) -> None:
    items.sort(key=lambda item: (not is_on_ray(item), not shares_actors(item)))
    unfinished = locate_ray_cases().with_suffix(f".{os.getpid()}")
    unfinished.write_text(json.dumps([item.nodeid for item in items if is_on_ray(item)]))
    unfinished.replace(locate_ray_cases())


class Schedule(LoadFileScheduling):
    @cached_property
    def ray_cases(self) -> set[str]:
        return set(json.loads(locate_ray_cases().read_text()))

    def _split_scope(self, nodeid: str) -> str:
        return "ray" if nodeid in self.ray_cases else super()._split_scope(nodeid)


@pytest.hookimpl(optionalhook=True)
def pytest_xdist_make_scheduler(config: pytest.Config, log: Any) -> Schedule:
    config.option.loadscopereorder = False  # keeps the order of collection
    return Schedule(config, log)
