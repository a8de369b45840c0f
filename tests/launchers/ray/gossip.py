"""Checks of real gossip runs."""

from pathlib import Path

import numpy as np

import distopt
from distopt.runs.results import Run
from distopt.training.building import build
from tests.launchers.ray.threads import command
from tests.launchers.records import assert_same


def replayed(run: Run, folder: Path) -> Run:
    """Repeat a run in one process with all its evaluations, and check that center and evaluations have the same bits.

    Where something happened, the repetition tells of it so that it can be repeated itself.
    """
    told = command("replay", str(run.folder), cwd=folder)
    assert told.returncode == 0, told.stdout + told.stderr
    trace = {"name": "replay", "trace": str(run.folder.resolve())}
    free = {"launcher": trace, "stop": dict.fromkeys(run.config["stop"]), "output": str(folder / "again"), "name": None}
    timed = run.config["stop"]["seconds"] is not None  # the wall clock chose the updates to evaluate
    every = run.config["evaluate"] | {"every": 1 if timed else build(run.config).evaluation.every}
    again = distopt.run({**run.config, **free, "evaluate": every})
    evals = again.evals[again.evals["update"].isin(run.evals["update"])] if timed else again.evals
    assert_same(evals, run.evals, ["update", "samples", "split", "loss", "accuracy", "consensus_distance"])
    assert_same(again.commits, run.commits, ["worker", "loss", "sequence", "bytes_up", "bytes_down"])
    if len(run.events):
        once_more = command("replay", str(again.folder), cwd=folder)
        assert once_more.returncode == 0, once_more.stdout + once_more.stderr
    return again


def same_center(a: Run, b: Run) -> None:
    with np.load(a.folder / "model.npz") as ours, np.load(b.folder / "model.npz") as theirs:
        for name in ours.files:
            np.testing.assert_array_equal(ours[name], theirs[name])


def evaluated(run: Run) -> None:
    """Check that a run is evaluated from its begin to its end, in order."""
    updates = run.evals.loc[run.evals["split"] == "validation", "update"]
    assert updates.iloc[0] == 0
    assert updates.iloc[-1] == run.commits["update"].max()
    assert updates.is_monotonic_increasing
    assert updates.is_unique
    after = run.commits.groupby("update").agg({"time_s": "last", "samples": "sum"})
    for row in run.evals[run.evals["update"] > 0].itertuples():
        assert row.time_s == after["time_s"][row.update]
        assert row.samples == after["samples"][: row.update].sum()
