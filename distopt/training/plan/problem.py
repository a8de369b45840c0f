"""What a run trains: the model, the data and their shards."""

from collections.abc import Mapping
from typing import NamedTuple

import jax
import numpy as np

from distopt.datasets import Dataset
from distopt.datasets.encoding import Encoding
from distopt.rules.layout import NO_LAYOUT, Layout
from distopt.tasks import Task


class Problem(NamedTuple):
    """A model with its data."""

    dataset: Dataset | None
    model: Task
    shards: list[np.ndarray]  # per client, int32 indices into the training set; empty without data
    layout: Layout = NO_LAYOUT  # of the model's parameters, if anything reads it
    weights: Mapping[str, np.ndarray] | None = None  # that `init_from` names, or that a converted model starts from

    @property
    def train_samples(self) -> int | None:
        """The size of the training set."""
        return self.dataset.size if self.dataset else None

    @property
    def parameters(self) -> int:
        """d, the number of parameters."""
        params, _ = self.model.initial
        return sum(leaf.size for leaf in jax.tree.leaves(params))

    @property
    def without_samples(self) -> "Problem":
        """The problem without its large arrays."""
        dataset = self.dataset and self.dataset._replace(
            train=(), validation=(), keys=None, validation_keys=None, key_names=None, teacher=None, encoding=Encoding()
        )
        return self._replace(dataset=dataset, shards=[], weights=None)
