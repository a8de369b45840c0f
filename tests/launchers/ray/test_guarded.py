"""Commits that are not finite, with `on_bad_commit=drop` or `restart`: left out, recorded, replayed."""

from pathlib import Path

import numpy as np
import pytest

import distopt
from distopt.cli import main
from distopt.runs.results import Run
from tests.launchers.ray.threads import command
from tests.marks import threads

pytestmark = pytest.mark.slow

EXPLOSIVE = ["model=rosenbrock", "dataset=none", "local=momentum", "model.noise=60", "evaluate.points=2"]
EXPLOSIVE += ["workers=4", "optimizer.window=5", "local.learning_rate=0.002", "stop.updates=60"]


def assert_some_refused(run: Run) -> None:
    """Check that some commits were refused and some were not, and that every center is finite."""
    refused = run.commits["refused"] == 1
    bad = ~(np.isfinite(run.commits["loss"]) & np.isfinite(run.commits["commit_norm"]))
    assert (refused == bad).all()
    assert refused.any()
    assert not refused.all()
    status = "stopped" if np.isfinite(run.evals["loss"].iloc[-1]) else "diverged"  # the center may have gone far away
    assert (run.status, run.commits["update"].max(), run.summary["refused"]) == (status, 60, refused.sum())
    with np.load(run.folder / "model.npz") as center:
        assert all(np.isfinite(center[name]).all() for name in center.files)


@pytest.mark.parametrize(
    ("setting", "optimizer"),
    [
        ("drop", "easgd"),
        ("restart", "adag"),
        ("drop", "downpour"),
        ("drop", "fedbuff"),
        ("restart", "aeasgd"),
    ],
)
def test_training_goes_on_without_them(tmp_path: Path, setting: str, optimizer: str) -> None:
    settings = [*EXPLOSIVE, f"optimizer={optimizer}", f"on_bad_commit={setting}", f"output={tmp_path}"]
    run = distopt.run([*settings, "launcher=sim", "name=run"])
    assert_some_refused(run)
    assert main(["replay", str(run.folder)]) == 0


def test_the_replay_of_a_run_that_diverged_ends_there_too(tmp_path: Path) -> None:
    run = distopt.run([*EXPLOSIVE, "optimizer=downpour", "launcher=sim", f"output={tmp_path}"])
    assert run.status == "diverged"
    assert main(["replay", str(run.folder)]) == 0


@pytest.mark.ray
@pytest.mark.parametrize(
    "settings",
    [
        threads("optimizer=downpour launcher.servers=2 on_bad_commit=restart"),
        "optimizer=diloco launcher.exchange=allreduce workers=2 on_bad_commit=drop",  # two sum exactly
        threads("optimizer=hierarchical optimizer.period=2 on_bad_commit=drop"),
    ],
)
def test_other_modes_skip_the_same_commits_as_their_replay(tmp_path: Path, settings: str) -> None:
    run = distopt.run([*EXPLOSIVE, *settings.split(), "launcher=ray", f"output={tmp_path}"])
    refused = run.commits["refused"] == 1
    assert 0 < refused.mean() < 1
    assert (refused == ~(np.isfinite(run.commits["loss"]) & np.isfinite(run.commits["commit_norm"]))).all()
    replayed = command("replay", str(run.folder), cwd=tmp_path)
    assert replayed.returncode == 0, replayed.stdout + replayed.stderr
