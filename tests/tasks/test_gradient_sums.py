"""However a weight is reused, the gradients of its uses are summed in float32."""

import jax
import jax.numpy as jnp
import numpy as np
import pytest
from jax.extend.core import primitives

from distopt.tasks.gradient_sums import widen_all_sums
from distopt.tasks.rewriting import contains

USES = 300  # in bfloat16, ones add up to 256
ONES = np.ones((USES, 2), jnp.bfloat16)


def use(weight, x):
    return jnp.sum((weight * x).astype(jnp.float32))


def scanned(weight, xs, use=use, **options):
    return jax.lax.scan(lambda total, x: (total + use(weight, x), None), 0.0, xs, **options)[0]


def carried(wrap):
    """The weight passes through each step, as the state of a Flax NNX module does."""

    def loss(weight, xs):
        step = wrap(lambda weight, x: (weight, use(weight, x)))
        return jax.lax.scan(step, weight, xs)[1].sum()

    return loss


def in_branch(step):
    return lambda weight, x: jax.lax.cond(x[0] > 0, step, lambda weight, x: (-weight, 0.0), weight, x)


def through_idle_call(step):
    return lambda weight, x: step(jax.checkpoint(lambda weight, x: (weight, x))(weight, x)[0], x)


def unrolled(weight, xs):
    return sum(use(weight, times * xs[0]) for times in [*[1] * 4, USES - 8, *[1] * 4])  # 296 + 1 rounds to 296


def checkpointed(weight, xs):
    """Equinox differentiates this loop by a custom VJP, with a `while_loop`."""
    scan = pytest.importorskip("equinox.internal").scan
    return scan(lambda total, x: (total + use(weight, x), None), 0.0, xs, kind="checkpointed")[0]


def pooled(weight, xs):
    padded = jnp.pad(weight[None], ((USES - 1, USES - 1), (0, 0)))
    return use(jax.lax.reduce_window(padded, 0.0, jax.lax.add, (USES, 1), (1, 1), "VALID"), xs)


LOOPS = {
    "checkpointed loop": checkpointed,
    "checkpointed loop in vmap": lambda weight, xs: jax.vmap(checkpointed, (None, 0))(weight, xs[None]).sum(),
    "pooling": pooled,
    "scan": scanned,
    "reversed scan": lambda weight, xs: scanned(weight, xs, reverse=True, unroll=7),
    "outer scan": lambda weight, xs: scanned(weight, xs[:, None], scanned),
    "inner scan": lambda weight, xs: scanned(weight, xs[None], scanned),
    "fori_loop": lambda weight, xs: jax.lax.fori_loop(0, USES, lambda i, total: total + use(weight, xs[i]), 0.0),
    "map": lambda weight, xs: jax.lax.map(lambda x: use(weight, x), xs).sum(),
    "unrolled": unrolled,
    "remat of a step": lambda weight, xs: scanned(weight, xs, jax.checkpoint(use)),
    "remat of a scan": jax.checkpoint(scanned),
    "jit": jax.jit(scanned),
    "branch": lambda weight, xs: jax.lax.cond(xs[0, 0] > 0, scanned, lambda *_: 0.0, weight, xs),
    "transposed": lambda weight, xs: scanned(weight[::-1], xs, lambda weight, x: use(weight[::-1], x)),
    "indexed": lambda weight, xs: scanned(weight, xs, lambda weight, x: use(weight[jnp.array([1, 0])], x)),
    "carry": carried(lambda step: step),
    "carry through jit": carried(jax.jit),
    "carry through remat": carried(jax.checkpoint),
    "carry through a branch": carried(in_branch),
    "carry through where": carried(lambda step: lambda weight, x: step(jnp.where(x > 0, weight, 0), x)),
    "carry through an idle call": carried(through_idle_call),
}


def differentiate(loss, widen):
    def gradient(weight, xs):
        _, pull_back = jax.vjp(lambda weight: loss(weight.astype(jnp.bfloat16), xs), weight)
        return widen(lambda seed: pull_back(seed))(jnp.float32(1))[0]

    return gradient


@pytest.mark.slow
@pytest.mark.parametrize("name", LOOPS)
def test_each_use_counts(name):
    exactly = {"xla_allow_excess_precision": False}  # else XLA may skip roundings that a GPU's kernels make
    found = jax.jit(differentiate(LOOPS[name], widen_all_sums), compiler_options=exactly)(jnp.ones(2), ONES)
    np.testing.assert_array_equal(found, [USES, USES])


def recur(weight, xs):
    def step(hidden, x):
        hidden = jnp.tanh(hidden @ weight + x) + hidden @ weight.T / 4
        return hidden, hidden

    return jnp.sum(jax.lax.scan(jax.checkpoint(step), xs[0], xs)[1].astype(jnp.float32) * xs)


@pytest.mark.slow
def test_a_recurrence_keeps_its_gradient_under_vmap():
    weights, xs = np.random.default_rng(0).normal(0, 0.3, (2, 3, 8, 8)).astype(np.float32)
    found = jax.vmap(differentiate(recur, widen_all_sums))(weights, xs.astype(jnp.bfloat16))
    exact = jax.vmap(jax.grad(recur))(weights, xs)
    assert np.linalg.norm(found - exact) < 0.03 * np.linalg.norm(exact)


def test_products_stay_in_bfloat16_and_activations_are_still_recomputed():
    traced = jax.make_jaxpr(differentiate(recur, widen_all_sums))(jnp.ones((2, 2)), ONES).jaxpr

    def has_wide_operand(equation):
        return any(operand.aval.dtype == jnp.float32 for operand in equation.invars)

    assert contains(traced, lambda each: each.primitive is primitives.remat_p)
    assert not contains(traced, lambda each: each.primitive is primitives.dot_general_p and has_wide_operand(each))
