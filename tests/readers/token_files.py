"""Small files of tokens."""

from pathlib import Path
from typing import Any

import numpy as np


def llm_c(tokens: Any, magic: int = 20240520, version: int = 1, count: int | None = None, dtype: str = "<u2") -> bytes:
    """A file as `write_datafile` of llm.c writes it."""
    header = np.zeros(256, "<i4")
    header[:3] = magic, version, len(tokens) if count is None else count
    return header.tobytes() + np.asarray(tokens, dtype).tobytes()


def write_shards(train: int, validation: int) -> None:
    """Write so many random tokens into `data/`, with the names of llm.c's shards."""
    Path("data").mkdir()
    generator = np.random.default_rng(0)
    for name, count in {"val_000000": validation, "train_000001": train // 2, "train_000002": train // 2}.items():
        Path(f"data/fineweb_{name}.bin").write_bytes(llm_c(generator.integers(256, size=count, dtype=np.uint16)))
