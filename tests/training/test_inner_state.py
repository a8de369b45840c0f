"""Workers hold the state of the inner optimizer only if they use it."""

from collections import OrderedDict

import jax
import numpy as np
import pytest

import distopt
from distopt.config import compose, validate
from distopt.launchers.inprocess.engine_plan import count_replica_bytes
from distopt.launchers.ray.memory import memory
from distopt.training.building import outline
from tests.launchers.ray.thread_group import replace_group

OWN_RULES = """
from distopt.optimizers.synchronous import synchronous

def in_window(*, local):
    return synchronous(local=local)._replace(local=local)

def in_step(*, local):
    rules = synchronous(local=local)
    steps = rules.worker.steps._replace(gradient=lambda step, _: step.gradient_at(step.local[0].mu))
    return rules._replace(worker=rules.worker._replace(steps=steps))
"""


def plan(optimizer):
    return outline(validate(compose(f"local=adamw workers=2 optimizer={optimizer}")), parameters=1000)


@pytest.mark.slow
@pytest.mark.parametrize(
    ("optimizer", "moments"),
    [
        ("synchronous", 0),
        ("synchronous compression=int8 schedule=cosine", 0),
        ("zealous optimizer.explore=false", 0),
        ("zealous optimizer.explore=true", 2),
        ("diloco", 2),
        ("./own.py:in_window", 2),
        ("./own.py:in_step", 2),
    ],
)
def test_moments_are_held_where_they_are_stepped_or_read(optimizer, moments, tmp_path, monkeypatch):
    monkeypatch.chdir(tmp_path)
    (tmp_path / "own.py").write_text(OWN_RULES)
    experiment = plan(optimizer)
    state = jax.eval_shape(experiment.method.local.init, np.zeros(1000, np.float32))
    assert sum(leaf.size == 1000 for leaf in jax.tree.leaves(state)) == moments
    assert memory(experiment).parts["worker"]["local"] // 4000 == moments


def test_the_choice_of_the_engine_counts_the_moments_at_the_server():
    assert count_replica_bytes(plan("synchronous")) // 4000 == 3


@pytest.mark.slow
@pytest.mark.threads
@pytest.mark.parametrize("exchange", ["server", "allreduce"])
def test_a_checkpoint_with_the_unused_moments_of_earlier_releases_resumes(exchange, tmp_path, monkeypatch):
    monkeypatch.chdir(tmp_path)
    replace_group(monkeypatch, workers=2)
    problem = "model=booth model.noise=1 dataset=none epochs=null local=adamw optimizer=synchronous workers=2"
    problem += f" launcher.exchange={exchange} launcher.workers_per_actor=1 checkpoint.every=1 evaluate.points=1"
    with monkeypatch.context() as earlier:
        earlier.setattr("distopt.training.pipeline.stages._needs_inner_at_workers", lambda _: True)
        earlier.setattr("distopt.training.plan.program_cache._programs", OrderedDict())
        first, whole = distopt.run(problem, "steps=500"), distopt.run(problem, "steps=520 output=whole")
    with np.load(next(first.folder.glob("checkpoints/*.npz"))) as arrays:
        assert any(name.startswith("kept/") and "/mu/" in name for name in arrays)
    continued = distopt.run(resume=first.folder, steps=520)
    assert continued.info["resumed"][0]["update"] > 0
    np.testing.assert_equal(continued.params, whole.params)
