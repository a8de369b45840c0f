"""Convolutions in the form that is fast on the device.

On a CPU those with a stride or few input channels are shifted slices and one matrix product, for the sake of their
gradients. For the others, and for evaluations, see
`distopt.training.plan.convolutions`.
"""

import flax.linen as nn
import jax
import jax.numpy as jnp
from flax.typing import Initializer

from distopt.tasks import tracing

NARROW = 8  # input channels below which XLA's convolution leaves a CPU's vector registers mostly empty


class Conv(nn.Module):
    """A two-dimensional convolution with a bias and zero padding that keeps the size, ⌈n / stride⌉.

    Parameters, initial values and results up to rounding are those of `flax.linen.Conv`.
    """

    features: int
    kernel: tuple[int, int] = (3, 3)
    stride: int = 1
    bias: bool = True
    kernel_init: Initializer = nn.initializers.lecun_normal()
    sliced: bool | None = None  # None: where that is faster

    @nn.compact
    def __call__(self, x: jax.Array) -> jax.Array:
        """Map images (batch, height, width, channels) to (batch, ⌈height / stride⌉, ⌈width / stride⌉, features)."""
        shape = (*self.kernel, x.shape[-1], self.features)
        kernel = self.param("kernel", self.kernel_init, shape)
        awkward = self.stride > 1 or x.shape[-1] < NARROW
        if not tracing.is_for_gpu() and awkward if self.sliced is None else self.sliced:
            y = by_slices(x, kernel, self.stride)
        else:
            strides, layout = (self.stride, self.stride), ("NHWC", "HWIO", "NHWC")
            y = jax.lax.conv_general_dilated(x, kernel, strides, "SAME", dimension_numbers=layout)
        return y + self.param("bias", nn.initializers.zeros_init(), (self.features,)) if self.bias else y


def by_slices(x: jax.Array, kernel: jax.Array, stride: int) -> jax.Array:
    """Return the convolution Σ_{ij} x[s·h + i, s·w + j] K[i, j]: each shift is a slice, all of them one product.

    Args:
        x: images, shape (batch, height, width, channels).
        kernel: K, shape (i, j, channels, features).
        stride: s.
    """
    sizes = [-(-n // stride) for n in x.shape[1:3]]
    pads = []
    for n, size, k in zip(x.shape[1:3], sizes, kernel.shape, strict=False):
        total = max((size - 1) * stride + k - n, 0)
        pads.append((total // 2, total - total // 2))
    x = jnp.pad(x, ((0, 0), *pads, (0, 0)))
    ends = [(size - 1) * stride + 1 for size in sizes]
    shifts = [
        x[:, i : i + ends[0] : stride, j : j + ends[1] : stride]
        for i in range(kernel.shape[0])
        for j in range(kernel.shape[1])
    ]
    rows = jnp.concatenate(shifts, axis=-1).reshape(-1, kernel[..., 0].size)  # else the gradient transposes them
    return (rows @ kernel.reshape(-1, kernel.shape[-1])).reshape(len(x), *sizes, -1)


def check_images(shape: tuple[int, ...]) -> None:
    """Raise ValueError unless examples are images of at least 8×8 pixels."""
    if len(shape) not in (2, 3) or min(shape[:2]) < 8:
        raise ValueError(
            f"takes images of shape [height, width] or [height, width, channels], at least 8x8; the data set has shape "
            f"{list(shape)}: use model=mlp"
        )
