"""Results without runs: averaging and EASGD on Beale's function."""

from functools import cache, partial
from typing import NamedTuple

import jax
import jax.numpy as jnp
import numpy as np
from scipy.stats import binomtest

from distopt import models
from distopt.metrics.statistics import Interval

BEALE_DOMAIN = 3.0  # random starts are uniform on [-3, 3]²: single workers diverge from the corners of [-4.5, 4.5]²
BEALE_STEPS = 100_000  # of size 1e-4
BEALE_RUNS = 300
NOISE = 10**0.5  # of the gradients: the thesis states a variance of 10
WORKERS, RATE, RHO = 5, 1e-5, 5.0  # of EASGD in figures 2.7 to 2.11


@cache
def averaged_beale(workers: int, window: int, *, together: bool = False, seed: int = 0) -> Interval:
    """Return the share of `BEALE_RUNS` in which model averaging ends within 0.5 of the minimum of Beale's function.

    Each worker begins at its own random point. With `together` a single worker begins at the mean of `workers` random
    points: a control with the better start but without averaging. The learning rate is 1e-4.
    """
    draw, noise = jax.random.split(jax.random.key(seed))
    starts = jax.random.uniform(draw, (BEALE_RUNS, workers, 2), minval=-BEALE_DOMAIN, maxval=BEALE_DOMAIN)
    if together:
        starts = starts.mean(axis=1, keepdims=True)
    ends = _average(starts, noise, window)
    minimum = jnp.array([3.0, 0.5])
    reached = jnp.linalg.norm(ends - minimum, axis=-1) < 0.5  # False for a diverged run
    share = binomtest(int(reached.sum()), BEALE_RUNS)
    return Interval(share.statistic, *map(float, share.proportion_ci(0.95, method="exact")))


@partial(jax.jit, static_argnames="window")
def _average(starts: jax.Array, key: jax.Array, window: int) -> jax.Array:
    """Return the centers, shape (runs, 2), after rounds of `window` local steps and an average over workers."""
    gradient = jax.vmap(jax.vmap(jax.grad(_beale)))

    def step(x: jax.Array, i: jax.Array) -> tuple[jax.Array, None]:
        noise = NOISE * jax.random.normal(jax.random.fold_in(key, i), x.shape)
        return x - 1e-4 * (gradient(x) + noise), None

    def round_(x: jax.Array, i: jax.Array) -> tuple[jax.Array, None]:
        x, _ = jax.lax.scan(step, x, i * window + jnp.arange(window))
        return jnp.broadcast_to(x.mean(axis=1, keepdims=True), x.shape), None

    ends, _ = jax.lax.scan(round_, starts, jnp.arange(BEALE_STEPS // window))
    return ends[:, 0]


def _beale(x: jax.Array) -> jax.Array:
    task = models.build({"name": "beale", "start": [0.0, 0.0], "noise": 0.0}, None, None)
    return task.loss({"x": x}, {}, None, None)[0]


class Elastic(NamedTuple):
    """What EASGD does from each random start, shape (runs,)."""

    ratio: np.ndarray  # ‖∇f(x)‖ / (ρ ‖x − c‖) after the last step
    loss: np.ndarray  # of the center, mean over all steps


@cache
def elastic_beale(window: int, steps: int, *, early: bool = False, every_step: bool = True) -> Elastic:
    """Run synchronous EASGD without gradient noise, so that all workers take one path.

    Args:
        window: λ, steps between two updates of the center.
        steps: of each worker.
        early: a window also ends when ‖ηg‖ − ‖ηρ (x − c)‖ < η.
        every_step: the elastic force acts in every local step (equation 2.4), not once per window (algorithm 4).
    """
    starts = jax.random.uniform(jax.random.key(0), (BEALE_RUNS, 2), minval=-BEALE_DOMAIN, maxval=BEALE_DOMAIN)

    def step(_: int, state: tuple[jax.Array, ...]) -> tuple[jax.Array, ...]:
        x, center, taken, total = state
        gradient = jax.grad(_beale)(x)
        force = RHO * (x - center)
        ends = (taken + 1 == window) | (early & (jnp.linalg.norm(gradient) - jnp.linalg.norm(force) < 1))
        x = x - RATE * (gradient + (every_step | ends) * force)
        center = center + ends * WORKERS * RATE * force
        return x, center, jnp.where(ends, 0, taken + 1), total + _beale(center) / steps

    def run(start: jax.Array) -> tuple[jax.Array, jax.Array]:
        x, center, _, loss = jax.lax.fori_loop(0, steps, step, (start, start, jnp.int32(0), jnp.float32(0)))
        return jnp.linalg.norm(jax.grad(_beale)(x)) / (RHO * jnp.linalg.norm(x - center)), loss

    return Elastic(*map(np.asarray, jax.jit(jax.vmap(run))(starts)))
