"""The arrays of a message travel in few collectives."""

from functools import partial

import jax
import jax.numpy as jnp
import numpy as np
import pytest

from distopt.launchers.ray.modes.allreduce.programs import AXIS, fill_buckets, total


def test_buckets_keep_kinds_apart_and_stay_below_their_size():
    leaves = [np.zeros(size, dtype) for size, dtype in zip((2, 2, 1, 1, 1, 9, 1), "fiffffi", strict=True)]
    is_gathered = [False, True, False, True, False, False, True]
    assert fill_buckets(leaves, is_gathered, 12) == [[0, 2], [1, 3], [4], [5], [6]]
    assert fill_buckets(leaves, is_gathered, 0) == [[i] for i in range(7)]


@pytest.mark.slow
@pytest.mark.parametrize(("bucket_bytes", "collectives"), [(2**25, 2), (0, 4)])
def test_sums_leave_out_refused_workers_and_gathered_leaves_keep_their_shapes(monkeypatch, bucket_bytes, collectives):
    monkeypatch.setattr("distopt.launchers.ray.modes.allreduce.programs.BUCKET_BYTES", bucket_bytes)
    random, shapes = np.random.default_rng(0), {"a": (2, 3), "b": (), "c": (4,), "d": (2, 2), "e": (), "f": (5,)}
    messages = {name: random.integers(9, size=(3, *shape)).astype(np.float32) for name, shape in shapes.items()}
    messages["a"][1], messages["c"] = np.nan, messages["c"].astype(jnp.bfloat16)
    gathered = {name: name in "de" for name in shapes}
    program = jax.vmap(partial(total, gathered=gathered), axis_name=AXIS)
    for name, results in jax.jit(program)((messages, np.array([1.0, 0.0, 1.0]))).items():
        expected = messages[name] if gathered[name] else messages[name][0] + messages[name][2]
        np.testing.assert_array_equal(results[1], expected, strict=True)
    own = jax.tree.map(lambda leaf: leaf[0], messages), 1.0
    traced = jax.make_jaxpr(lambda told: total(told, gathered), axis_env=[(AXIS, 3)])(own)
    assert sum(step.primitive.name == "psum" for step in traced.eqns) == collectives


def test_a_compressed_message_is_one_collective_whatever_its_dtypes():
    shapes = {"int8": (3, 5), "float32": (), "bfloat16": (3,), "bool": (7,), "int32": (2,), "int4": (3,), "uint8": (0,)}
    random = np.random.default_rng(0)
    messages = {name: random.integers(-2, 3, (3, *shape)).astype(jnp.dtype(name)) for name, shape in shapes.items()}
    gather = partial(total, gathered=dict.fromkeys(shapes, True))
    for name, results in jax.device_get(jax.jit(jax.vmap(gather, axis_name=AXIS))((messages, np.ones(3)))).items():
        assert results.dtype == messages[name].dtype
        assert results[1].tolist() == messages[name].tolist()
    own = jax.tree.map(lambda leaf: leaf[0], messages), 1.0
    traced = jax.make_jaxpr(gather, axis_env=[(AXIS, 3)])(own)
    assert sum(step.primitive.name in ("all_gather", "psum") for step in traced.eqns) == 1
