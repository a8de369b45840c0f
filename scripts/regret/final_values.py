"""Final losses of synchronous SGD and DiLoCo with a fixed global batch, from a plain loop that compiles once."""

import math
from collections.abc import Callable, Mapping
from functools import cache, partial
from typing import Any, NamedTuple

import jax
import jax.numpy as jnp
import numpy as np
import optax

from distopt.config import compose, validate
from distopt.datasets.dataset import whole
from distopt.training import building
from scripts.tools import plain_training

WINDOW, QUARTERS = 20, 4  # local steps of a round, and evaluations after the first
#: the numbers of a run by their keys, with their defaults; no clipping is a limit that is never reached
DEFAULTS = {
    "local.learning_rate": 0.001,
    "local.b1": 0.9,
    "local.b2": 0.999,
    "local.clip_norm": 1e30,
    "optimizer.learning_rate": 0.7,
    "optimizer.momentum": 0.9,
}
Samples = Any  # arrays with a row for each sample


class Problem(NamedTuple):
    """A model with its data and budget."""

    initialize: Callable[[int], Any]  # from a seed to the weights
    compute_loss: Callable[[Any, Samples], jax.Array]
    samples: Samples
    halves: Mapping[str, Samples]  # of the held-out samples
    order: np.ndarray  # of the samples, which is cut into the workers' shards
    steps: int
    global_batch_size: int


def _load(overrides: str) -> tuple[Any, Samples, dict[str, Samples]]:
    halves = {}
    for half in ("validation", "test"):
        problem = building.build(validate(compose([*overrides.split(), f"held_out={half}"]))).problem
        assert problem.dataset is not None
        train, halves[half] = whole(problem.dataset.train), whole(problem.dataset.validation)
    return problem.model, train, halves


def build_classifier() -> Problem:
    """Return an MLP on MNIST with 7 × 7 pixels. Four fifths of the samples are dealt out by their labels."""
    _, samples, halves = _load("dataset=mnist")

    def pool(images: Samples, most: int) -> Samples:
        kept = np.random.default_rng(0).permutation(len(images[1]))[:most]
        features = np.asarray(images[0])[kept].reshape(-1, 7, 4, 7, 4).mean((2, 4), dtype=np.float32)
        return jax.device_put((features.reshape(len(kept), -1), np.asarray(images[1])[kept]))

    train, random = pool(samples, 20_000), np.random.default_rng(0)
    places = np.where(random.random(20_000) < 0.8, np.asarray(train[1]), random.integers(0, 10, 20_000))
    return Problem(
        partial(plain_training.draw_weights, sizes=(49, 32, 10)),
        lambda weights, batch: plain_training.evaluate(weights, batch)[0],
        train,
        {name: pool(half, 3000) for name, half in halves.items()},
        np.argsort(places, kind="stable"),
        steps=640,
        global_batch_size=64,
    )


def build_gpt() -> Problem:
    """Return the built-in GPT with one layer of width 16, on Python's help texts."""
    return _build_language_model(
        "model.layers=1 model.width=16 model.heads=1 dataset=pydoc dataset.context=8", steps=320, stride=4
    )


def build_austen() -> Problem:
    """Return a wider GPT with two heads, which trains for longer on Jane Austen's novels."""
    return _build_language_model(
        "model.layers=1 model.width=24 model.heads=2 dataset=austen dataset.context=8", steps=480, stride=16
    )


def build_deep_gpt() -> Problem:
    """Return a GPT with two layers and a longer context, on Python's help texts."""
    sizes = "model.layers=2 model.width=16 model.heads=2"
    return _build_language_model(f"{sizes} dataset=pydoc dataset.context=12", steps=400, stride=2)


def _build_language_model(overrides: str, steps: int, stride: int) -> Problem:
    task, samples, halves = _load(f"model=gpt {overrides}")
    initialize = jax.jit(lambda seed: task.init(jax.random.key(seed))[0])
    count = len(jax.tree.leaves(samples)[0])
    return Problem(
        initialize,
        lambda weights, batch: task.loss(weights, {}, batch, None)[0],
        jax.device_put(samples),
        {name: jax.device_put(jax.tree.map(lambda array: array[::stride], half)) for name, half in halves.items()},
        np.random.default_rng(0).permutation(count),
        steps=steps,
        global_batch_size=16,
    )


class Runs:
    """The curves of one problem, each computed once."""

    def __init__(self, problem: Problem) -> None:
        self._problem = problem
        self._train = jax.jit(self._train_quarter, static_argnums=0)
        self._evaluate = jax.jit(problem.compute_loss)
        self._draw = cache(self._draw_start)
        self._compute = cache(self._compute_curve)

    def read_curve(self, workers: int, setting: Mapping[str, Any], seed: int, half: str) -> list[float]:
        """Return the loss before training and after each quarter; `workers` is 0 for synchronous SGD."""
        numbers = tuple(float(f"{float(setting.get(key, default)):.3g}") for key, default in DEFAULTS.items())
        return self._compute(workers, numbers, seed, half)

    def _draw_start(self, workers: int, seed: int) -> tuple[Any, jax.Array]:
        problem = self._problem
        shards = np.array_split(problem.order, workers)
        batches = plain_training.draw_batches(seed, shards, problem.steps, problem.global_batch_size // workers)
        by_round = batches.reshape(workers, QUARTERS, -1, WINDOW, batches.shape[-1])
        return problem.initialize(seed), jax.device_put(by_round.transpose(1, 2, 0, 3, 4))

    def _compute_curve(self, workers: int, numbers: tuple[float, ...], seed: int, half: str) -> list[float]:
        weights, batches = self._draw(max(workers, 1), seed)
        state, held_out = (weights, None, None), self._problem.halves[half]
        losses = [self._evaluate(weights, held_out)]
        for quarter in batches:
            state = self._train(bool(workers), np.float32(numbers), state, quarter, self._problem.samples)
            losses.append(self._evaluate(state[0], held_out))
        return [loss if math.isfinite(loss) else math.inf for loss in map(float, losses)]

    def _train_quarter(self, has_outer: bool, numbers: jax.Array, state: Any, batches: jax.Array, data: Samples) -> Any:
        rate, b1, b2, clip_norm, outer_rate, momentum = numbers
        inner = optax.chain(optax.clip_by_global_norm(clip_norm), optax.adam(rate, b1, b2))

        def take_step(worker: Any, rows: jax.Array) -> tuple[Any, None]:
            weights, moments = worker
            gradient = jax.grad(self._problem.compute_loss)(weights, jax.tree.map(lambda array: array[rows], data))
            change, moments = inner.update(gradient, moments)
            return (optax.apply_updates(weights, change), moments), None

        def take_round(state: Any, rows: jax.Array) -> tuple[Any, None]:
            center, velocity, moments = state
            ends, moments = jax.vmap(lambda own, steps: jax.lax.scan(take_step, (center, own), steps)[0])(moments, rows)
            mean = jax.tree.map(partial(jnp.mean, axis=0), ends)
            if not has_outer:
                return (mean, velocity, moments), None
            change = optax.tree.sub(mean, center)
            velocity = optax.tree.add_scale(change, momentum, velocity)
            nesterov = optax.tree.add_scale(change, momentum, velocity)
            return (optax.tree.add_scale(center, outer_rate, nesterov), velocity, moments), None

        center, velocity, moments = state
        if velocity is None:
            velocity = optax.tree.zeros_like(center)
            moments = jax.vmap(lambda _: inner.init(center))(jnp.arange(batches.shape[1]))
        return jax.lax.scan(take_round, (center, velocity, moments), batches)[0]
