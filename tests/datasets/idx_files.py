"""Small files in the IDX format."""

import struct

import numpy as np

RNG = np.random.default_rng(0)


def encoded(values: np.ndarray) -> bytes:
    return struct.pack(f">HBB{values.ndim}I", 0, 8, values.ndim, *values.shape) + values.astype(np.uint8).tobytes()


def contents() -> dict[str, bytes]:
    parts = {}
    for part, size in (("train", 30), ("t10k", 20)):
        parts[f"{part}-images-idx3-ubyte"] = encoded(RNG.integers(0, 256, (size, 28, 28)))
        parts[f"{part}-labels-idx1-ubyte"] = encoded(np.arange(size) % 10)
    return parts
