"""A user's data set whose samples are blocks of tokens, for `dataset.kind=tokens`."""

from collections.abc import Sequence
from typing import Any

import numpy as np

from distopt.datasets.dataset import Dataset, length
from distopt.datasets.held_out import Holdout, Split
from distopt.datasets.notes import Notes
from distopt.datasets.raw import RawSamples
from distopt.errors import DataError
from distopt.readers.objects.collation import described
from distopt.readers.objects.on_demand import probe
from distopt.readers.objects.source import ObjectSpec, Source, asked
from distopt.settings import MOST
from distopt.system.files import digest
from distopt.system.files.untrusted import need
from distopt.tasks.fields import Field

FROZEN = (
    "augmentation is frozen: each sample is read once, and all epochs see that draw. For fresh draws set "
    "dataset.kind=arrays, with a loss of your own"
)


def read(spec: ObjectSpec, sources: Sequence[Source], notes: Notes) -> RawSamples:
    """Stack the blocks, of which the last are held out; raises DataError."""
    if spec.key is not None:
        raise DataError(f"dataset.key={spec.key}: blocks of tokens have no fields; set dataset.kind=arrays")
    factory = spec.options.factory
    parts = [_tokens(source) for source in sources]
    largest = max(int(blocks.max()) for blocks in parts)
    vocabulary = spec.options.vocabulary or largest + 1
    if largest >= vocabulary:
        raise DataError(f"dataset.factory={factory}: holds the token {largest}, beyond dataset.vocabulary={vocabulary}")
    shape = parts[0].shape[1:]
    if parts[-1].shape[1:] != shape:
        raise DataError(f"{factory}: training samples of shape {shape}, validation of {parts[-1].shape[1:]}")
    if spec.options.augmentation != "frozen" and probe(sources[0], [Field("x", (), "int64", shape)]).random:
        notes.warn(f"{sources[0].where}: with dataset.kind=tokens random {FROZEN}")

    def assemble(split: Split) -> Dataset:
        context = shape[0] - 1
        train = f"{length(split.train):,} blocks of {context} tokens to train on"
        validation = f"{length(split.validation):,} to validate on"
        validation = f"the last {validation}" if split.rows else f"{validation}, of a data set of their own"
        notes.describe(f"{factory}: tokens 0 to {largest}; {train}, {validation}")
        content = digest.of_arrays([*split.train, *split.validation])
        return Dataset(spec.name, split.train, split.validation, (context,), vocabulary, "tokens", content=content)

    return RawSamples([(blocks,) for blocks in parts], assemble, Holdout(factory, from_end=True))


def _tokens(source: Source) -> np.ndarray:
    """Return blocks of tokens, shape (N, T + 1)."""
    where, blocks = source.where, np.empty(0, np.int32)
    for i, sample in enumerate(each for numbers in source.stretches() for each in source.read(numbers)):
        values = asked(f"{where}: sample {i} is no array", np.asarray, sample)
        if values.dtype.kind not in "iu":
            raise DataError(f"{where}: sample {i} is {described(sample)}; return numbers")
        if i == 0:
            blocks = _room((source.size, *values.shape), values.dtype if values.itemsize < 4 else np.int32, where)
        if values.shape != blocks.shape[1:] or values.ndim != 1 or len(values) < 2:
            raise DataError(
                f"{where}: sample {i} has the shape {values.shape}, that of sample 0 {blocks.shape[1:]}; return the "
                "same number of tokens each time, at least 2"
            )
        most = min(int(np.iinfo(blocks.dtype).max), MOST - 1)
        if values.min() < 0 or values.max() > most:
            raise DataError(
                f"{where}: sample {i} holds the tokens {values.min()} to {values.max()}; return 0 to {most} of the "
                f"type of sample 0, {blocks.dtype}"
            )
        blocks[i] = values
    return blocks


def _room(shape: tuple[int, ...], dtype: Any, where: str) -> np.ndarray:
    try:
        need(int(np.prod(shape, dtype=np.int64)) * np.dtype(dtype).itemsize, f"an array of {shape[0]:,} samples")
        return np.empty(shape, dtype)
    except MemoryError as error:
        raise DataError(f"{where}: {error}") from error
