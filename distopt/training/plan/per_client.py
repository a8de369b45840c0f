"""Evaluation of one model on the samples of each client, as `evaluate.clients` asks for."""

import math
from collections.abc import Iterable, Mapping, Sequence
from typing import Any

import jax
import jax.numpy as jnp
import numpy as np

from distopt.datasets import Dataset
from distopt.datasets.dataset import length
from distopt.datasets.partition import held_out_owners
from distopt.metrics.clients import worst_tenth
from distopt.records import CLIENT_MEAN, WORST_TENTH, Metric
from distopt.rules import DistributedOptimizer, Params
from distopt.schema.dataset import SCHEMES
from distopt.tasks import Batch, ModelState, Sums, Task
from distopt.training.spec.resolve import RunSpec
from distopt.trees import Chunks

ROOM = 2**24  # numbers in the sums of single samples that are held at a time


def obstacle(spec: RunSpec, optimizer: DistributedOptimizer) -> str | None:
    """Return why clients cannot be evaluated; None if they can."""
    if spec.inputs.dataset.name == "none" or spec.inputs.partition == "shared":
        return "clients have no samples of their own"
    if optimizer.result and optimizer.result.members:
        return f"optimizer={spec.recipe.optimizer.name} trains no common model"
    return "model.statistics=local gives no common model" if spec.recipe.has_local_statistics else None


def wanted(spec: RunSpec, optimizer: DistributedOptimizer) -> bool:
    """Return whether clients are evaluated; by default they are where each is a user."""
    return spec.limits.evaluation.of_clients and obstacle(spec, optimizer) is None


def metrics_of(spec: RunSpec, optimizer: DistributedOptimizer, metrics: Sequence[Metric]) -> tuple[Metric, ...]:
    """Return what summaries and figures show: the clients' mean and worst tenth in the primary metric."""
    prefixes = (CLIENT_MEAN, WORST_TENTH) if wanted(spec, optimizer) else ()
    return tuple(metrics[0].add_prefix(prefix) for prefix in prefixes)


def owners(data: Dataset, shards: list[np.ndarray], scheme: str) -> dict[str, np.ndarray]:
    """Return by split the client of each sample, given the partition; −1: it is nobody's."""
    train = np.full(data.size, -1, np.int32)
    train[np.concatenate(shards)] = np.repeat(np.arange(len(shards)), [len(shard) for shard in shards])
    held_out, keys, size = data.validation_keys, data.keys, length(data.validation)
    if keys is not None and held_out is None and data.kind == "classes" and np.array_equal(keys[:], data.train[1][:]):
        held_out = data.validation[1]
    if keys is None or held_out is None:  # they are cut in proportion, unless shards differ by what is not known
        keys, held_out = (
            np.zeros(data.size, np.int32),
            np.full(size, -1 if SCHEMES[scheme].is_by_label else 0, np.int32),
        )
    return {"train": train, "validation": held_out_owners(shards, keys[:], held_out[:])}


def add_up(task: Task, params: Params, state: ModelState, batch: Batch, owner: jax.Array, total: Sums) -> Sums:
    """Return the sums of each client, leading axis n, with those of a batch added; pure."""

    def one(sample: Batch) -> Sums:
        alone = jax.tree.map(lambda leaf: leaf[None], sample)
        return task.measure(task.forward(params, state, alone, None)[0], alone)

    sums = jax.vmap(one)(batch)
    rows = jnp.where(owner < 0, len(jax.tree.leaves(total)[0]), owner)  # beyond the end `at` drops them
    return jax.tree.map(lambda all_, each: all_.at[rows].add(each, mode="drop"), total, {k: sums[k] for k in total})


class PerClient:
    """Measures a model on the evaluated samples of each client.

    Args:
        task: what is measured.
        program: `add_up`, compiled for it.
        clients: n.
        owners: by split, the client of each evaluated sample.
    """

    def __init__(self, task: Task, program: Any, clients: int, owners: Mapping[str, np.ndarray]) -> None:
        self._task, self._program, self._clients, self._owners = task, program, clients, owners
        self._at_once = max(1, ROOM // sum(leaf.size for leaf in jax.tree.leaves(task.no_sums())))

    def table(self, split: str, params: Params, state: ModelState, data: Iterable[Batch]) -> dict[str, np.ndarray]:
        """Return `samples` and each metric by client, shape (n,); NaN for a client without samples in this split."""
        owner, first = self._owners[split], 0
        total = jax.tree.map(lambda leaf: jnp.zeros((self._clients, *leaf.shape)), self._task.no_sums())
        for chunk in data:
            for batch in [chunk] if length(chunk) <= self._at_once else Chunks(chunk, self._at_once):
                total = self._program(params, state, batch, owner[first : first + length(batch)], total)
                first += length(batch)
        samples = np.bincount(owner[owner >= 0], minlength=self._clients)
        measured = jax.vmap(lambda sums: self._task.measured(sums, jnp))(total)
        return {"samples": samples} | {
            name: np.where(samples > 0, np.asarray(measured[name], np.float64), np.nan)
            for name, *_ in self._task.metrics
        }

    def columns(self, split: str, params: Params, state: ModelState, data: Iterable[Batch]) -> dict[str, float]:
        """Return of each metric the mean over the clients that have a value, and that over their worst tenth."""
        table, found = self.table(split, params, state, data), {}
        for metric in self._task.metrics:
            name = metric.name
            values = table[name][~np.isnan(table[name])]
            found[f"{CLIENT_MEAN}{name}"] = float(values.mean()) if len(values) else math.nan
            found[f"{WORST_TENTH}{name}"] = worst_tenth(values, metric.better) if metric.is_directed else math.nan
        return found
