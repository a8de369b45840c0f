"""The sources' networks, in PyTorch as there, so that they also have its initialization."""

from collections.abc import Sequence
from itertools import pairwise

import torch
from torch import nn


def build_mlp(*, sizes: Sequence[int]) -> nn.Module:
    """Return a multilayer perceptron with ReLU; `sizes` begins with the inputs and ends with the classes."""
    layers: list[nn.Module] = [nn.Flatten()]
    for inputs, outputs in pairwise(sizes):
        layers += [nn.Linear(inputs, outputs), nn.ReLU()]
    return nn.Sequential(*layers[:-1])


def build_cnn() -> nn.Module:
    """Return the MNIST network of the paper on bucketing. It has no activation after its second convolution."""
    return nn.Sequential(
        nn.Conv2d(1, 32, 3),
        nn.ReLU(),
        nn.Conv2d(32, 64, 3),
        nn.MaxPool2d(2),
        nn.Dropout2d(0.25),
        nn.Flatten(),
        nn.Linear(64 * 12 * 12, 128),
        nn.ReLU(),
        nn.Dropout(0.5),
        nn.Linear(128, 10),
    )


def _build_convolution(inputs: int, outputs: int, kernel: int, stride: int = 1) -> nn.Module:
    return nn.Sequential(nn.Conv2d(inputs, outputs, kernel, stride, kernel // 2, bias=False), nn.BatchNorm2d(outputs))


class Residual(nn.Module):
    """Two convolutions and a shortcut; a block that widens also halves height and width."""

    def __init__(self, inputs: int, outputs: int) -> None:
        super().__init__()
        stride = 1 if inputs == outputs else 2
        self.branch = nn.Sequential(
            _build_convolution(inputs, outputs, 3, stride), nn.ReLU(), _build_convolution(outputs, outputs, 3)
        )
        self.shortcut = nn.Identity() if stride == 1 else _build_convolution(inputs, outputs, 1, stride)

    def forward(self, x: torch.Tensor) -> torch.Tensor:
        """Return the sum of both paths after ReLU."""
        return torch.relu(self.branch(x) + self.shortcut(x))


def build_resnet18() -> nn.Module:
    """Return ResNet-18 for CIFAR-10, with 11,173,962 parameters."""
    blocks = [Residual(*widths) for widths in pairwise((64, 64, 64, 128, 128, 256, 256, 512, 512))]
    head = nn.AdaptiveAvgPool2d(1), nn.Flatten(), nn.Linear(512, 10)
    return nn.Sequential(_build_convolution(3, 64, 3), nn.ReLU(), *blocks, *head)
