"""Folders of small images."""

from pathlib import Path

import numpy as np
from PIL import Image


def pictured(folder, count=10, size=None):
    """Write noisy images, blue ones and red ones, by default of different sizes; return their paths."""
    rng, paths = np.random.default_rng(count), []
    for name, colour in (("blue", (0, 0, 150)), ("red", (150, 0, 0))):
        Path(folder, name).mkdir(parents=True)
        for i in range(count):
            pixels = rng.integers(100, size=(*(size or (12, 12 + i)), 3)) + colour
            paths.append(Path(folder, name, f"{i}.{('png', 'JPG')[i % 2]}"))
            Image.fromarray(pixels.astype(np.uint8)).save(paths[-1])
    return paths


def read(path):
    with Image.open(path) as image:
        return image.copy()
