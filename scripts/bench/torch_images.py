"""The model and the data set of `augmented`."""

from pathlib import Path

import numpy as np
import torch
from PIL import Image
from torch import nn


class Pictures(torch.utils.data.Dataset[tuple[torch.Tensor, int]]):
    """JPEG files of 40 × 40 pixels, randomly cropped to 32 × 32, flipped and normalized."""

    def __init__(self, folder: str, size: int) -> None:
        self._folder, self._size = Path(folder), size

    def __len__(self) -> int:
        return self._size

    def __getitem__(self, index: int) -> tuple[torch.Tensor, int]:
        left, top = torch.randint(9, (2,)).tolist()
        with Image.open(self._folder / f"{index}.jpg") as image:
            x = torch.from_numpy(np.array(image.crop((left, top, left + 32, top + 32)))).permute(2, 0, 1)
        return ((x.flip(2) if torch.rand(()) < 0.5 else x) / 255 - 0.5) / 0.25, index % 10


def cnn() -> nn.Module:
    """Return two convolutions and two dense layers."""
    blocks = [layer for n, m in ((3, 16), (16, 32)) for layer in (nn.Conv2d(n, m, 3), nn.ReLU(), nn.MaxPool2d(2))]
    return nn.Sequential(*blocks, nn.Flatten(), nn.Linear(32 * 6 * 6, 128), nn.ReLU(), nn.Linear(128, 10))
