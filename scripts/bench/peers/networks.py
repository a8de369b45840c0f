"""distopt's default models in PyTorch, with the same parameter counts and initial scales."""

import math
from itertools import pairwise
from typing import Any

import torch
from torch import nn
from torch.nn import functional

from scripts.bench.peers.work import CLASSES, CONTEXT

WIDTH, HEADS, LAYERS, BYTES, EPSILON = 64, 4, 2, 256, 1e-6


def _linear(inputs: int, outputs: int, spread: float | None = None) -> Any:
    """Return a layer with a bias and LeCun's initial values, or without one and with a given spread."""
    layer = nn.Linear(inputs, outputs, bias=spread is None)
    with torch.no_grad():
        layer.weight.normal_(0, spread or 1 / math.sqrt(inputs))
        if layer.bias is not None:
            layer.bias.zero_()
    return layer


def mlp(*sizes: int) -> Any:
    """Return dense layers with ReLUs between them."""
    first, *others = (_linear(*pair) for pair in pairwise(sizes))
    return nn.Sequential(first, *(part for layer in others for part in (nn.ReLU(), layer)))


class GPT(nn.Module):
    """`model=gpt`, with fused causal attention."""

    def __init__(self) -> None:
        super().__init__()
        self.embedding, self.positions = _linear(WIDTH, BYTES, 0.02), nn.Parameter(torch.randn(CONTEXT, WIDTH) * 0.02)
        sizes = (1, 3, 0.02), (1, 1, 0.01), (1, 4, 0.02), (4, 1, 0.01)
        self.layers: Any = nn.ModuleList(
            nn.ModuleList(_linear(a * WIDTH, b * WIDTH, spread) for a, b, spread in sizes) for _ in range(LAYERS)
        )
        self.norms = nn.ModuleList(nn.LayerNorm(WIDTH, EPSILON, bias=False) for _ in range(2 * LAYERS + 1))

    def forward(self, tokens: Any) -> Any:
        """Return the logits of the next tokens."""
        h, norms = functional.embedding(tokens, self.embedding.weight) + self.positions, iter(self.norms)
        for inwards, outwards, up, down in self.layers:
            q, k, v = inwards(next(norms)(h)).view(*tokens.shape, 3, HEADS, -1).permute(2, 0, 3, 1, 4).unbind()
            attended = functional.scaled_dot_product_attention(q, k, v, is_causal=True)
            h = h + outwards(attended.permute(0, 2, 1, 3).reshape(h.shape))
            h = h + down(functional.gelu(up(next(norms)(h)), approximate="tanh"))
        return self.embedding(next(norms)(h))


class ResNet(nn.Module):
    """`model=resnet`: two residual blocks with group normalization."""

    def __init__(self) -> None:
        super().__init__()
        self.units: Any = nn.ModuleList()
        for inputs, outputs, gain in (1, 16, 1), (16, 16, 1), (16, 16, 0), (16, 32, 1), (32, 32, 0):
            convolution = nn.Conv2d(inputs, outputs, 3, stride=1 + (outputs == 2 * inputs), padding=1, bias=False)
            norm = nn.GroupNorm(outputs // 8, outputs, EPSILON)
            nn.init.normal_(convolution.weight, std=math.sqrt(2 / (9 * inputs)))
            nn.init.constant_(norm.weight, gain)
            self.units.append(nn.Sequential(convolution, norm))
        self.head = _linear(32, CLASSES)

    def forward(self, images: Any) -> Any:
        """Return the logits."""
        stem, a, b, c, d = self.units
        h = stem(images[:, None]).relu()
        h = (h + b(a(h).relu())).relu()
        shortcut = h[:, :, ::2, ::2]
        h = (torch.cat([shortcut, torch.zeros_like(shortcut)], dim=1) + d(c(h).relu())).relu()
        return self.head(h.mean(dim=(2, 3)))


NETWORKS = {
    "mlp": lambda: mlp(64, 64, CLASSES),
    "mlp_thesis": lambda: mlp(784, 1000, 2000, 1000, CLASSES),
    "gpt": GPT,
    "resnet": ResNet,
}
