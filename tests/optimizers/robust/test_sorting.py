"""Trimmed means by a sorting network, written out or as a loop."""

from functools import partial

import jax
import jax.numpy as jnp
import numpy as np
import pytest

from distopt.optimizers.robust import sorting


@pytest.mark.parametrize("q", [*range(1, 20), 64, 65, 100, 129, 300])
def test_the_network_sorts_and_no_row_is_twice_in_a_stage(q):
    rows = np.random.default_rng(q).random((q, 2000))
    expected = np.sort(rows, axis=0)
    for stage in sorting.list_stages(q):
        assert len(set(np.ravel(stage))) == 2 * len(stage)
        for pair in map(list, stage):
            rows[pair] = np.sort(rows[pair], axis=0)
    np.testing.assert_array_equal(rows, expected)


@pytest.mark.slow
@pytest.mark.parametrize(("shape", "f"), [((65,), 32), ((66, 3, 401), 32), ((70, 1000), 17), ((65, 0), 3)])
def test_many_rows_have_the_bits_of_a_plain_sort(monkeypatch, shape, f):
    leaf = np.random.default_rng(0).standard_normal(shape, np.float32)
    means = jax.jit(partial(sorting.trim_and_average, f=f))(leaf)
    np.testing.assert_allclose(means, np.sort(leaf, axis=0)[f:-f].mean(axis=0), atol=1e-6)
    monkeypatch.setattr(jax, "default_backend", lambda: "gpu")
    np.testing.assert_array_equal(means, jax.jit(partial(sorting.trim_and_average, f=f))(leaf))


@pytest.mark.slow
def test_a_cpu_never_takes_the_sort_of_xla():
    program = jax.jit(partial(sorting.trim_and_average, f=32)).lower(jnp.zeros((65, 100)))
    assert "stablehlo.sort" not in program.as_text()
