"""What `--ci-shard` selects from a made-up suite, and which shard CI chooses."""

import os
import shutil
import subprocess
import sys
from collections import Counter

import pytest

from tests.suite import ROOT

SUITE = """
import pytest

@pytest.fixture(scope="module")
def built(): ...

def test_cheap(): ...

@pytest.mark.slow
@pytest.mark.parametrize("row", range(100))
def test_apart(row): ...

@pytest.mark.slow
@pytest.mark.parametrize("row", range(5))
def test_together(built, row): ...
"""


@pytest.mark.slow
def test_ten_shards_and_the_quick_tests_leave_out_nothing(tmp_path):
    (tmp_path / "pytest.ini").write_text("[pytest]\nmarkers = slow\n")
    shutil.copy(ROOT / "tests/suite/shards.py", tmp_path / "conftest.py")
    for folder in ("core", "laws", "pytorch"):
        (tmp_path / "tests" / folder).mkdir(parents=True)
        (tmp_path / "tests" / folder / f"test_{folder}.py").write_text(SUITE)

    def collect(*options):
        command = [sys.executable, "-m", "pytest", "--collect-only", "-q", *options]
        environment = os.environ | {"PYTEST_DISABLE_PLUGIN_AUTOLOAD": "1"}
        printed = subprocess.check_output(command, cwd=tmp_path, env=environment, text=True)
        return {line for line in printed.splitlines() if "::" in line}

    shards = [collect(f"--ci-shard={number}") for number in range(10)]
    counts = Counter(name for shard in shards for name in shard)
    assert collect() - counts.keys() == collect("-m", "not slow", "--ignore=tests/pytorch")
    for name, count in counts.items():
        is_in_every_run = name.startswith("tests/laws/") or name.endswith("test_cheap")
        assert count == (10 if is_in_every_run else 1), name
    assert all("test_core.py::test_apart" in str(shard) for shard in shards)
    assert sum("test_core.py::test_together" in str(shard) for shard in shards) == 1
    assert collect("--ci-shard=13") == shards[3]


def test_each_commit_takes_the_next_shard_and_a_copy_without_history_says_that_it_draws_one(tmp_path):
    def run_git(*words):
        subprocess.run(["git", "-c", "user.name=a", "-c", "user.email=a@b", *words], cwd=full, check=True)

    def choose_shard(folder):
        return subprocess.run([folder / ".ci/choose-shard"], capture_output=True, text=True, check=True)

    full, shallow = tmp_path / "full", tmp_path / "shallow"
    shutil.copytree(ROOT / ".ci", full / ".ci")
    run_git("init")
    run_git("add", ".")
    for commits in range(1, 12):
        run_git("commit", "--allow-empty", "--no-gpg-sign", "-m", "next")
        assert int(choose_shard(full).stdout) == commits % 10

    run_git("clone", "--depth=1", full.as_uri(), shallow)
    shutil.copytree(ROOT / ".ci", full / "copy" / ".ci")
    for folder in (shallow, full / "copy"):
        draws = [choose_shard(folder) for _ in range(15)]
        assert "at random" in draws[0].stderr
        assert len({draw.stdout for draw in draws}) > 1
