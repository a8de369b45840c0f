"""One plan says which engine simulates a run, and how many runs train together."""

import pytest

from distopt.config import compose, validate
from distopt.launchers.inprocess.engine_plan import MOST, plan_engine
from distopt.launchers.saved_state import EngineKind
from distopt.training.building import build


def build_experiment(overrides):
    return build(validate(compose(f"launcher=sim model=booth dataset=none workers=8 steps=100000 {overrides}")))


@pytest.mark.parametrize(
    ("overrides", "kind", "group_size"),
    [
        ("", EngineKind.CHAINED, MOST),
        ("checkpoint.every=5", EngineKind.CHAINED, 1),
        ("launcher.width=4", EngineKind.BATCHED, MOST),
        ("launcher.width=1", EngineKind.SINGLE, 1),
        ("debug=true", EngineKind.SINGLE, 1),
    ],
)
def test_kind_and_group_size(overrides, kind, group_size):
    plan = plan_engine([build_experiment(overrides)])
    assert (plan.kind, plan.group_size) == (kind, group_size)
