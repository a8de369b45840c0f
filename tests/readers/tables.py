"""Small tables, saved and loaded as data sets."""

from pathlib import Path
from typing import Any

import numpy as np
import pandas as pd

from distopt import datasets

RNG = np.random.default_rng(0)


def table(rows: int = 40) -> pd.DataFrame:
    return pd.DataFrame(
        {
            "width": RNG.normal(5, 2, rows),
            "count": np.arange(rows),
            "label": np.array(["owl", "cat"])[np.arange(rows) % 2],
            "note": "x",
            "flat": 1.5,
        }
    )


def save(frame: pd.DataFrame, path: Path) -> str:
    frame.to_csv(path, index=False) if path.suffix == ".csv" else frame.to_parquet(path)
    return str(path)


def load(name: str, **settings: Any) -> datasets.Dataset:
    loaded = datasets.load({"name": name, **settings})
    assert loaded is not None
    return loaded
