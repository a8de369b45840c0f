"""`cluster.server.pull=queued`: the pull after a commit waits behind other commits, and returns a fresher center."""

import numpy as np
import pytest

import distopt
from distopt.cluster import Cluster, Workload, schedule
from distopt.cluster.laws import Law
from tests.launchers.records import REPEATED, assert_same, center

BOOTH = "model=booth dataset=none workers=5 optimizer.window=3 steps=30 evaluate.every=1 cluster.step.law=exponential"
QUEUED, BUSY = "cluster.server.pull=queued", "cluster.server.seconds=0.02"


def run(folder, overrides, launcher="launcher=sim launcher.width=1"):
    return distopt.run(f"{launcher} {BOOTH} {overrides} output={folder}")


def test_a_pull_waits_for_the_commits_ahead_of_it():
    """Three commits arrive at 1 and take a second each, so all three pulls are served at 4, with version 3."""
    load = Workload(3, 1, np.full(3, 2))

    def order(queued):
        updates = schedule(Cluster(Law(1.0), Law(1.0), queued_pull=queued), load)
        return [(update.time_s, update.commits[0].staleness) for update in updates]

    assert order(queued=False) == [(2, 0), (3, 1), (4, 2), (5, 2), (6, 2), (7, 2)]
    assert order(queued=True) == [(2, 0), (3, 1), (4, 2), (6, 0), (7, 1), (8, 2)]


@pytest.mark.slow
def test_windows_and_the_scale_of_adag_start_from_the_pulled_center(tmp_path):
    found = run(tmp_path, f"optimizer=adag optimizer.gamma=1e-5 {QUEUED} {BUSY}")
    commits, centers = found.commits, found.evals.drop_duplicates("update")["x0"].to_numpy()
    before, pulled = centers[commits["update"] - 1], centers[commits["update"] - 1 - commits["staleness"]]
    assert (commits["staleness"] < commits.groupby("worker")["update"].diff() - 1).mean() > 0.5
    assert commits["start_x0"].to_numpy() == pytest.approx(pulled, abs=1e-6)
    steps = (commits["end_x0"] - commits["start_x0"]) / 3 / ((before - pulled) ** 2 / 1e-5 + 1)
    assert np.diff(centers) == pytest.approx(steps.to_numpy(), abs=2e-6)
    assert not any("contradict" in each or "no effect" in each for each in found.info["warnings"])


@pytest.mark.slow
def test_without_a_queue_the_run_is_that_of_an_immediate_pull(tmp_path):
    queued, immediate = run(tmp_path, QUEUED), run(tmp_path, "")
    assert center(queued) == center(immediate)
    assert_same(queued.commits, immediate.commits, REPEATED)


@pytest.mark.slow
@pytest.mark.parametrize("optimizer", ["aeasgd", "ssp", "averaging"])
def test_other_rules_are_unaffected(tmp_path, optimizer):
    queued, immediate = (run(tmp_path, f"optimizer={optimizer} {BUSY} {more}") for more in (QUEUED, ""))
    assert_same(queued.commits, immediate.commits, REPEATED)
