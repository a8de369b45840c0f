"""Whole runs end at the weights that outside implementations reach, on six quadratics of dimension 12.

`tests/data/outside_results.json` names each implementation and its commit. That code got distopt's hyperparameters, and
its commit order, sampled clients, pairs and window lengths at seed 0. A row's `alignment` says what else was changed in
that code; the method's page prints it. A row with a `distance` pins a difference that the manual documents.
"""

import numpy as np
import pytest

from distopt.config import compose, validate
from distopt.training.building import build
from scripts.evidence import OUTSIDE
from tests.clients.tools import trained

pytestmark = pytest.mark.slow

#: SparseLoCo's server, which averages each coordinate over the workers that sent it
SENDERS = """
from distopt.optimizers.parts import DELTA, stateless
from distopt.rules import BARRIER, DistributedOptimizer, ServerRule, Update

def senders():
    def update(commits, state, center):
        deltas = commits.message["x"]
        counts = (deltas != 0).sum(axis=0).clip(min=1)
        return Update({"x": center["x"] + deltas.sum(axis=0) / counts}, state)

    return DistributedOptimizer(DELTA, ServerRule(stateless, update), BARRIER)
"""


@pytest.mark.parametrize("row", OUTSIDE["runs"], ids=lambda row: row["name"])
def test_the_final_weights(tmp_path, monkeypatch, row):
    monkeypatch.chdir(tmp_path)
    (tmp_path / "senders.py").write_text(SENDERS)
    by_key = {each.partition("=")[0]: each for each in f"{OUTSIDE['common']} {row['overrides']}".split()}
    center = trained(build(validate(compose([*by_key.values()])))).center["x"]
    distance = np.linalg.norm(center - row["x"]) / np.linalg.norm(row["x"])
    assert distance == pytest.approx(row.get("distance", 0), rel=0.05, abs=2e-6)
