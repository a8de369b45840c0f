"""Small files of tokens."""

from typing import Any

import numpy as np


def llm_c(tokens: Any, magic: int = 20240520, version: int = 1, count: int | None = None, dtype: str = "<u2") -> bytes:
    """A file as `write_datafile` of llm.c writes it."""
    header = np.zeros(256, "<i4")
    header[:3] = magic, version, len(tokens) if count is None else count
    return header.tobytes() + np.asarray(tokens, dtype).tobytes()
