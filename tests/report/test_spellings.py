"""Two spellings of one algorithm get the same curve, cost and place in a default sweep."""

import json

import numpy as np
import pytest

import distopt
from distopt.cli import main

pytestmark = pytest.mark.slow

TASK = "launcher=sim model=logistic workers=3 local=sgd local.learning_rate=0.05 seeds=[0,1]"  # a ring is complete
SPELLINGS = [
    "optimizer=averaging,synchronous optimizer.window=1",
    "optimizer=averaging,fedavg optimizer.window=5",
    "optimizer=averaging,dpsgd optimizer.window=5",
    "optimizer=averaging,gradient_tracking optimizer.window=5",
    "optimizer=averaging,gossip_pga optimizer.window=5 optimizer.period=1",
    "optimizer=averaging,fedprox optimizer.window=5 optimizer.proximal=0",
    "optimizer=agn,downpour optimizer.window=1",
]


@pytest.mark.parametrize("partition", ["iid", "dirichlet"])
@pytest.mark.parametrize("spellings", SPELLINGS)
def test_they_are_level(tmp_path, capsys, spellings, partition):
    runs = distopt.sweep(TASK, spellings, f"dataset.partition={partition} cluster.step.cv=0", output=str(tmp_path))
    one, other = [run for run in runs if run.config["seed"] == 0]
    for column in ("time_s", "loss"):
        np.testing.assert_allclose(one.evals[column], other.evals[column], rtol=1e-3)

    capsys.readouterr()
    assert main(["compare", str(tmp_path), "--table", "best", "--format", "json"]) == 0
    answer = json.loads(capsys.readouterr().out)
    first, second = answer["rows"]
    quantity = answer["quantity"]
    assert first[quantity] == pytest.approx(second[quantity], rel=1e-3)
    assert first[f"{quantity} best"] == second[f"{quantity} best"]
