"""Short runs are simulated window by window, which compiles less."""

import numpy as np
import pytest

import distopt
from distopt.config import compose, validate
from distopt.launchers.inprocess import engine_plan
from distopt.training.building import build

pytestmark = pytest.mark.slow


@pytest.mark.parametrize(
    ("overrides", "runs", "is_vectorized"),
    [
        ("optimizer=synchronous", 1, False),
        ("epochs=40", 16, True),
        ("epochs=1500", 1, True),
        ("epochs=1500 optimizer.window=500", 1, True),
        ("epochs=null stop.seconds=5", 1, True),
        ("launcher.width=16", 1, True),
    ],
)
def test_only_work_that_repays_compiling_is_vectorized(overrides, runs, is_vectorized):
    experiment = build(validate(compose(f"launcher=sim workers=16 {overrides}")))
    assert engine_plan.plan_engine([experiment] * runs).kind.is_vectorized == is_vectorized


def test_a_short_run_continued_to_a_vectorized_length_has_the_bits_of_the_long_run(tmp_path, monkeypatch):
    monkeypatch.setattr(engine_plan, "MANY", 50)
    overrides = f"launcher=sim model=logistic optimizer=aeasgd optimizer.window=20 checkpoint.every=4 output={tmp_path}"
    short, whole = (distopt.run(overrides, steps=steps) for steps in (100, 300))
    continued = distopt.run(f"resume={short.folder} steps=300 output={tmp_path}/continued")
    assert [run.info["vectorized"] for run in (short, whole, continued)] == [False, True, True]
    np.testing.assert_equal(dict(continued.params), dict(whole.params))
