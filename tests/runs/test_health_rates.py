"""How often the verdicts are wrong on real curves whose future is known."""

import numpy as np
import pandas as pd
import pytest

from scripts.health import curves
from scripts.health.problems import PROBLEMS
from scripts.health.scoring import judge_curves, tabulate_errors
from scripts.tools.manual import DOCS, read

pytestmark = pytest.mark.slow


@pytest.fixture(scope="module")
def stored():
    return pd.read_parquet(curves.FILE)


@pytest.mark.parametrize("stride", [1, 4])
def test_converged_predicts_that_more_training_gains_little(stored, stride):
    assert set(stored["problem"]) == set(PROBLEMS)
    for _, runs in judge_curves(stored, stride).groupby("is_held_out"):
        converged = runs[runs["health"] == "converged"]
        assert runs["is_flat"].sum() >= 40
        assert len(converged) >= 10
        assert converged["gain"].max() < 0.25


def test_a_model_that_cannot_beat_the_class_frequencies_never_converges(stored):
    verdicts = set(judge_curves(stored[stored["problem"] == "rare_linear"])["health"])
    assert "learnt nothing" in verdicts
    assert "converged" not in verdicts


def test_the_reference_states_the_measured_rates(stored):
    assert tabulate_errors(stored) in read(DOCS.parent / "results" / "published" / "health.md")


def test_the_script_makes_the_stored_curves(stored, tmp_path, monkeypatch):
    monkeypatch.setitem(PROBLEMS, "booth", PROBLEMS["booth"]._replace(rates=(0.001,)))
    monkeypatch.setattr(curves, "PROBLEMS", ["booth"])
    made = curves.collect_curves(tmp_path)
    expected = stored.query("problem == 'booth' and learning_rate == 0.001")
    for column in ("progress", "validation", "future"):
        np.testing.assert_allclose(np.stack(made[column]), np.stack(expected[column]), rtol=0.01)
