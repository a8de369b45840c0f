"""How many windows a batch holds on a GPU, and what if they do not fit."""

import jax
import numpy as np
import pytest

import distopt
from distopt.config import compose, validate
from distopt.launchers import sim
from distopt.launchers.inprocess import engine_plan
from distopt.launchers.inprocess.vectorized.pool import Pool
from distopt.launchers.saved_state import EngineKind
from distopt.training.building import build
from distopt.training.plan.flops import step_bytes
from tests.gpu.pretend import pretend_gpu

pytestmark = pytest.mark.slow


def test_activations_bound_a_batch_on_a_gpu(monkeypatch):
    words = ["launcher=sim", "workers=300", "model=gpt", "dataset=pydoc", "dataset.partition=shared"]
    long, short = (build(validate(compose([*words, f"dataset.context={context}"]))) for context in (256, 16))
    pretend_gpu(monkeypatch)
    assert step_bytes(long) > 10 * engine_plan.count_replica_bytes(long)
    assert 1 < engine_plan.plan_engine([long]).width < engine_plan.plan_engine([short]).width == 300
    assert engine_plan.plan_engine([long]).width * step_bytes(long) <= engine_plan.GPU_BYTES


def test_a_gpu_batches_no_run_whose_rows_would_not_fit(monkeypatch):
    experiment = build(validate(compose("launcher=sim workers=100 model.hidden=[2000] local=sgd")))
    kinds = []
    for copies in (1100, 900):  # of the parameters; half of them are for the rows, of which a worker has five
        pretend_gpu(monkeypatch, limit=copies * 4 * experiment.problem.parameters)
        kinds.append(engine_plan.plan_engine([experiment]).kind)
    assert kinds == [EngineKind.BATCHED, EngineKind.SINGLE]


def test_batches_that_do_not_fit_are_narrowed_and_lose_no_step(monkeypatch, tmp_path):
    words = ["launcher=sim", "model=logistic", "workers=13", "epochs=3", "launcher.width=16", f"output={tmp_path}"]
    whole, take, sizes = distopt.run(words), Pool._take, []

    def limited(pool, thread, batch):
        taken = take(pool, thread, batch)
        sizes.append(batch[1])
        if batch[1] > 4:
            raise jax.errors.JaxRuntimeError("RESOURCE_EXHAUSTED: Out of memory")
        return taken

    monkeypatch.setattr(Pool, "_take", limited)
    narrowed = distopt.run(words)
    assert (narrowed.status, sizes[0], set(sizes[1:])) == ("done", 16, {4})
    np.testing.assert_allclose(narrowed.commits["loss"], whole.commits["loss"], rtol=1e-4)


def test_the_precision_of_products_is_recorded_and_holds_only_during_the_run(monkeypatch, tmp_path):
    seen, launch = [], sim.launch
    monkeypatch.setattr(sim, "launch", lambda *a: (seen.append(jax.config.jax_default_matmul_precision), launch(*a))[1])
    words = ["launcher=sim", "model=logistic", "epochs=1", f"output={tmp_path}"]
    plain = distopt.run(words)
    monkeypatch.setenv("JAX_DEFAULT_MATMUL_PRECISION", "highest")
    exact = distopt.run(words)
    assert seen == [None, "highest"]
    assert jax.config.jax_default_matmul_precision is None
    assert exact.config["matmul_precision"] == "highest"
    assert exact.info["fingerprint"] != plain.info["fingerprint"]
