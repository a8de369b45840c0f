"""The heat maps of `sensitivity`."""

from itertools import product

import numpy as np
import pytest

import distopt
from scripts.tools import folders

pytestmark = [pytest.mark.figures, pytest.mark.slow]


def write_setting(folder, name, rate, window, momentum, accuracy):
    settings = folders.config(name, local={"name": "sgd", "learning_rate": rate, "momentum": momentum})
    settings["optimizer"]["window"] = window
    evals = folders.evals(points=2).assign(accuracy=np.repeat([0.1, accuracy], 2))
    folders.write(folder / f"{name}-{rate}-{window}-{momentum}", settings=settings, eval_rows=evals)


def test_two_hyperparameters_give_heat_maps_on_one_scale_with_the_best_of_the_third(tmp_path):
    for name, base, rates in (("adag", 0.2, (0.1, 0.2, 0.3)), ("agn", 0.4, (0.2, 0.3, 0.4))):
        for rate, window, momentum in product(rates, (1, 2, 3), (0, 0.5)):
            write_setting(tmp_path, name, rate, window, momentum, base + rate + window / 100 + momentum / 500)
    adag, agn, _ = distopt.plot(tmp_path, names="sensitivity")["sensitivity"].axes
    cells = np.add.outer([0.01, 0.02, 0.03], [0.1, 0.2, 0.3, 0.4]) + 0.001
    np.testing.assert_allclose(adag.images[0].get_array().filled(np.nan), np.add(cells, [0.2, 0.2, 0.2, np.nan]))
    np.testing.assert_allclose(agn.images[0].get_array().filled(np.nan), np.add(cells, [np.nan, 0.4, 0.4, 0.4]))
    assert adag.images[0].get_clim() == agn.images[0].get_clim() == pytest.approx((0.311, 0.831))
    assert (adag.get_title("left"), adag.get_xlabel(), adag.get_ylabel()) == ("ADAG", "learning rate", "window")
