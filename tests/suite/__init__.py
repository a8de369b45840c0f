"""The pytest plugins that select and schedule tests, and the tests of these plugins."""

import os
from pathlib import Path

ROOT = Path(__file__).parents[2]
IS_MAIN_PROCESS = "PYTEST_XDIST_WORKER" not in os.environ  # with pytest-xdist, the one that starts the others
SCRATCH_VARIABLE = "DISTOPT_TESTS"  # names a folder that all processes of one test run share
