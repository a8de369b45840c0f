"""How often Python looks for garbage."""

import gc
from collections.abc import Iterator

import pytest

from distopt.system.garbage import look_as_usual, look_rarely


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
