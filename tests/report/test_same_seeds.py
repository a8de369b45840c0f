"""What stands together in a tuning's figures and tables comes from the same runs, and is named for what it is."""

from pathlib import Path

import numpy as np
import pytest

import distopt
from distopt.commands.tune import render_answer

pytestmark = [pytest.mark.figures, pytest.mark.slow]

NOISY = "launcher=sim model=quadratic model.noise=0.3 dataset=none workers=2 local=sgd optimizer.window=2 metric=loss"
NOISY += " optimizer=averaging,diloco optimizer.learning_rate=0.5 optimizer.momentum=0.6 steps=100"
NOISY += " local.learning_rate=0.05 seeds=8 trials=1 processes=1"


@pytest.fixture(autouse=True)
def project(tmp_path, monkeypatch):
    monkeypatch.chdir(tmp_path)


def test_the_curves_of_final_values_end_at_the_means_of_all_added_seeds():
    result = distopt.tune(NOISY, progress=False)
    assert min(search.seeds for search in result.records[0].searches) > 3
    _, curves = distopt.plot(result, names="tuning")["tuning"].axes
    ends = {line.get_label(): line.get_ydata()[-1] for line in curves.lines}
    for name, final in zip(result.table["optimizer"], result.table["final"], strict=True):
        assert ends[f"{name} (train)"] == pytest.approx(final)
    assert not Path("tuning/plots/final_runs.png").exists()


def test_curves_get_a_figure_of_their_own_if_added_runs_stop_at_the_target():
    result = distopt.tune(NOISY, "target=0.02 cost=updates", progress=False)
    assert any(search.added for search in result.records[0].searches)
    figures = distopt.plot(result, names=["tuning", "final_runs"])
    (table,), (curves,) = (figure.axes for figure in figures.values())
    assert (table.get_xlabel(), curves.get_xlabel()) == ("rounds to train loss 0.02", "rounds")
    screen = render_answer(result)
    assert screen.startswith("Rounds to reach and hold")
    assert "rounds to hold" in screen
    assert np.isfinite(curves.lines[0].get_ydata()).all()
