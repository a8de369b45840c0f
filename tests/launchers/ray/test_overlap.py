"""Replies that arrive while workers compute, on real processes."""

from pathlib import Path

import pytest

import distopt
from tests.launchers.ray.threads import command
from tests.launchers.records import assert_complete
from tests.marks import threads

pytestmark = [pytest.mark.slow, pytest.mark.ray]

SETTINGS = ["launcher=ray", "workers=3", "epochs=12", "evaluate.points=4", "optimizer.window=5", "model=logistic"]


@pytest.mark.parametrize(
    "settings",
    [
        threads(("optimizer=diloco", "fragments.count=3", "fragments.overlap=2", "fragments.blend=0.5")),
        # Products so large that their bits depend on the number of threads.
        ("optimizer=diloco", "fragments.count=2", "model=mlp", "model.hidden=[128,128]", "batch_size=128"),
        threads(("optimizer=downpour", "fragments.overlap=4")),
    ],
)
def test_commits_count_once_and_are_repeated_bit_by_bit(settings: tuple[str, ...], tmp_path: Path) -> None:
    run = distopt.run([*SETTINGS, *settings, f"output={tmp_path}"])
    assert run.status == "done"
    assert_complete(run.commits, workers=3)
    assert run.commits["steps"].sum() == run.info["local_steps"]
    told = command("replay", str(run.folder), cwd=tmp_path)
    assert told.returncode == 0, told.stdout + told.stderr


@pytest.mark.threads
def test_updates_that_did_not_wait_for_all_are_repeated_as_recorded_and_not_by_the_clock(tmp_path: Path) -> None:
    late = ["optimizer=diloco", "fragments.count=2", "fragments.overlap=2", "quorum.size=2", "quorum.grace=0.003"]
    run = distopt.run([*SETTINGS, *late, "budget=per_worker", f"output={tmp_path}"])
    assert run.status == "done"
    assert run.commits["steps"].sum() == run.info["local_steps"]
    told = command("replay", str(run.folder), cwd=tmp_path)
    assert told.returncode == 0, told.stdout + told.stderr
