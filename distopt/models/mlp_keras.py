"""A perceptron with the defaults of Keras 2.0, in which the thesis's model was written."""

import math
from collections.abc import Sequence

import flax.linen as nn
import jax
import jax.numpy as jnp
import optax

from distopt.adapters.linen import linen_task
from distopt.models.mlp import MLP
from distopt.settings import list_of, require, require_choice, require_number, whole
from distopt.tasks import Batch, Sums, Task

INITS = {"glorot": nn.initializers.glorot_uniform(), "lecun": nn.initializers.lecun_normal()}


def mlp_keras(
    *, shape: tuple[int, ...], classes: int, hidden: Sequence[int], init: str = "glorot", clip: float | None = 1e-7
) -> Task:
    """Build a ReLU perceptron for classification; with `init=lecun clip=null` it is `mlp`.

    Args:
        shape: of one example; flattened.
        classes: number of logits.
        hidden: sizes of the hidden layers.
        init: of the weights, `glorot` (uniform) or `lecun` (normal, Flax's default). Biases start at 0.
        clip: ε in (0, 0.5): the loss is the cross-entropy of probabilities clipped to [ε, 1 − ε], so that samples
            outside have no gradient. None: no clipping.

    Raises:
        ValueError: a setting out of range.
    """
    require("model.hidden", hidden, list_of(whole(1), "a list of whole numbers > 0"))
    task = linen_task(MLP(tuple(hidden), classes, kernel_init=require_choice("model.init", init, INITS)), shape)
    if clip is None:
        return task
    require_number("model.clip", clip, most=0.5, below=True)
    least, most = -math.log1p(-clip), -math.log(clip)

    def measure(logits: jax.Array, batch: Batch) -> Sums:
        losses = jnp.clip(optax.softmax_cross_entropy_with_integer_labels(logits, batch[1]), least, most)
        return {**task.measure(logits, batch), "loss": (jnp.sum(losses), jnp.float32(losses.size))}

    return task._replace(measure=measure)
