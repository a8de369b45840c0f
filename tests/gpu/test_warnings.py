"""A run on GPUs says what its clock measures besides the method."""

import pytest

import distopt
from distopt.launchers.ray import startup
from distopt.launchers.ray.hosts.layout import Layout

pytestmark = pytest.mark.slow


@pytest.mark.threads
@pytest.mark.parametrize(
    ("overrides", "spare", "causes"),
    [
        ("stop.loss=0.001", False, ["because of stop.loss"]),
        ("checkpoint.every=2", False, ["because of checkpoints"]),
        ("stop.loss=0.001", True, []),
        ("", False, []),
    ],
)
def test_a_run_records_that_evaluation_shared_a_gpu(monkeypatch, tmp_path, overrides, spare, causes):
    monkeypatch.setattr(startup, "_plan_layout", lambda *_: (Layout([[0], [1]], 1, 1, spare), []))
    run = distopt.run(f"model=logistic workers=2 optimizer=adag steps=4 {overrides}", output=tmp_path)
    warnings = run.info["warnings"]
    assert run.finished
    assert [warning.partition(",")[0] for warning in warnings if "first worker's GPU" in warning] == causes
