"""The check that two runs have the same bits."""

import numpy as np

from distopt.runs.results import Run
from tests.launchers.records import assert_same

REPEATED = ["worker", "staleness", "update", "steps", "loss", "commit_norm", "sequence"]


def assert_equal(one: Run, other: Run) -> None:
    assert_same(one.commits, other.commits, REPEATED)
    assert one.evals.drop(columns="time_s").equals(other.evals.drop(columns="time_s"))
    with np.load(one.folder / "model.npz") as a, np.load(other.folder / "model.npz") as b:
        for name in a.files:
            np.testing.assert_array_equal(a[name], b[name])
