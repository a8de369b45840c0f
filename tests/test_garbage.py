"""How often Python looks for garbage."""

import gc
import subprocess
import sys
from collections.abc import Iterator

import pytest

from distopt.system.garbage import look_as_usual, look_rarely

pytestmark = pytest.mark.slow


@pytest.fixture(autouse=True)
def thresholds() -> Iterator[None]:
    """Leave the process as it was."""
    before = gc.get_threshold()
    gc.unfreeze()
    yield
    gc.set_threshold(*before)


def test_training_is_as_usual_after_a_start_that_looks_rarely() -> None:
    look_rarely()
    rarely, *_ = gc.get_threshold()
    look_as_usual()
    assert 10 * gc.get_threshold()[0] < rarely
    assert gc.get_freeze_count() > 0


def test_what_the_user_of_the_package_set_stays() -> None:
    gc.set_threshold(5000, 5, 5)
    look_as_usual()
    assert gc.get_threshold() == (5000, 5, 5)
    assert gc.get_freeze_count() == 0


@pytest.mark.parametrize(("module", "is_frozen"), [("torch", False), ("jax", True)])
def test_a_process_with_pytorch_frees_its_objects_at_exit(module, is_frozen) -> None:
    lines = ["import atexit, gc, sys", "from distopt.system import garbage", f"sys.modules['{module}'] = sys"]
    lines += ["atexit.register(lambda: print(gc.get_freeze_count() > 0))", "garbage.look_rarely()"]
    lines += ["garbage.look_as_usual()"] * (module == "torch")
    assert subprocess.check_output([sys.executable, "-c", "\n".join(lines)], text=True) == f"{is_frozen}\n"
