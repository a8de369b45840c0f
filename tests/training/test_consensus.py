"""Workers that have used up their budget do not count in the consensus distance."""

import numpy as np
import pytest

from distopt.training.evaluation.replicas import measure_consensus
from tests.clients.tools import built, trained


def test_the_distance_is_from_the_mean_of_those_that_train():
    assert measure_consensus({"x": np.array([[1.0], [50], [5]])}, np.array([True, False, True])) == pytest.approx(2)


def test_after_a_lost_worker_all_survivors_count():
    assert measure_consensus({"x": np.array([[1.0], [5]])}, np.array([True, False, True])) == pytest.approx(2)


@pytest.mark.slow
def test_a_complete_graph_has_consensus_until_one_worker_is_left():
    own_steps = "epochs=1 stop.updates=null budget=per_worker"
    run = trained(built(f"optimizer=dpsgd topology=complete local=sgd {own_steps} evaluate.every=1"))
    distances = run.evals.groupby("update")["consensus_distance"].first().iloc[1:]
    round_sizes = run.commits.groupby("update").size()
    assert round_sizes.nunique() > 3
    assert distances.isna().tolist() == (round_sizes == 1).tolist()
    assert distances.max() < 1e-5
