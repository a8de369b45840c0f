"""The environment of all tests. The plugins in `tests/suite` select and schedule them."""

import gc
import os
import shutil
import sys
import tempfile
from collections.abc import Iterator
from pathlib import Path
from typing import Any

import pytest
from hypothesis import HealthCheck, settings

from distopt.report.figures.literal import Figure
from distopt.schema import epochs
from distopt.system.extras import optional
from distopt.system.files import programs
from distopt.system.terminal import warn_once
from tests.report.figures.labels import require_three_labels
from tests.suite import IS_MAIN_PROCESS, ROOT, SCRATCH_VARIABLE

pytest_plugins = ["tests.suite.ray_cluster", "tests.suite.shards", "tests.suite.scheduling"]
if os.environ.get("DISTOPT_STRICT_TESTS"):
    pytest_plugins.append("tests.suite.strictness")

# By itself, pytest shows the values of a failed assertion only in test files, and not in their helpers.
for path in (ROOT / "tests").rglob("*.py"):
    if not path.name.startswith(("test_", "conftest")) and b"assert " in path.read_bytes():
        pytest.register_assert_rewrite(".".join(path.relative_to(ROOT).with_suffix("").parts))

if IS_MAIN_PROCESS:
    os.environ[SCRATCH_VARIABLE] = tempfile.mkdtemp(prefix="distopt-tests-")
    os.environ["XDG_STATE_HOME"] = str(Path(os.environ[SCRATCH_VARIABLE]) / "state")
programs.keep()
# Tests compile thousands of programs and run each for a moment: what only makes programs faster is left out.
# Level 0 compiles fastest, but trains three times as slowly as level 1, so only `make test` asks for it.
LEVEL = os.environ.get("DISTOPT_TESTS_XLA_LEVEL", "1")
XLA_FLAGS = ["--xla_cpu_parallel_codegen_split_count=1", f"--xla_backend_optimization_level={LEVEL}"]
os.environ.setdefault("XLA_FLAGS", " ".join(XLA_FLAGS))
os.environ.update(WANDB_ERROR_REPORTING="false", WANDB_MODE="offline", MLFLOW_DISABLE_TELEMETRY="true")
# Idle threads of OpenMP and OpenBLAS would spin on the core that another test needs.
os.environ.update(OMP_WAIT_POLICY="PASSIVE", OPENBLAS_NUM_THREADS="1")
os.environ.pop("HF_HUB_ETAG_TIMEOUT", None)  # the hubs of tests are local, and httpcore2 overflows beyond 24 days
os.environ["RAY_ENABLE_AUTO_CONNECT"] = "0"  # or a stray call starts Ray without distopt's guards
os.environ["RAY_worker_niceness"] = "0"  # noqa: SIM112 - or real workers wait for the tests that run beside them

# Property tests try a few examples, always the same; with `make fuzz` many more, and new ones every time.
UNCHECKED = [HealthCheck.too_slow, HealthCheck.function_scoped_fixture, HealthCheck.data_too_large]
UNTIMED = settings(database=None, deadline=None, suppress_health_check=UNCHECKED)
settings.register_profile("few", UNTIMED, max_examples=25, derandomize=True)
settings.register_profile("many", UNTIMED, max_examples=2000, derandomize=False)
settings.load_profile(os.environ.get("DISTOPT_FUZZ", "few"))


@pytest.hookimpl(wrapper=True)
def pytest_runtest_protocol(item: pytest.Item) -> Iterator[None]:
    """Apply the markers `figures` and `vectorized` to a test and its fixtures, and shorten the digits' default run."""
    with pytest.MonkeyPatch.context() as patch:
        if "shipped_epochs" not in getattr(item, "fixturenames", ()):
            patch.setitem(epochs.BY_DATASET, "digits", epochs.USUAL)
        if "failing_figures" not in getattr(item, "fixturenames", ()):
            patch.setattr(optional.__wrapped__, "__defaults__", (_warn_unless_of_figure,))
        patch.setattr(Figure, "draw", _draw_and_check)
        if not item.get_closest_marker("figures"):
            patch.setattr(Figure, "savefig", _save_placeholder)
        if item.get_closest_marker("vectorized"):
            patch.setattr("distopt.launchers.inprocess.engine_plan._is_short", lambda experiment, runs: False)
        return (yield)


@pytest.fixture
def shipped_epochs() -> None:
    """Keep the digits' default epochs, as other processes do. Most tests need only a fifth of them."""


@pytest.fixture
def failing_figures() -> None:
    """Let a figure that cannot be drawn be a warning, as it is for users. In any other test it is a failure."""


def _warn_unless_of_figure(message: str) -> None:
    if message.startswith("no figure") and not isinstance(sys.exception(), OSError):
        pytest.fail(message)
    warn_once(message)


def _draw_and_check(figure: Figure, renderer: Any, draw: Any = Figure.draw) -> None:
    draw(figure, renderer)
    require_three_labels(figure)


def _save_placeholder(figure: Any, target: Any, **options: Any) -> None:
    """Stand in for `savefig` in tests that look at no picture: its layout and rendering take most of the time."""
    require_three_labels(figure)
    if hasattr(target, "write"):
        target.write(b"not rendered")
    else:
        Path(target).write_bytes(b"not rendered")


def pytest_sessionstart() -> None:
    """Collect garbage rarely: importing JAX and the tests makes millions of objects that stay."""
    gc.set_threshold(50_000)


def pytest_collection_finish() -> None:
    """Exempt these objects from garbage collection."""
    gc.freeze()


@pytest.fixture(scope="module", autouse=True)
def clean_process() -> Iterator[None]:
    """Collect a file's garbage after its last test, so that what it leaks always fails in that file.

    Commands and actors in threads must not set this process up anew. Each would freeze its garbage, and scan the
    compilation cache. Nor do they start processes unasked, since other tests have the other cores.
    """
    with pytest.MonkeyPatch.context() as patch:
        patch.setattr("distopt.system.garbage.look_rarely", lambda: None)
        patch.setattr("distopt.system.files.programs.keep", lambda: None)
        patch.setattr("distopt.runner.core_plan.cores", lambda: 1)
        yield
    gc.collect()
    gc.freeze()


def pytest_runtest_logreport(report: pytest.TestReport) -> None:
    """Name a failure at once: a run that times out prints no summary."""
    if IS_MAIN_PROCESS and report.failed:
        print(f"\nFAILED {report.nodeid}", flush=True)


def pytest_unconfigure() -> None:
    """Remove what the processes have shared."""
    if IS_MAIN_PROCESS:
        shutil.rmtree(os.environ[SCRATCH_VARIABLE], ignore_errors=True)
