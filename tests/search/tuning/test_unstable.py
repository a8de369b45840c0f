"""A run that explodes after it has reached the target has not held it."""

import math

import numpy as np
import pytest

import distopt
from distopt.records import LOSS
from distopt.report.tuning.goal import Goal
from scripts.tools import folders

EARLY = [2.0, 0.4, 0.3, 0.3, 0.3]  # at the target from the second evaluation, and for more than 1.5 times as long


def write_run(folder, train, validation=None, status="done"):
    losses = np.ravel([train, validation or train], order="F")
    rows = folders.evals(points=len(train), updates=10 * (len(train) - 1)).assign(loss=losses)
    return distopt.load(folders.write(folder / "run", eval_rows=rows, facts=folders.info(status)))


@pytest.mark.parametrize(
    ("train", "validation", "status", "worth"),
    [
        pytest.param([*EARLY, 5, 1e9], None, "done", (math.inf, "missed"), id="explodes"),
        pytest.param([*EARLY, math.nan], None, "diverged", (math.inf, "failed"), id="diverges"),
        pytest.param([*EARLY, 5, 0.3], None, "done", (1, "scored"), id="recovers"),
        pytest.param([*EARLY, 0.3, 0.55], None, "done", (1, "scored"), id="noise"),
        pytest.param([*EARLY, 0.2, 0.1], [*EARLY, 1, 3], "done", (1, "scored"), id="overfits"),
        pytest.param([*EARLY, 0.3, 0.6], None, "interrupted", (1, "scored"), id="interrupted"),
    ],
)
def test_an_unstable_run_must_end_at_the_target(tmp_path, train, validation, status, worth):
    run = write_run(tmp_path, train, validation, status)
    goal = Goal(LOSS, "validation", target=0.5)
    assert goal.score(run)[:2] == worth
    assert goal.measure_time_to_hold(run) == worth[0]
