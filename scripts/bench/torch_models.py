"""The small PyTorch models of the benchmarks."""

from typing import Any

from torch import nn


def mlp(in_features: int, classes: int) -> Any:
    """Return an MLP with two hidden layers."""
    return nn.Sequential(
        nn.Linear(in_features, 256), nn.ReLU(), nn.Linear(256, 256), nn.ReLU(), nn.Linear(256, classes)
    )


def cnn(classes: int) -> Any:
    """Return a CNN for 28 × 28 images with batch normalization and dropout."""
    sizes = ((1, 32), (32, 64))
    blocks = [(nn.Conv2d(a, b, 3, padding=1), nn.BatchNorm2d(b), nn.ReLU(), nn.MaxPool2d(2)) for a, b in sizes]
    head = nn.Flatten(), nn.Dropout(0.25), nn.Linear(64 * 7 * 7, classes)
    return nn.Sequential(*(layer for block in blocks for layer in block), *head)


def _normalized_convolution(inputs: int, outputs: int, size: int = 3, stride: int = 1) -> Any:
    return nn.Sequential(nn.Conv2d(inputs, outputs, size, stride, size // 2, bias=False), nn.GroupNorm(2, outputs))


class ResidualBlock(nn.Module):
    """Two convolutions beside a shortcut. A block that widens the image's channels halves its size."""

    def __init__(self, inputs: int, outputs: int) -> None:
        super().__init__()
        stride = outputs // inputs
        self.first = _normalized_convolution(inputs, outputs, stride=stride)
        self.second = _normalized_convolution(outputs, outputs)
        self.shortcut = nn.Identity() if stride == 1 else _normalized_convolution(inputs, outputs, 1, stride)

    def forward(self, x: Any) -> Any:
        """Return the block's outputs."""
        return (self.shortcut(x) + self.second(self.first(x).relu())).relu()


def resnet(classes: int) -> Any:
    """Return a ResNet-8 with group normalization, for grey images."""
    blocks = [ResidualBlock(*widths) for widths in ((16, 16), (16, 32), (32, 64))]
    head = nn.AdaptiveAvgPool2d(1), nn.Flatten(), nn.Linear(64, classes)
    return nn.Sequential(_normalized_convolution(1, 16), nn.ReLU(), *blocks, *head)
