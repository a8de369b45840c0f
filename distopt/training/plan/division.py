"""Dividing a run among its workers: which samples a worker draws from, and how many local steps it takes."""

from collections.abc import Mapping
from typing import Any

import numpy as np

from distopt.datasets import Dataset
from distopt.datasets.partition import draw_shards, partition, users
from distopt.datasets.sampler import steps_for
from distopt.errors import ConfigError
from distopt.optimizers.robust import attackers
from distopt.rules import DistributedOptimizer
from distopt.schema.choices import packaged
from distopt.training.plan.budget import UNLIMITED
from distopt.training.spec.limits import Length
from distopt.training.spec.resolve import RunSpec


def by_key(config: Mapping[str, Any], data: Dataset | None) -> tuple[Mapping[str, Any], Dataset | None]:
    """Return the configuration with a worker for each key under `dataset.partition=key`, and the data.

    These warn if another number of workers was asked for.

    Raises:
        DataError: the data have no keys.
    """
    if data is None or config["dataset"]["partition"] != "key":
        return config, data
    count, asked = len(users(data.keys)), config["workers"]
    if asked not in (count, packaged("config")["workers"]):
        words = f"workers={asked} is not used: dataset.partition=key makes {count:,} clients, one for each key"
        data = data._replace(warnings=tuple(dict.fromkeys((*data.warnings, words))))
    return {**config, "workers": count}, data


def divide(
    spec: RunSpec, data: Dataset | None, workers: int, samples: int | None = None
) -> tuple[list[np.ndarray], np.ndarray]:
    """Deal the training samples to the workers and turn the budget into local steps.

    The honest workers share all samples, as in published benchmarks of robust aggregation. Each attacker gets a random
    shard of their mean size. Attackers take their part of the epochs, so that their number does not change the steps.

    With a number of `samples`, as in a prediction, the shards are even and have only their lengths.

    Returns:
        One array of indices per worker, and the local steps of each, int64, shape (n,).

    Raises:
        ConfigError: fewer samples than shards, or a budget that such data do not have.
    """
    inputs = spec.inputs
    total = samples or (data.size if data else 0)
    shared = inputs.partition == "shared"  # every worker holds all samples, and takes its part of the budget
    borrowers = list_borrowers(spec, workers)
    honest = workers - len(borrowers)
    if data is None or samples:
        small, rest = (total, 0) if shared else divmod(total, honest)
        longer = np.broadcast_to(np.int32(0), small + 1)
        shards = [longer] * rest + [longer[:small]] * (honest - rest)
        borrowed = [longer[:small]] * len(borrowers)
    else:
        shards = partition(total, data.keys, honest, inputs.partition, inputs.dataset.alpha, spec.seed)
        borrowed = draw_shards(total, total // honest, len(borrowers), spec.seed)
    for worker, shard in zip(borrowers, borrowed, strict=True):
        shards.insert(worker, shard)
    sizes = [-(-total // workers)] * workers if shared else [-(-len(shard) * honest // workers) for shard in shards]
    tokens = data.shape[0] if data and data.kind == "tokens" else None
    return shards, steps_of(spec.limits.length, inputs.batch_size, tokens, sizes)


def list_borrowers(spec: RunSpec, workers: int) -> tuple[int, ...]:
    """Return the attackers that get no part of the partition, and borrow samples of the honest workers; ordered.

    There are none where each worker is a user with samples of its own, or where nobody is honest.
    """
    if not spec.inputs.attackers_borrow_samples:
        return ()
    attacking = attackers(spec.recipe.attack, workers)
    return attacking if len(attacking) < workers else ()


def list_own_shards(spec: RunSpec, shards: list[np.ndarray]) -> list[np.ndarray]:
    """Return the shards without borrowed samples, so that no sample is in two of them."""
    borrowers = list_borrowers(spec, len(shards))
    return [shard[:0] if worker in borrowers else shard for worker, shard in enumerate(shards)]


def steps_of(length: Length | None, batch_size: int, tokens: int | None, sizes: list[int]) -> np.ndarray:
    """Return the local steps of each worker, int64, shape (n,).

    Args:
        length: of the run; tokens are divided evenly.
        batch_size: of a local step.
        tokens: T, predicted in each sample; None if samples are no texts.
        sizes: samples of each worker's shard, 0 without data.

    Raises:
        ConfigError: a budget in tokens for samples that have none.
    """
    workers = len(sizes)
    match length:
        case Length("steps", steps):
            return np.full(workers, steps, np.int64)
        case Length("tokens", total):
            if tokens is None:
                raise ConfigError(f"tokens={total}: the data are no text; set epochs or steps instead")
            steps = -(-total // (tokens * batch_size * workers))
            if steps > UNLIMITED:
                raise ConfigError(
                    f"tokens={total}: that is {steps:,} steps of each worker, and {UNLIMITED:,} are the most; "
                    "take fewer tokens or a larger batch_size"
                )
            return np.full(workers, steps, np.int64)
        case Length("epochs", epochs) if any(sizes):
            return np.array([steps_for(size, epochs, batch_size) for size in sizes], np.int64)
    return np.full(workers, UNLIMITED, np.int64)


def count_covering_window(samples: int, portions: int, batch_size: int) -> int:
    """Return the fewest batches of a portion with which all portions together take every sample."""
    return max(1, -(-samples // (portions * batch_size)))


def cover_data(spec: RunSpec, optimizer: DistributedOptimizer, samples: int) -> RunSpec:
    """Return the decisions with the window that `optimizer.window=null` stands for, where a window is a portion."""
    passes = optimizer.worker.steps.passes
    if passes is None or spec.config["optimizer"]["window"] is not None:
        return spec
    window = count_covering_window(samples, passes.portions, spec.inputs.batch_size)
    return spec._replace(limits=spec.limits._replace(window=window))


def whole_portions(budget: np.ndarray, optimizer: DistributedOptimizer, window: int) -> np.ndarray:
    """Return the local steps of each worker, rounded up to whole windows where a window is a portion of the data."""
    return -(-budget // window) * window if optimizer.worker.steps.passes else budget
