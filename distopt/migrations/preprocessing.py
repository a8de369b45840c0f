"""The preprocessing of earlier releases, as arrays by the names of `Encoding`."""

from collections.abc import Mapping
from typing import Any

import numpy as np

from distopt.migrations.settings import is_older


def upgrade_preprocessing(
    arrays: Mapping[str, np.ndarray], config: Mapping[str, Any], info: Mapping[str, Any]
) -> dict[str, np.ndarray]:
    """Return a run's stored preprocessing with how its files were read, which was only in its other files."""
    settings = config.get("dataset", {})
    added: dict[str, np.ndarray] = {}
    if "columns" in arrays:
        dialect = (info.get("detected") or {}).get("file", {})
        added["na_values"] = np.array([*map(str, settings.get("na_values") or ())], str)
        added["keep_default_na"] = np.asarray(settings.get("keep_default_na", True))
        added["decimal"] = np.asarray(dialect.get("decimal", "."))
        if charset := dialect.get("encoding"):
            added["charset"] = np.asarray(charset)
        if separator := dialect.get("sep", dialect.get("format")):
            added["separator"] = np.asarray(separator)
    elif "brightest" in arrays and settings.get("name") == "images" and info.get("shape"):
        added["image_shape"] = np.array(info["shape"])
    return {**added, **arrays}


def scaled_indicators(config: Mapping[str, Any]) -> bool:
    """Return whether a run standardized a table's features of 0 and 1 like all others, if it standardized any."""
    return is_older(config, than="0.8")


def scale_indicators(
    mean: np.ndarray, std: np.ndarray, remaining_mean: np.ndarray, remaining_std: np.ndarray
) -> tuple[np.ndarray, np.ndarray]:
    """Return the mean and standard deviation of such a run, given today's and the moments that these leave."""
    is_indicator = (mean == 0) & (std == 1)
    return np.where(is_indicator, remaining_mean, mean), np.where(is_indicator, remaining_std, std)
