"""A rule with per-worker state either forgets a worker that leaves, or the run warns."""

import numpy as np
import pytest

from distopt.config import compose, validate
from distopt.training.building import build
from distopt.training.checks.warnings import warnings_of
from tests.clients.tools import trained

pytestmark = pytest.mark.slow

# The last worker pulls towards 30, and the others towards 1.
TASK = """model=quadratics dataset=quadratics dataset.optima=[1,1,1,30] dataset.curvatures=[1,1,1,1] batch_size=1
    local=sgd local.learning_rate=0.03 steps=200 optimizer.window=1 evaluate.points=1 evaluate.replicas=false"""
TASK += " budget=per_worker"  # so that a worker can finish early
STATEFUL = ["ace", "iag", "ca2fl", "ringleader", "choco", "d2", "exact_diffusion", "gradient_tracking", "ensemble"]
STATEFUL += [f"{name} optimizer.forget_after=8" for name in ("ace", "iag", "ringleader")]
STATEFUL += ["scaffold", "rescaled", "dana", "sgp", "noloco", "agn compression=ef21"]


def warns(words):
    return any("does not forget" in each for each in warnings_of(build(validate(compose(words)))))


@pytest.mark.parametrize("name", STATEFUL)
def test_exactly_the_rules_that_miss_the_survivors_optimum_warn(name):
    experiment = build(validate(compose(f"{TASK} optimizer={name} launcher=sim launcher.width=1")))
    (x,) = trained(experiment.with_budget(steps=np.array([200, 200, 200, 10]))).center.values()
    missed = np.abs(x - 1).max() > 1  # in gossip, the mean includes the replica of a finished worker
    assert warns(f"{TASK} optimizer={name} launcher.on_worker_loss=continue") == missed


@pytest.mark.parametrize(
    ("words", "expected"),
    [
        ("optimizer=ace launcher.on_worker_loss=replace", False),
        ("optimizer=ace dataset.partition=dirichlet dataset.alpha=0.1", False),
        ("optimizer=ace compression=int8 evaluate.average=ema launcher.on_worker_loss=continue", True),
        ("optimizer=adpsgd launcher.on_worker_loss=continue", True),
    ],
)
def test_the_warning_needs_a_worker_that_can_leave(words, expected):
    assert warns(words) == expected
