"""The check that a center is finite."""

import jax.numpy as jnp
import numpy as np
import pytest

from distopt.training.server.nonfinite import is_finite


@pytest.mark.parametrize("dtype", [jnp.float32, jnp.bfloat16, jnp.float16])
@pytest.mark.parametrize("value", [np.nan, np.inf, -np.inf, 0.0])
def test_one_number_decides_also_where_a_sum_would_overflow(dtype, value):
    large = jnp.full((3, 700), jnp.finfo(dtype).max, dtype)
    tree = {
        "weights": large.at[2, 699].set(value),
        "count": jnp.arange(3),
        "mask": jnp.ones(2, bool),
        "none": large[:0],
    }
    assert is_finite(tree) == np.isfinite(value)
