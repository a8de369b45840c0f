"""A plugin that collects the garbage that tests have frozen.

Every command and every actor freezes the garbage collector's objects once it has started. A process that runs thousands
of them would keep gigabytes of dead arrays, and each run takes the longer the more arrays there are.
"""

import gc
import time
import warnings
from unittest.mock import patch

import pytest

INTERVAL_S = 90.0  # of processor time; a collection takes about one second
THRESHOLD = 50_000  # allocations between two collections of the youngest generation


class FrozenGarbage:
    """Exempts what lives from garbage collection, and looks at it again from time to time."""

    def __init__(self) -> None:
        self.collected_at = time.process_time()

    def pytest_collection_finish(self) -> None:
        gc.freeze()
        gc.set_threshold(THRESHOLD)

    @pytest.hookimpl(trylast=True)
    def pytest_runtest_logfinish(self) -> None:
        if time.process_time() - self.collected_at < INTERVAL_S:
            return
        gc.unfreeze()
        # What the finalizers of earlier tests' objects complain of would fail an unrelated test.
        with warnings.catch_warnings(action="ignore"), patch("sys.unraisablehook", lambda unraisable: None):
            gc.collect()
        gc.freeze()
        self.collected_at = time.process_time()
