"""A run on GPUs says what its clock measures besides the method."""

import pytest

import distopt
from distopt.config import compose, validate
from distopt.launchers.ray import startup
from distopt.launchers.ray.gpu_warnings import warn_of_host_server
from distopt.launchers.ray.hosts.layout import Layout, layout
from distopt.training.building import build
from tests.stand_in_gpus import pretend_gpus

pytestmark = pytest.mark.slow

ALL_REDUCE = "launcher.exchange=allreduce"


@pytest.mark.parametrize(
    ("overrides", "gpus", "remedy"),
    [
        ("", 2, ALL_REDUCE),
        ("optimizer=diloco", 2, ALL_REDUCE),
        ("launcher.servers=2", 2, f"{ALL_REDUCE} launcher.servers=1"),
        ("workers=4", 2, f"{ALL_REDUCE}, with a whole GPU for each worker"),
        ("", 1, None),
        ("", 0, None),
        ("launcher.gpus_per_actor=0.5", 1, None),
        (ALL_REDUCE, 2, None),
        ("optimizer=adag", 2, None),
        ("optimizer=dpsgd", 2, None),
        ("launcher.on_worker_loss=continue", 2, None),
    ],
)
def test_all_reduce_is_named_where_it_can_replace_the_server(monkeypatch, overrides, gpus, remedy):
    pretend_gpus(monkeypatch)
    monkeypatch.delenv("JAX_PLATFORMS", raising=False)
    experiment = build(validate(compose(f"model=logistic workers=2 optimizer=synchronous {overrides}")))
    warnings = warn_of_host_server(experiment, layout(experiment, 8, gpus))
    assert [warning.partition("; set ")[2] for warning in warnings] == ([remedy] if remedy else [])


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
    run = distopt.run(f"model=logistic workers=2 optimizer=synchronous steps=4 {overrides}", output=tmp_path)
    warnings = run.info["warnings"]
    assert run.finished
    assert [warning.partition(",")[0] for warning in warnings if "first worker's GPU" in warning] == causes
    assert any(ALL_REDUCE in warning for warning in warnings)
