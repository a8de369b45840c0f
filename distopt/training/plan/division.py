"""Dividing a run among its workers: which samples a worker draws from, and how many local steps it takes."""

from collections.abc import Mapping
from typing import Any

import numpy as np

from distopt.compat.corrections import HONEST_SHARDS
from distopt.datasets import Dataset
from distopt.datasets.partition import draw_shards, partition, users
from distopt.datasets.sampler import steps_for
from distopt.errors import ConfigError
from distopt.optimizers.robust import attackers
from distopt.rules import DistributedOptimizer
from distopt.schema.choices import packaged
from distopt.settings import flat
from distopt.training.plan.budget import UNLIMITED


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
    config: Mapping[str, Any], data: Dataset | None, workers: int, samples: int | None = None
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
    settings, total = config["dataset"], samples or (data.size if data else 0)
    shared = settings.get("partition") == "shared"  # every worker holds all samples, and takes its part of the budget
    borrowers = list_borrowers(config, workers)
    honest = workers - len(borrowers)
    if data is None or samples:
        small, rest = (total, 0) if shared else divmod(total, honest)
        longer = np.broadcast_to(np.int32(0), small + 1)
        shards = [longer] * rest + [longer[:small]] * (honest - rest)
        borrowed = [longer[:small]] * len(borrowers)
    else:
        shards = partition(total, data.keys, honest, settings["partition"], settings.get("alpha", 1.0), config["seed"])
        borrowed = draw_shards(total, total // honest, len(borrowers), config["seed"])
    for worker, shard in zip(borrowers, borrowed, strict=True):
        shards.insert(worker, shard)
    sizes = [-(-total // workers)] * workers if shared else [-(-len(shard) * honest // workers) for shard in shards]
    return shards, steps_of(config, data.shape[0] if data and data.kind == "tokens" else None, sizes)


def list_borrowers(config: Mapping[str, Any], workers: int) -> tuple[int, ...]:
    """Return the attackers that get no part of the partition, and borrow samples of the honest workers; ordered.

    There are none where each worker is a user with samples of its own, or where nobody is honest.
    """
    if not (HONEST_SHARDS.is_in(config["release"]) and HONEST_SHARDS.concerns(flat(config))):
        return ()
    attacking = attackers(config["attack"], workers)
    return attacking if len(attacking) < workers else ()


def list_own_shards(config: Mapping[str, Any], shards: list[np.ndarray]) -> list[np.ndarray]:
    """Return the shards without borrowed samples, so that no sample is in two of them."""
    borrowers = list_borrowers(config, len(shards))
    return [shard[:0] if worker in borrowers else shard for worker, shard in enumerate(shards)]


def steps_of(config: Mapping[str, Any], tokens: int | None, sizes: list[int]) -> np.ndarray:
    """Return the local steps of each worker, int64, shape (n,), by the first of the budgets that is set.

    `steps` are those of each worker; `tokens` are those of all workers together, divided evenly; `epochs` are passes
    over each worker's shard.

    Args:
        config: with these budgets and the batch size.
        tokens: T, predicted in each sample; None if samples are no texts.
        sizes: samples of each worker's shard, 0 without data.

    Raises:
        ConfigError: a budget in tokens for samples that have none.
    """
    workers, batch = len(sizes), config["batch_size"]
    if config["steps"] is not None:
        return np.full(workers, config["steps"], np.int64)
    if config["tokens"] is not None:
        if tokens is None:
            raise ConfigError(f"tokens={config['tokens']}: the data are no text; set epochs or steps instead")
        steps = -(-config["tokens"] // (tokens * batch * workers))
        if steps > UNLIMITED:
            raise ConfigError(
                f"tokens={config['tokens']}: that is {steps:,} steps of each worker, and {UNLIMITED:,} are the most; "
                "take fewer tokens or a larger batch_size"
            )
        return np.full(workers, steps, np.int64)
    if config["epochs"] is None or not any(sizes):
        return np.full(workers, UNLIMITED, np.int64)
    return np.array([steps_for(size, config["epochs"], batch) for size in sizes], np.int64)


def whole_portions(budget: np.ndarray, optimizer: DistributedOptimizer, window: int) -> np.ndarray:
    """Return the local steps of each worker, rounded up to whole windows where a window is a portion of the data."""
    return -(-budget // window) * window if optimizer.worker.steps.passes else budget
