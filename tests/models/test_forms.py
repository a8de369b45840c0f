"""The form of group normalization that is fast on a CPU equals Flax's."""

import flax.linen as nn
import jax
import jax.numpy as jnp
import numpy as np
import pytest

from distopt.models.norms import GroupNorm

pytestmark = pytest.mark.slow


def assert_same_with_gradients(ours, theirs, *arguments):
    def measured(function):
        return jax.jit(lambda *given: (function(*given), jax.grad(lambda it: jnp.sin(function(*it)).sum())(given)))

    for a, b in zip(*(jax.tree.leaves(measured(each)(*arguments)) for each in (ours, theirs)), strict=True):
        np.testing.assert_allclose(a, b, rtol=1e-3, atol=1e-4)


@pytest.mark.parametrize(("shape", "groups"), [((3, 5, 4, 16), 2), ((3, 24), 3), ((2, 3, 3, 5), 1)])
def test_group_normalization_is_flaxs(shape, groups):
    rng = np.random.default_rng(0)
    x, ours, theirs = rng.standard_normal(shape, np.float32) + 2, GroupNorm(groups), nn.GroupNorm(groups)
    params = jax.tree.map(lambda a: a + rng.standard_normal(a.shape, np.float32), theirs.init(jax.random.key(0), x))
    assert_same_with_gradients(ours.apply, theirs.apply, params, x)
    rounded = jax.tree.map(lambda a: jnp.asarray(a, jnp.bfloat16), (params, x))
    assert jax.eval_shape(ours.apply, *rounded).dtype == jnp.bfloat16
