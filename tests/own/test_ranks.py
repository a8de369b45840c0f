"""A rule knows its worker's rank from the first step, and a language model's commits have the gradient's norm."""

import jax
import jax.numpy as jnp
import numpy as np
import pytest

import distopt
from distopt.optimizers.parts import DELTA, additive, mean
from distopt.rules import BARRIER, DistributedOptimizer, Steps

pytestmark = pytest.mark.slow


def keep_slice(tree, worker, workers):
    return jax.tree.map(lambda leaf: jnp.where(jnp.arange(leaf.size) % workers == worker, leaf * (1 + worker), 0), tree)


def sliced_steps():
    def gradient(step, state):
        return keep_slice(step.gradient_at(step.params), step.worker, step.workers)

    return DistributedOptimizer(DELTA._replace(steps=Steps(gradient=gradient)), additive(fold=mean), BARRIER)


def sliced_commits(*, pull=False):
    def commit(window, state):
        change, state = DELTA.commit(window, state)
        return keep_slice(change, window.worker, window.workers), state

    return DistributedOptimizer(DELTA._replace(commit=commit, pull=pull), additive(fold=mean), BARRIER)


@pytest.mark.parametrize("workers", [2, 3])
@pytest.mark.parametrize("rule", ["sliced_steps", "sliced_commits", "sliced_commits optimizer.pull=true"])
@pytest.mark.parametrize("width", [1, 2])
def test_each_worker_moves_its_own_slice_in_its_first_window(tmp_path, rule, workers, width):
    run = distopt.run(
        f"launcher=sim launcher.width={width} optimizer={__name__}:{rule} optimizer.window=1 steps=1 workers={workers} "
        "dataset=none model=quadratic model.start=[1,1,1,1,1,1] model.curvatures=[1,1,1,1,1,1] "
        f"local=sgd local.learning_rate=0.1 output={tmp_path}"
    )
    np.testing.assert_allclose(run.params["x"], 1 - 0.1 * (1 + np.arange(6) % workers) / workers, rtol=1e-6)


def test_the_norm_is_that_of_the_gradient_before_clipping_and_the_mean_over_a_window(tmp_path):
    def train(words):
        small = "model=gpt model.width=8 model.layers=1 model.heads=1 dataset=pydoc dataset.context=8 evaluate.points=1"
        return distopt.run(f"launcher=sim {small} workers=2 steps=4 local=sgd output={tmp_path} {words}").commits

    single = train("optimizer=synchronous local.learning_rate=1e-9")  # which commits each gradient
    np.testing.assert_allclose(single["gradient_norm"], single["commit_norm"], rtol=1e-5)
    windows = train("optimizer=averaging optimizer.window=4 local.learning_rate=1e-9 local.clip_norm=0.001")
    expected = single.groupby("worker")["commit_norm"].mean()
    np.testing.assert_allclose(windows.sort_values("worker")["gradient_norm"], expected, rtol=1e-4)
