"""Both kernels of attention against NumPy, and which calls a GPU fuses."""

from functools import partial

import jax
import jax.numpy as jnp
import numpy as np
import pytest

from distopt.system import gpus
from distopt.tasks import tracing
from distopt.tasks.attention import attend
from tests.gpu.pretend import lower_for_cuda, pretend_gpu, stand_in_for_cudnn

BATCH, QUERIES, KEYS, HEADS, SIZE = 2, 4, 6, 4, 8
draw = partial(np.random.default_rng(0).standard_normal, dtype=np.float32)
PADDED = np.arange(KEYS) < np.array([4, 0]).reshape(2, 1, 1, 1)  # the second sample sees no key
BIAS = np.where(PADDED, draw((BATCH, HEADS, QUERIES, KEYS)), -np.inf)
CASES = {
    "unmasked": (HEADS, None, {}),
    "causal": (HEADS, None, {"is_causal": True}),
    "grouped and scaled": (2, None, {"is_causal": True, "scale": 0.7}),
    "padded": (HEADS, PADDED, {"scale": 0.7}),
    "biased": (HEADS, BIAS, {}),
    "far below zero": (HEADS, np.where(PADDED, BIAS - 1000, -np.inf), {}),
}


def attend_in_numpy(q, k, v, mask, is_causal=False, scale=SIZE**-0.5):
    found = np.zeros(q.shape)
    bias = np.zeros(()) if mask is None else np.where(mask, 0, -np.inf) if mask.dtype == bool else mask
    bias = np.broadcast_to(bias, (BATCH, HEADS, QUERIES, KEYS))
    for sample, query, head in np.ndindex(q.shape[:3]):
        group = head * k.shape[2] // HEADS
        scores = scale * k[sample, :, group] @ q[sample, query, head].astype(float) + bias[sample, head, query]
        scores = scores[: query + 1] if is_causal else scores
        if np.isfinite(scores).any():
            weights = np.exp(scores - scores.max())
            found[sample, query, head] = weights / weights.sum() @ v[sample, : len(scores), group]
    return found


@pytest.fixture(params=["plain", "fused"])
def kernel(request, monkeypatch):
    if request.param == "fused":
        stand_in_for_cudnn(monkeypatch)


@pytest.mark.slow
@pytest.mark.parametrize("case", CASES)
def test_outputs_and_gradients_equal_numpys(kernel, case):
    groups, mask, options = CASES[case]
    operands = [draw((BATCH, QUERIES, HEADS, SIZE)), *draw((2, BATCH, KEYS, groups, SIZE))]
    outputs, pull_back = jax.vjp(lambda *qkv: attend(*qkv, mask, **options), *operands)
    np.testing.assert_allclose(outputs, attend_in_numpy(*operands, mask, **options), atol=2e-4)

    direction = draw(outputs.shape)
    for i, gradient in enumerate(pull_back(direction)):
        step = 1e-4 * draw(gradient.shape).astype(float)
        ends = [[each + sign * step if j == i else each for j, each in enumerate(operands)] for sign in (1, -1)]
        above, below = (np.sum(attend_in_numpy(*end, mask, **options) * direction) for end in ends)
        assert np.sum(gradient * step) == pytest.approx((above - below) / 2, rel=2e-3, abs=1e-7)


@pytest.mark.slow
def test_causal_attention_takes_an_odd_length(kernel):
    q, k, v = draw((3, BATCH, KEYS, HEADS, SIZE))
    found = attend(q[:, :3], k[:, :3], v[:, :3], is_causal=True)
    np.testing.assert_allclose(found, attend_in_numpy(q[:, :QUERIES], k, v, None, is_causal=True)[:, :3], atol=1e-5)


@pytest.mark.slow
def test_dropout_takes_normalized_weights_away():
    q, k = draw((2, 1, KEYS, 1, SIZE))
    values = np.eye(KEYS, dtype=np.float32).reshape(1, KEYS, 1, KEYS)  # so the outputs are the weights
    kept = np.arange(KEYS) % 2
    np.testing.assert_allclose(attend(q, k, values, drop=lambda w: 2 * kept * w), 2 * kept * attend(q, k, values), 1e-6)


def is_fused(shape=(2, 16, 2, 64), dtype=jnp.bfloat16, **options):
    operand = jax.ShapeDtypeStruct(shape, dtype)
    gradient = jax.grad(lambda q: attend(q, q, q, **options).astype(float).sum())
    return "__cudnn$fmha" in lower_for_cuda(gradient, operand)


@pytest.mark.slow
@pytest.mark.parametrize(
    ("capability", "call", "expected"),
    [
        (8.0, {"is_causal": True}, True),
        (7.5, {}, False),
        (None, {}, False),
        (8.0, {"dtype": jnp.float32}, False),
        (8.0, {"drop": lambda weights: weights}, False),
        (8.0, {"shape": (2, 16, 2, 12)}, False),
        (8.0, {"shape": (2, 16, 2, 256)}, False),
        (9.0, {"shape": (2, 16, 2, 256)}, True),
        (8.0, {"shape": (2, 15, 2, 64)}, False),
        (8.0, {"shape": (2, 15, 2, 64), "is_causal": True}, True),
        (8.0, {"shape": (2, 15, 2, 64), "mask": np.ones((1, 1, 15, 15), bool)}, False),
        (8.0, {"mask": np.ones((2, 1, 1, 16), bool)}, True),
        (8.0, {"mask": np.ones((1, 2, 16, 16), np.float32)}, True),
    ],
)
def test_a_gpu_fuses_what_cudnn_takes(monkeypatch, capability, call, expected):
    pretend_gpu(monkeypatch, capability)
    assert is_fused(**call) == expected


@pytest.mark.slow
def test_what_runs_on_the_host_is_not_fused(monkeypatch):
    pretend_gpu(monkeypatch, 9.0)
    with jax.default_device(gpus.find_host()):
        assert not is_fused()
        with tracing.trace_for_devices():
            assert is_fused()


@pytest.mark.slow
@pytest.mark.parametrize("axis", [0, 2])
@pytest.mark.parametrize("mask_shape", [None, (2, 1, 1, 16)])
def test_the_fused_kernel_is_mapped_over_any_axis(monkeypatch, axis, mask_shape):
    pretend_gpu(monkeypatch, 9.0)
    operands = jnp.ones(np.insert([2, 16, 2, 64], axis, 3), jnp.bfloat16)
    masks = mask_shape and np.ones((3, *mask_shape), bool)
    gradient = jax.grad(lambda q, mask: attend(q, q, q, mask).astype(float).sum())
    assert "__cudnn$fmha" in lower_for_cuda(jax.vmap(gradient, (axis, 0)), operands, masks)
