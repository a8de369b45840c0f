"""A run warns if the limit that its optimizer declares binds, and names one that would suffice."""

import math

import pytest

import distopt
from distopt.report import ends

pytestmark = pytest.mark.slow

TWO_SPEEDS = (
    "launcher=sim model=quadratics dataset=quadratics dataset.curvatures=[2,2] dataset.optima=[1,-1] batch_size=1 "
    "workers=2 optimizer=rescaled optimizer.window=1 local=sgd local.learning_rate=0.001 epochs=null stop.updates=70 "
    "evaluate.points=2 cluster.step.law=deterministic cluster.stragglers.workers=[1] cluster.stragglers.factor=30.7"
)


def list_warnings(run):
    return [warning for warning in distopt.load(run.folder).info["warnings"] if "optimizer.limit" in warning]


@pytest.mark.parametrize("overrides", ["launcher.width=1", "launcher.width=2", "compression=int8 evaluate.average=ema"])
def test_the_named_limit_is_the_least_that_suffices(tmp_path, overrides):
    settings = f"{TWO_SPEEDS} {overrides} output={tmp_path}"
    run = distopt.run(settings)
    slow = run.commits.loc[run.commits["worker"] == 1, "update"]
    needed = math.ceil(max(total / (2 * own) for own, total in enumerate(slow, start=1)))
    (warning,) = list_warnings(run)
    assert warning.startswith("optimizer.limit=10 clipped 2 of 70 commits: ")
    assert f"optimizer.limit={needed} would suffice" in warning
    assert warning in ends.summary(run)
    assert list_warnings(distopt.run(settings, f"optimizer.limit={needed - 1}"))
    assert not list_warnings(distopt.run(settings, f"optimizer.limit={needed}"))


def test_each_run_of_a_sweep_has_its_own_limit(tmp_path):
    runs = distopt.sweep(f"{TWO_SPEEDS} optimizer.limit=15.6,15.75,null output={tmp_path}", progress=False)
    assert [len(list_warnings(run)) for run in runs] == [1, 0, 0]  # the weights are 31 / 2 and 63 / 4
    assert "clipped 1 of 70 commits" in list_warnings(runs[0])[0]
    assert "optimizer.limit=16 would" in list_warnings(runs[0])[0]
