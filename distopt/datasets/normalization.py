"""Normalization of the built-in images, per channel: x' = (x − mean) / std, of pixels x in [0, 1]."""

from typing import Any

import numpy as np

from distopt.datasets.dataset import Dataset
from distopt.datasets.inherited import Source
from distopt.datasets.mapped import chunks
from distopt.errors import DataError


def normalize_images(data: Dataset, setting: Any, source: Source | None = None) -> Dataset:
    """Return data with normalized pixels.

    Args:
        data: images with their channels last, or without an axis of channels.
        setting: `dataset.normalize`: false, true for the statistics of the training part, or [mean, std].
        source: the preprocessing of a trained model, whose mean and standard deviation replace those of the setting.

    Raises:
        DataError: the setting has values for another number of channels.
    """
    channels = data.shape[-1] if len(data.shape) == 3 else 1
    inherited = _read_inherited(source, channels)
    statistics = _choose_statistics(data.train[0], setting, channels) if setting else None
    if source and source.encoding.arrays and (inherited is None) != (statistics is None):
        warning = f"{source.setting}: only one of the two runs normalizes its images; make dataset.normalize equal"
        data = data._replace(warnings=(*data.warnings, warning))
    if statistics is None:
        return data
    if source and inherited is not None:
        if setting is not True and not np.allclose(inherited, statistics):
            warning = (
                f"dataset.normalize={setting} is not used: the trained model has {inherited.round(4).tolist()}; "
                "set refit_preprocessing=true"
            )
            data = data._replace(warnings=(*data.warnings, warning))
        statistics = inherited
    mean, std = statistics.astype(np.float32)
    train, validation = (((x - mean) / std, y) for x, y in (data.train, data.validation))
    return data._replace(train=train, validation=validation).encoded(mean=statistics[0], std=statistics[1])


def _read_inherited(source: Source | None, channels: int) -> np.ndarray | None:
    """Return mean and standard deviation of a trained model, shape (2, channels); None if it has none by channel."""
    if source is None or source.encoding.mean is None or source.encoding.std is None:
        return None
    statistics = np.stack([source.encoding.mean, source.encoding.std])
    return statistics if statistics.shape == (2, channels) else None


def _choose_statistics(images: np.ndarray, setting: Any, channels: int) -> np.ndarray:
    """Return mean and standard deviation, float64 of shape (2, channels); raises DataError."""
    if setting is True:
        return _measure_statistics(images, channels)
    if any(np.size(values) not in (1, channels) for values in setting):
        raise DataError(
            f"dataset.normalize={setting}: the images have {channels} channel(s); give one mean and one standard "
            "deviation, or one of each per channel"
        )
    return np.stack([np.broadcast_to(np.asarray(values, np.float64), channels) for values in setting])


def _measure_statistics(images: np.ndarray, channels: int) -> np.ndarray:
    """Return mean and standard deviation over all images and positions; a constant channel is only centered."""
    sums = np.zeros((2, channels))
    for _, chunk in chunks(images):
        values = chunk.reshape(-1, channels).astype(np.float64)
        sums += [values.sum(axis=0), np.square(values).sum(axis=0)]
    mean, mean_square = sums / (images.size // channels)
    variance = mean_square - mean**2
    return np.stack([mean, np.sqrt(np.where(variance > 1e-12, variance, 1))])
