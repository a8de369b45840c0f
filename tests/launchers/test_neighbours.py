"""Runs without a server: one engine does what the other does, and what a run leaves tells what happened."""

import pytest

from tests.launchers.checkpointed import BOOTH, train

pytestmark = pytest.mark.slow


def test_an_evaluation_tells_of_the_mean_and_of_single_replicas() -> None:
    apart = ["model=booth", "dataset=none", "model.noise=30", "local=sgd", "local.learning_rate=0.01"]
    _, evals, _, outcome = train(["optimizer=dpsgd", "topology=path", *apart, "launcher.width=1"])
    assert outcome.status == "stopped"
    assert evals[0]["consensus_distance"] == 0
    for row in evals[1:]:
        assert row["consensus_distance"] > 0
        assert row["worst_replica_loss"] > row["mean_replica_loss"] > row["loss"]


def test_leaving_out_single_replicas_changes_no_other_column():
    words = ["optimizer=dpsgd", "topology=path", *BOOTH, "launcher.width=1"]
    whole, short = (train([*words, f"evaluate.replicas={flag}"])[1] for flag in ("true", "false"))
    assert short == [{key: value for key, value in row.items() if "_replica_" not in key} for row in whole] != whole


def test_messages_to_all_neighbours_are_counted() -> None:
    commits, *_ = train(["optimizer=dpsgd", "topology=star", *BOOTH, "launcher.width=1"])
    sent = {row["worker"]: (row["bytes_up"], row["bytes_down"]) for row in commits}
    assert sent == {0: (32, 32), 1: (8, 8), 2: (8, 8), 3: (8, 8), 4: (8, 8)}
