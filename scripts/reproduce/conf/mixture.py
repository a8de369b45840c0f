"""The mixture of Gaussians and the schedule of the notebook on asynchronous local SGD."""

import random
from collections.abc import Callable

import jax
import jax.numpy as jnp
import numpy as np

SAMPLES, EVALUATED, FEATURES = 128_000, 10_000, 512
CLASSES, CLUSTERS = 4, 32
NOISE = 0.5  # standard deviation around a cluster's center, which has the norm 1
SEED = 42
Sample = tuple[np.ndarray, int]


def make_data() -> tuple[list[Sample], list[Sample]]:
    """Return the notebook's samples, and those of them that it evaluates on: none are held out."""
    rng = np.random.RandomState(SEED)
    centers = rng.standard_normal((CLUSTERS, FEATURES))
    centers /= np.linalg.norm(centers, axis=1, keepdims=True)
    samples: list[Sample] = []
    for cluster, center in enumerate(centers):
        points = rng.normal(center, NOISE, (SAMPLES // CLUSTERS, FEATURES)).astype(np.float32)
        samples += [(point, cluster * CLASSES // CLUSTERS) for point in points]

    chooser = random.Random(SEED)
    chooser.shuffle(list(range(SAMPLES)))  # the notebook draws its shards first
    return samples, chooser.sample(samples, EVALUATED)


def build_schedule(*, window: int = 20, final: float = 0.005) -> Callable[[jax.Array, jax.Array], jax.Array]:
    """Return cosine decay in which the first step of each window has the full learning rate.

    The notebook makes a new optimizer for each window, and applies its schedule only after that one's first step.
    """

    def compute_factor(now: jax.Array, length: jax.Array) -> jax.Array:
        cosine = final + (1 - final) * (1 + jnp.cos(jnp.pi * now / length)) / 2
        return jnp.where(now % window == 0, 1.0, cosine)

    return compute_factor
