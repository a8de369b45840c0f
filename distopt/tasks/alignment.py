"""Arrays that a CPU device shares with NumPy."""

from typing import Any

import numpy as np

ALIGNMENT = 64  # bytes; on a CPU, JAX uses an array that is aligned so without a copy


def aligned(array: np.ndarray, dtype: Any = None) -> np.ndarray:
    """Return a contiguous copy that JAX can share."""
    dtype = np.dtype(dtype or array.dtype)
    room = np.empty(array.size * dtype.itemsize + ALIGNMENT, np.uint8)
    start = -room.ctypes.data % ALIGNMENT
    copy = room[start : start + array.size * dtype.itemsize].view(dtype).reshape(array.shape)
    copy[...] = array
    return copy
