"""A pytest plugin for the markers `ray`, `threads` and `shared_actors`."""

import os
from collections.abc import Iterator
from contextlib import ExitStack, nullcontext
from functools import cache
from pathlib import Path

import pytest

from distopt.launchers import reuse
from scripts.tools.processes import ACCESS, JOINED, Cluster
from tests.launchers.ray import replays, threads
from tests.suite import SCRATCH_VARIABLE

_running = ExitStack()  # the cluster that real runs join, once there is one
_shared_actors = ExitStack()  # open from one test that shares actors to the next


def is_on_ray(item: pytest.Item) -> bool:
    """Return whether a test starts real Ray processes."""
    return bool(item.get_closest_marker("ray")) and not item.get_closest_marker("threads")


def shares_actors(item: pytest.Item | None) -> bool:
    """Return whether a test's real runs take the processes of the run before, as those of a sweep do."""
    return item is not None and is_on_ray(item) and bool(item.get_closest_marker("shared_actors"))


@pytest.hookimpl(wrapper=True)
def pytest_runtest_protocol(item: pytest.Item, nextitem: pytest.Item | None) -> Iterator[None]:
    """Give a test and its fixtures threads or shared actors. Idle actors then end, since they reserve cores."""
    if shares_actors(item):
        _shared_actors.enter_context(reuse.across_runs())
    try:
        with threads.in_place_of_ray() if item.get_closest_marker("threads") else nullcontext():
            return (yield)
    finally:
        if not shares_actors(nextitem):
            _shared_actors.close()


@pytest.hookimpl(tryfirst=True)
def pytest_runtest_setup(item: pytest.Item) -> None:
    """Let real runs join one cluster: starting one takes longer than a run. Commands of `Launched` start their own."""
    for name in JOINED:
        os.environ.pop(name, None)
    if is_on_ray(item):
        os.environ.update(_start_cluster())


@cache
def _start_cluster() -> dict[str, str]:
    """Start the cluster; return the variables with which a run joins it."""
    from ray._private import ray_constants

    ray_constants.ENABLE_RAY_CLUSTER = False  # as `ACCESS` says; Ray reads that variable only when it is imported
    # The log monitor would keep polling the logs of hundreds of ended actors.
    cluster = Cluster(Path(os.environ[SCRATCH_VARIABLE]), "--include-log-monitor=false")
    return {"RAY_ADDRESS": _running.enter_context(cluster), **ACCESS}


def pytest_sessionfinish() -> None:
    """Stop the cluster and the replay processes."""
    _shared_actors.close()
    replays.stop_processes()
    _running.close()
