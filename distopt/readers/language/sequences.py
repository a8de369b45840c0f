"""Padded blocks of tokens with weights, each of which may belong to a user."""

from collections.abc import Sequence
from typing import Any

import numpy as np

from distopt.datasets.dataset import Dataset, Samples, length
from distopt.datasets.held_out import Holdout, Split
from distopt.datasets.notes import Notes
from distopt.datasets.raw import RawSamples
from distopt.datasets.spec import DataSpec
from distopt.readers.labelled import attach_keys, number_keys


def collect_sequences(
    parts: Sequence[Samples], users: Sequence[np.ndarray | None], vocabulary: int, spec: DataSpec[Any], notes: Notes
) -> RawSamples:
    """Return raw samples of each file's (blocks, weights) and `dataset.key`; every user has the same share held out."""

    def assemble(split: Split) -> Dataset:
        notes.describe(split.describe())
        data = Dataset(spec.name, split.train, split.validation, split.train[1].shape[1:], vocabulary, "tokens")
        return attach_keys(data, users, split, spec, notes)

    strata = number_keys(users[0], length(parts[0]), spec, spec.file.path)
    return RawSamples(parts, assemble, Holdout(spec.file.path, strata))
