"""The figure of a learning rate schedule."""

import numpy as np
import pytest

import distopt
from distopt.analysis.comparison.grouping import Configuration
from distopt.report.figures.rates import rates_figure

pytestmark = pytest.mark.slow

RUN = "launcher=sim model=booth dataset=none workers=2 local=sgd local.learning_rate=0.01 optimizer.window=1 steps=20"


def draw_rates(overrides):
    return rates_figure([Configuration("mine", [distopt.run(f"{RUN} {overrides}")])])


def test_each_worker_has_a_line_of_its_rates(tmp_path):
    (axes,) = draw_rates(f"schedule=step schedule.milestones=[10] budget=per_worker output={tmp_path}").axes
    assert len(axes.lines) == 2
    for line in axes.lines:
        np.testing.assert_allclose(line.get_ydata(), [0.01] * 10 + [0.001] * 10, rtol=1e-5)


def test_a_constant_rate_is_not_drawn(tmp_path):
    assert draw_rates(f"output={tmp_path}") is None
