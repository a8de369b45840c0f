"""Convolutions with few weights per feature, and their gradients, as sums over shifted images.

All take the operands of `conv_general_dilated` as NHWC and HWIO arrays. They take one image at a time, which stays in
the cache; XLA would also compute a whole batch's sum again for each of its readers.
"""

import math
from collections.abc import Iterator, Sequence
from functools import partial, reduce
from itertools import chain
from typing import Any

import jax
import jax.numpy as jnp
import numpy as np
from jax.extend.core import primitives

Parameters = dict[str, Any]  # of the primitive


def count_outputs(x: jax.Array, kernel: jax.Array, params: Parameters) -> tuple[int, ...]:
    """Return the height and the width of the result."""
    shape: tuple[int, ...] = jax.eval_shape(partial(primitives.conv_general_dilated_p.bind, **params), x, kernel).shape
    return shape[1:3]


def _shift_image(image: jax.Array, counts: Sequence[int], sizes: Sequence[int], params: Parameters) -> Iterator[Any]:
    """Yield a padded image's slices of some sizes, `rhs_dilation` apart; their pixels are `window_strides` apart."""
    edges = [(*pads, spacing - 1) for pads, spacing in zip(params["padding"], params["lhs_dilation"], strict=True)]
    padded = jax.lax.pad(image, np.zeros((), image.dtype), [*edges, (0, 0, 0)])
    reach = np.multiply(params["window_strides"], np.subtract(sizes, 1)) + 1
    for position in np.ndindex(*counts):
        first = np.multiply(position, params["rhs_dilation"])
        yield jax.lax.slice(padded, (*first, 0), (*first + reach, image.shape[2]), (*params["window_strides"], 1))


def _shift_for_gradient(x: jax.Array, errors: jax.Array, image: jax.Array, params: Parameters) -> Iterator[Any]:
    """Yield what each weight has seen of an image. A kernel's gradient is a convolution with `errors` as its kernel."""
    swapped = {"window_strides": params["rhs_dilation"], "rhs_dilation": params["window_strides"]}
    return _shift_image(image, count_outputs(x, errors, params), errors.shape[:2], params | swapped)


def sum_shifts(x: jax.Array, kernel: jax.Array, params: Parameters) -> jax.Array:
    """Convolve all channels together, or with as many groups as channels each by itself."""

    def convolve_image(image: jax.Array) -> jax.Array:
        views = _shift_image(image, kernel.shape[:2], count_outputs(x, kernel, params), params)
        inputs = chain.from_iterable(jnp.split(view, kernel.shape[2], axis=-1) for view in views)
        return reduce(jnp.add, map(jnp.multiply, inputs, kernel.reshape(-1, kernel.shape[-1]), strict=True))

    y: jax.Array = jax.lax.map(convolve_image, x)
    return y


def differentiate_depthwise(x: jax.Array, errors: jax.Array, params: Parameters) -> jax.Array:
    """Return the gradient of a depthwise kernel; `x` has its channels first, and `errors` their batch third."""
    taps = count_outputs(x, errors, params)

    def add_image(total: jax.Array, pair: tuple[jax.Array, jax.Array]) -> tuple[jax.Array, None]:
        image, own_errors = pair
        views = _shift_for_gradient(x, errors, image, params)
        return total + jnp.stack([(view * own_errors).sum((0, 1)) for view in views]), None

    pairs = x.transpose(3, 1, 2, 0), errors.transpose(2, 0, 1, 3)
    total, _ = jax.lax.scan(add_image, jnp.zeros((math.prod(taps), len(x)), x.dtype), pairs)
    return total.reshape(1, *taps, -1)


def differentiate_pointwise(x: jax.Array, errors: jax.Array, params: Parameters) -> jax.Array:
    """Return the gradient of a 1×1 kernel as one matrix product; the operands are as in `differentiate_depthwise`."""
    seen = jax.vmap(lambda image: next(_shift_for_gradient(x, errors, image, params)))(x.transpose(3, 1, 2, 0))
    return jnp.einsum("nhwc,hwnf->cf", seen, errors, precision=params["precision"])[:, None, None]
