"""The equations of federated methods, in NumPy."""

import math
from collections import defaultdict

import numpy as np

from distopt.datasets.sampler import RoundSampler
from tests.clients.tools import SIZES, users

RATE, MOMENTUM, ALPHA = 0.1, 0.5, 0.2
COMMON = f"clients.share=0.34 clients.epochs=2 local.learning_rate={RATE} evaluate.clients=false"
METHODS = {
    "fedavg": "optimizer=fedavg",
    "scaffold": "optimizer=scaffold local=sgd clients.weighting=samples",
    "fednova": "optimizer=fednova local=sgd clients.weighting=samples",
    "momentum": f"optimizer=averaging local=momentum local.momentum={MOMENTUM}",
    "reset": f"optimizer=averaging local=momentum local.momentum={MOMENTUM} local.on_pull=reset",
    "easgd": f"optimizer=easgd local=sgd optimizer.rho=1 optimizer.elastic_learning_rate={ALPHA}",
}


def matrix(arrays):
    """Return kernel and bias as one array."""
    bias, kernel = sorted(arrays.values(), key=np.ndim)
    return np.vstack([kernel, bias]).astype(float)


def gradient(theta, rows):
    x, y = np.c_[users().train[0][rows], np.ones(len(rows))], users().train[1][rows]
    p = np.exp(x @ theta)
    return x.T @ (p / p.sum(axis=1, keepdims=True) - np.eye(3)[y]) / len(rows)


def expected(method, center, rounds):
    first, sampler, c = center, RoundSampler(4, seed=0), 0
    own, velocity, position = defaultdict(float), defaultdict(float), defaultdict(lambda: first)
    for number, cohort in enumerate(rounds):
        deltas, steps, change = [], np.array([2 * math.ceil(SIZES[k] / 4) for k in cohort]), 0
        for k, count in zip(cohort, steps, strict=True):
            theta, total = position[k] if method == "easgd" else center, 0
            velocity[k] *= method == "momentum"
            for rows in sampler.batches(np.flatnonzero(users().keys == 10 * k), k, number, count):
                g = gradient(theta, rows)
                total = total + g
                velocity[k] = MOMENTUM * velocity[k] + g
                direction = {"scaffold": g + c - own[k], "momentum": velocity[k], "reset": velocity[k]}.get(method, g)
                theta = theta - RATE * direction
            change, own[k] = change + SIZES[k] / sum(SIZES) * (total / count - own[k]), total / count
            position[k] = theta - ALPHA * (theta - center)
            deltas.append(theta - center)
        p = np.take(SIZES, cohort) / np.take(SIZES, cohort).sum()
        equal = np.full(len(p), 1 / len(p))
        weights = {"fednova": p @ steps * p / steps, "easgd": ALPHA * len(p) * equal}
        center, c = center + np.tensordot(weights.get(method, p), deltas, axes=1), c + change
    return center
