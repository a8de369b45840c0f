"""By which factor a run is told to train for longer."""

from types import SimpleNamespace

import numpy as np
import pytest

from distopt.analysis import budgets


@pytest.mark.parametrize(("last_loss", "factor"), [(1.0, 10), (0.01, 3)])
def test_a_run_that_nearly_fits_its_data_gets_the_smaller_factor(last_loss, factor):
    columns = {"split": np.array(["train"] * 2), "update": np.array([0, 1000]), "loss": np.array([2.0, last_loss])}
    run = SimpleNamespace(info={}, commits={"steps": np.ones(9)}, summary={"updates": 1000}, columns=columns)
    assert budgets._factor(run) == factor
