"""The models as a user would write them in PyTorch. distopt also trains them, converted."""

from itertools import pairwise
from typing import Any

from torch import nn
from torch.nn import functional


class Block(nn.Module):
    """Causal attention and a perceptron, each after a norm."""

    def __init__(self, width: int, heads: int) -> None:
        super().__init__()
        self.heads = heads
        self.norms = nn.ModuleList(nn.LayerNorm(width, bias=False) for _ in range(2))
        self.qkv = nn.Linear(width, 3 * width, bias=False)
        self.out = nn.Linear(width, width, bias=False)
        self.up = nn.Linear(width, 4 * width, bias=False)
        self.down = nn.Linear(4 * width, width, bias=False)

    def forward(self, x: Any) -> Any:
        """Map the residual stream to itself."""
        parts = self.qkv(self.norms[0](x)).chunk(3, dim=-1)
        q, k, v = (part.unflatten(-1, (self.heads, -1)).transpose(1, 2) for part in parts)
        x = x + self.out(functional.scaled_dot_product_attention(q, k, v, is_causal=True).transpose(1, 2).flatten(2))
        return x + self.down(functional.gelu(self.up(self.norms[1](x)), approximate="tanh"))


class GPT(nn.Module):
    """The architecture of `model=gpt`."""

    def __init__(
        self, vocab_size: int = 256, block_size: int = 64, width: int = 64, layers: int = 2, heads: int = 2
    ) -> None:
        super().__init__()
        self.tokens = nn.Embedding(vocab_size, width)
        self.places = nn.Embedding(block_size, width)
        self.blocks = nn.Sequential(*(Block(width, heads) for _ in range(layers)))
        self.norm = nn.LayerNorm(width, bias=False)
        for parameter in self.parameters():
            if parameter.ndim == 2:
                nn.init.normal_(parameter, std=0.02)

    def forward(self, tokens: Any) -> Any:
        """Return the logits of the next tokens."""
        x = self.tokens(tokens) + self.places.weight[: tokens.shape[1]]
        return functional.linear(self.norm(self.blocks(x)), self.tokens.weight)


def _convolve_and_normalize(before: int, after: int, stride: int = 1) -> list[Any]:
    return [nn.Conv2d(before, after, 3, stride, 1, bias=False), nn.GroupNorm(8, after)]


class Residual(nn.Module):
    """Two convolutions beside a shortcut; a block that doubles the channels halves the resolution."""

    def __init__(self, before: int, after: int) -> None:
        super().__init__()
        stride = after // before
        first, second = _convolve_and_normalize(before, after, stride), _convolve_and_normalize(after, after)
        self.body = nn.Sequential(*first, nn.ReLU(), *second)
        self.skip = nn.Identity() if stride == 1 else nn.Conv2d(before, after, 1, stride, bias=False)

    def forward(self, x: Any) -> Any:
        """Return the block's outputs."""
        return functional.relu(self.body(x) + self.skip(x))


class ResNet(nn.Sequential):
    """A residual network for images of 32×32 in ten classes."""

    def __init__(self, width: int = 16, blocks: int = 3, stages: int = 3) -> None:
        widths = [width] + [width * 2 ** (block // blocks) for block in range(stages * blocks)]
        residuals = [Residual(before, after) for before, after in pairwise(widths)]
        head = nn.AdaptiveAvgPool2d(1), nn.Flatten(), nn.Linear(widths[-1], 10)
        super().__init__(*_convolve_and_normalize(3, width), nn.ReLU(), *residuals, *head)
