"""What all tests share."""

import json
import os
import shutil
import tempfile
from collections.abc import Iterator
from contextlib import ExitStack, nullcontext
from functools import cache, cached_property
from importlib.metadata import version
from pathlib import Path
from typing import Any

import hydra
import pytest
from xdist.scheduler import LoadGroupScheduling

from distopt.launchers import reuse
from scripts.tools.processes import ACCESS, JOINED, Cluster
from tests import strictness
from tests.compositions import CachedCompose
from tests.garbage import FrozenGarbage
from tests.launchers.ray import replays, threads
from tests.processor_time import ProcessorTime

# Many tests compile the same small programs, some in processes of their own: all checkouts share them.
CACHES = Path(os.environ.get("XDG_CACHE_HOME") or Path.home() / ".cache")
SHARED = "DISTOPT_TESTS"
FIRST = "PYTEST_XDIST_WORKER" not in os.environ  # of several processes that run tests, the one that starts the others
if FIRST:
    os.environ[SHARED] = tempfile.mkdtemp(prefix="distopt-tests-")
    os.environ["JAX_COMPILATION_CACHE_DIR"] = str(CACHES / "distopt-tests")
    os.environ["XDG_STATE_HOME"] = str(Path(os.environ[SHARED]) / "state")
os.environ["JAX_PERSISTENT_CACHE_MIN_COMPILE_TIME_SECS"] = "0"
os.environ["JAX_PERSISTENT_CACHE_MIN_ENTRY_SIZE_BYTES"] = "-1"
# Tests compile thousands of programs and run each for a moment: what only makes programs faster is left out.
# Level 0 compiles fastest, but trains three times as slowly as level 1, so only `make test` asks for it.
LEVEL = os.environ.get("DISTOPT_TESTS_XLA_LEVEL", "1")
XLA_FLAGS = ["--xla_cpu_parallel_codegen_split_count=1", f"--xla_backend_optimization_level={LEVEL}"]
if version("jaxlib").startswith("0.10."):  # XLA aborts at a flag that it does not know
    XLA_FLAGS.append("--xla_cpu_use_fusion_emitters=false")
os.environ.setdefault("XLA_FLAGS", " ".join(XLA_FLAGS))
os.environ.update(WANDB_ERROR_REPORTING="false", WANDB_MODE="offline", MLFLOW_DISABLE_TELEMETRY="true")
# Idle threads of OpenMP and OpenBLAS would spin on the core that another test needs.
os.environ.update(OMP_WAIT_POLICY="PASSIVE", OPENBLAS_NUM_THREADS="1")
os.environ["RAY_worker_niceness"] = "0"  # noqa: SIM112 - or real workers wait for the tests that run beside them

COLLECTED = pytest.StashKey[list[pytest.Item]]()  # all tests, before markers deselect some

_running = ExitStack()  # the cluster that real runs join, once there is one
_shared_actors = ExitStack()  # open from one test that shares actors to the next


def pytest_configure(config: pytest.Config) -> None:
    """Cache compositions, collect garbage, report where the processor time goes, and be strict in CI."""
    hydra.compose = CachedCompose(CACHES / "distopt-tests")
    config.pluginmanager.register(FrozenGarbage())
    if os.environ.get("DISTOPT_STRICT_TESTS"):
        config.pluginmanager.register(strictness)
    config.pluginmanager.register(ProcessorTime(Path(os.environ[SHARED])))


def on_ray(item: pytest.Item) -> bool:
    """Return whether a test starts real Ray processes."""
    return bool(item.get_closest_marker("ray")) and not item.get_closest_marker("threads")


def shares_actors(item: pytest.Item | None) -> bool:
    """Return whether a test's real runs take the processes of the run before, as those of a sweep do."""
    return item is not None and on_ray(item) and bool(item.get_closest_marker("shared_actors"))


@pytest.hookimpl(wrapper=True)
def pytest_runtest_protocol(item: pytest.Item, nextitem: pytest.Item | None) -> Iterator[None]:
    """Keep idle actors only for a test that shares them, since they reserve the cluster's cores."""
    if shares_actors(item):
        _shared_actors.enter_context(reuse.across_runs())
    try:
        with pytest.MonkeyPatch.context() as patch:
            if not item.get_closest_marker("figures"):
                patch.setattr("distopt.report.figures.literal.Figure.savefig", _save_placeholder)
            if item.get_closest_marker("vectorized"):
                patch.setattr("distopt.launchers.sim.are_short", lambda experiments: False)
            return (yield)
    finally:
        if not shares_actors(nextitem):
            _shared_actors.close()


def _save_placeholder(figure: Any, target: Any, **options: Any) -> None:
    """Stand in for `savefig` in tests that look at no picture: its layout and rendering take most of the time."""
    if hasattr(target, "write"):
        target.write(b"not rendered")
    else:
        Path(target).write_bytes(b"not rendered")


@pytest.hookimpl(wrapper=True)
def pytest_runtest_call(item: pytest.Item) -> Iterator[None]:
    """Give tests with the marker `threads` their stand-in for Ray."""
    with threads.in_place_of_ray() if item.get_closest_marker("threads") else nullcontext():
        return (yield)


def pytest_runtest_logreport(report: pytest.TestReport) -> None:
    """Name a failure at once: a run that times out prints no summary."""
    if FIRST and report.failed:
        print(f"\nFAILED {report.nodeid}", flush=True)


@pytest.hookimpl(tryfirst=True)
def pytest_collection_modifyitems(config: pytest.Config, items: list[pytest.Item]) -> None:
    """Run tests with real processes one after the other, as each uses all cores; and first, as they take longest."""
    config.stash[COLLECTED] = list(items)
    for item in items:
        if on_ray(item):
            item.add_marker(pytest.mark.xdist_group("ray"))
    items.sort(key=lambda item: (not on_ray(item), not shares_actors(item)))
    if not FIRST:
        marks = {item.nodeid: item.get_closest_marker("xdist_group") for item in items}
        groups = {name: mark.args[0] for name, mark in marks.items() if mark}
        mine = _groups().with_suffix(f".{os.getpid()}")
        mine.write_text(json.dumps(groups))
        mine.replace(_groups())


@pytest.hookimpl(tryfirst=True)
def pytest_runtest_setup(item: pytest.Item) -> None:
    """Let real runs join one cluster: starting one takes longer than a run. Commands of `Launched` start their own."""
    for name in JOINED:
        os.environ.pop(name, None)
    if on_ray(item):
        os.environ.update(_cluster())


@cache
def _cluster() -> dict[str, str]:
    """Start the cluster; return the variables with which a run joins it."""
    from ray._private import ray_constants

    ray_constants.ENABLE_RAY_CLUSTER = False  # as `ACCESS` says; Ray reads that variable only when it is imported
    # The log monitor would keep polling the logs of hundreds of ended actors.
    cluster = Cluster(Path(os.environ[SHARED]), "--include-log-monitor=false")
    return {"RAY_ADDRESS": _running.enter_context(cluster), **ACCESS}


def pytest_sessionfinish() -> None:
    """Stop the cluster and the replay processes."""
    _shared_actors.close()
    replays.stop_processes()
    _running.close()


def _groups() -> Path:
    return Path(os.environ[SHARED]) / "groups.json"


class Schedule(LoadGroupScheduling):
    """Tests of one group run in one process; with pytest 9.2 pytest-xdist 3.8 does not see the groups by itself."""

    @cached_property
    def groups(self) -> dict[str, str]:
        """What the processes that run tests have written: the groups of tests that have one."""
        return json.loads(_groups().read_text())

    def _split_scope(self, nodeid: str) -> str:
        return self.groups.get(nodeid) or super()._split_scope(nodeid)


@pytest.hookimpl(optionalhook=True)
def pytest_xdist_make_scheduler(config: pytest.Config, log: Any) -> Schedule:
    """Start tests in the order in which they were collected."""
    config.option.loadscopereorder = False
    return Schedule(config, log)


def pytest_unconfigure(config: pytest.Config) -> None:
    """Remove what the processes have shared."""
    del config
    if FIRST:
        shutil.rmtree(os.environ[SHARED], ignore_errors=True)
