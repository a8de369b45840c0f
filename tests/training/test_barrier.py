"""A barrier adds large commits where they lie: the same update without a stack, and the state changed in place."""

import re

import jax
import jax.numpy as jnp
import numpy as np
import optax
import pytest

from distopt.optimizers.parts.server import mean, total, weighted_sum
from distopt.optimizers.synchronous import synchronous
from distopt.training.server.update import compile_fold, fold_lists, state_first
from distopt.trees import ROW, norms

pytestmark = pytest.mark.slow


@pytest.mark.parametrize("q", [1, 3])
@pytest.mark.parametrize("size", [0, ROW - 1, ROW])
def test_sums_and_norms_are_numpys(q, size):
    rng = np.random.default_rng(0)
    stacked, weights = rng.standard_normal((q, size), np.float32), rng.random(q, np.float32)
    found = jax.jit(lambda m: (total(m), mean(m), weighted_sum(jnp.asarray(weights), m)))(stacked)
    for ours, expected in zip(found, (stacked.sum(0), stacked.mean(0), weights @ stacked), strict=True):
        np.testing.assert_allclose(ours, expected, atol=1e-5)
    if size:
        expected = np.sqrt((stacked.astype(float) ** 2).sum(1) + 4)
        np.testing.assert_allclose(norms([jnp.asarray(stacked), jnp.ones((q, 4))]), expected, rtol=1e-4)


def test_an_update_neither_stacks_commits_nor_copies_its_state():
    rules, center, who = synchronous(local=optax.adam(0.1)), {"w": jnp.zeros((2, ROW))}, np.arange(4, dtype=np.int32)
    given = center, rules.server.init(center, 4), [{"w": center["w"] + k} for k in range(4)], who, who, who, None
    program = jax.jit(state_first(fold_lists(rules)), donate_argnums=1).lower(*given).compile()
    assert program.memory_analysis().temp_size_in_bytes < center["w"].nbytes
    assert not re.search(rf"f32\[2,{ROW}\]\S* copy\(", program.as_text())
    folded = compile_fold(rules)(*given)
    np.testing.assert_allclose(folded.update.center["w"], -0.1, rtol=1e-4)
    np.testing.assert_allclose(folded.update.state[0].mu["w"], 0.15, rtol=1e-5)
