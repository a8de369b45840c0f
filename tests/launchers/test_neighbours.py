"""Runs without a server: one engine does what the other does, and what a run leaves tells what happened."""

from pathlib import Path
from typing import Any

import numpy as np
import pytest

import distopt
from tests.launchers.checkpointed import BOOTH, FAILING, train
from tests.launchers.records import REPEATED, assert_same, center
from tests.marks import repetition

EXACTLY = ("update", "worker", "staleness", "partner", "time_s", "steps", "sequence", "bytes_up", "bytes_down")


@pytest.mark.parametrize(
    "overrides",
    [
        ["optimizer=sgp", "optimizer.overlap=2", *BOOTH],
        ["optimizer=adpsgd", "cluster.step.law=exponential", *BOOTH],
        repetition(["optimizer=dpsgd", "optimizer.order=cta", "topology=path", *BOOTH, *FAILING]),
        repetition(["optimizer=gossip_pga", "optimizer.period=3", *BOOTH]),
        repetition(["optimizer=choco", "model=logistic"]),
        repetition(["optimizer=noloco", "model=logistic"]),
        repetition(["optimizer=adpsgd", *BOOTH, *FAILING]),
    ],
    ids=" ".join,
)
def test_windows_in_batches_are_the_same_run(overrides: list[str]) -> None:
    one, many = (train([*overrides, "checkpoint.every=null", f"launcher.width={width}"]) for width in (1, 4))
    assert [told(row) for row in one[0]] == [told(row) for row in many[0]]
    assert len(one[1]) == len(many[1])
    for name, values in one[3].center.items():
        np.testing.assert_allclose(many[3].center[name], values, rtol=1e-4, atol=1e-5)


def told(row: dict[str, Any]) -> dict[str, Any]:
    return {name: row[name] for name in EXACTLY if name in row}


@pytest.mark.parametrize(
    "overrides",
    [
        ["optimizer=sgp", "optimizer.overlap=1"],
        ["optimizer=adpsgd", "cluster.failures.mean_time_s=0.5"],
        repetition(["optimizer=dpsgd", "cluster.failures.mean_time_s=0.5"]),
        repetition(["optimizer=choco"]),
        repetition(["optimizer=gossip_pga", "optimizer.period=2"]),
    ],
    ids=" ".join,
)
def test_the_replay_of_a_run_has_the_same_bits(tmp_path: Path, overrides: list[str]) -> None:
    common = ["model=logistic", "dataset=digits", "workers=4", "epochs=1", "evaluate.points=2", "launcher.width=1"]
    common = [*common, "optimizer.window=3", f"output={tmp_path}"]
    original = distopt.run(["launcher=sim", "cluster=heterogeneous", *common, *overrides])
    again = distopt.run(
        ["launcher=replay", f"launcher.trace={original.folder}", *(o for o in common if "width" not in o)]
        + [o for o in overrides if not o.startswith("cluster")]
    )
    assert again.status == "done"
    assert center(again) == center(original)
    assert_same(again.commits, original.commits, REPEATED)
    if "partner" in original.commits:
        assert set(original.commits["partner"]) <= {0, 1, 2, 3, -1}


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
