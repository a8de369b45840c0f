"""What fails in CI, and only there."""

import os
import subprocess
import sys
from pathlib import Path

import pytest

pytestmark = pytest.mark.slow

ROOT = Path(__file__).parents[2]
TESTS = """
import warnings, pytest

def test_skipped():
    pytest.skip("no browser")

@pytest.mark.parametrize("module", ["distopt.cli", "dependency"])
def test_deprecated(module):
    warnings.warn_explicit("old", DeprecationWarning, "file.py", 1, module)
"""


@pytest.mark.parametrize(
    ("options", "outcome"), [([], "2 passed, 1 skipped"), (["-p", "tests.suite.strictness"], "2 failed, 1 passed")]
)
def test_skips_and_our_own_deprecations_fail_only_in_ci(tmp_path, options, outcome):
    (tmp_path / "test_probe.py").write_text(TESTS)
    command = [
        sys.executable,
        "-m",
        "pytest",
        "-c",
        ROOT / "pyproject.toml",
        "--rootdir=.",
        "--confcutdir=.",
        *options,
        ".",
    ]
    environment = os.environ | {"PYTHONPATH": str(ROOT)}
    assert outcome in subprocess.run(command, cwd=tmp_path, env=environment, capture_output=True, text=True).stdout
