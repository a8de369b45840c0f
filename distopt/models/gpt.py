"""A decoder of the GPT family: pre-norm blocks of causal attention and a perceptron, with tied embeddings.

Source: A. Radford et al., "Language Models are Unsupervised Multitask Learners", 2019; initial values as in nanoGPT:
N(0, 0.02²), projections back into the residual stream N(0, 0.02² / 2L), so that the first loss is about ln V.
"""

import math
from collections.abc import Callable, Mapping
from typing import Any

import flax.linen as nn
import jax
import jax.numpy as jnp
import numpy as np

from distopt.adapters import make_task
from distopt.adapters.linen import linen_task
from distopt.models.pipeline import STACK, through_stages
from distopt.rules import Params
from distopt.settings import require_flag, require_number, require_whole
from distopt.tasks import Key, ModelState, Task, fusion, tracing
from distopt.tasks.attention import attend

SPREAD = 0.02  # standard deviation of initial weights
NORM_EPSILON = 1e-6
SCANNED = 6  # layers from which their weights are stacked, so that one compiled layer can be run several times


class Layer(nn.Module):
    """x + attention(norm(x)), then x + perceptron(norm(x)) with GELU; shapes (batch, T, width)."""

    heads: int
    layers: int
    dropout: float

    @nn.compact
    def __call__(self, x: jax.Array, train: bool, keys: Any = (None, None)) -> tuple[jax.Array, Any]:
        """Map the residual stream to itself; `keys` of the two dropouts replace those that Flax would draw."""
        shape, width = x.shape, x.shape[-1]
        x = x.reshape(-1, width)  # with two leading axes, the gradient of each product transposes an activation
        inwards, outwards = (nn.initializers.normal(s) for s in (SPREAD, SPREAD / math.sqrt(2 * self.layers)))
        drop = nn.Dropout(self.dropout, deterministic=not train)
        y = nn.Dense(3 * width, use_bias=False, kernel_init=inwards)(nn.LayerNorm(NORM_EPSILON, use_bias=False)(x))
        by_head = y.reshape(*shape[:2], 3, self.heads, -1).transpose(2, 0, 3, 1, 4)  # one copy for the plain kernel
        q, k, v = (part.swapaxes(1, 2) for part in by_head)
        y = attend(q, k, v, is_causal=True).reshape(x.shape)
        x = x + drop(nn.Dense(width, use_bias=False, kernel_init=outwards)(y), rng=keys[0])
        y = nn.Dense(4 * width, use_bias=False, kernel_init=inwards)(nn.LayerNorm(NORM_EPSILON, use_bias=False)(x))
        y = nn.Dense(width, use_bias=False, kernel_init=outwards)(fusion.activate(nn.gelu, y))
        return (x + drop(y, rng=keys[1])).reshape(shape), None


class LayerKeys(Layer):
    """Stands in for a layer, and returns the keys that Flax draws for its dropouts."""

    @nn.compact
    def __call__(self, x: jax.Array, train: bool, keys: Any = None) -> tuple[jax.Array, Any]:
        """Return x, and keys of shape (2,)."""
        drop = nn.Dropout(self.dropout)
        return x, jnp.stack([drop.make_rng("dropout") for _ in range(2)])


class GPT(nn.Module):
    """Token and position embeddings, layers, a last norm, and the logits of the next token."""

    vocabulary: int
    context: int
    width: int
    layers: int
    heads: int
    dropout: float
    tied: bool = True

    @nn.compact
    def __call__(self, x: jax.Array, train: bool, body: Callable[[jax.Array], jax.Array] | None = None) -> jax.Array:
        """Map tokens (batch, T), T at most the context, to logits (batch, T, vocabulary).

        `body` replaces what lies between the embeddings and the last norm.
        """
        weights = nn.initializers.normal(SPREAD)
        embedding = nn.Embed(self.vocabulary, self.width, embedding_init=weights, name="embedding")
        places = self.param("positions", weights, (self.context, self.width))
        h = embedding(x) + places[: x.shape[1]]
        h = body(h) if body else self.body(Layer, h, train)[0]
        h = nn.LayerNorm(NORM_EPSILON, use_bias=False)(h.reshape(-1, self.width))
        logits = embedding.attend(h) if self.tied else nn.Dense(self.vocabulary, use_bias=False, kernel_init=weights)(h)
        return logits.reshape(*x.shape, self.vocabulary)

    @nn.nowrap
    def body(self, layer: type[Layer], h: jax.Array, train: bool) -> tuple[jax.Array, Any]:
        """Apply dropout and all layers; also return the layers' second results, stacked."""
        h = nn.Dropout(self.dropout, deterministic=not train)(h)
        arguments, others = (self.heads, self.layers, self.dropout), []
        if self.layers < SCANNED:
            for i in range(self.layers):
                h, other = layer(*arguments, name=f"layer{i}")(h, train)
                others.append(other)
            return h, _stacked(others)
        kept = nn.remat(layer, static_argnums=(2,), prevent_cse=False) if tracing.recomputes() else layer
        # A loop would stack every intermediate result for the backward pass, also those that a GPU's compiler fuses.
        unroll = tracing.is_for_gpu() and not tracing.recomputes()
        stack = nn.scan(
            kept, variable_axes={"params": 0}, split_rngs={"params": True, "dropout": True}, in_axes=nn.broadcast,
            length=self.layers, unroll=unroll,
        )  # fmt: skip
        return stack(*arguments, name=STACK)(h, train)


class Entrance(GPT):
    """What comes before the first stage of a pipeline, with the random numbers of the model on one device."""

    @nn.compact
    def __call__(self, x: jax.Array, train: bool, body: Any = None) -> Any:
        """Return embeddings after dropout, and the keys of all layers, shape (L, 2)."""
        return self.body(LayerKeys, x, train)


def pipelined(module: GPT, task: Task) -> Task:
    """Return the task of a model with all its layers stacked, so that devices can divide them.

    Given an array of keys, one for each micro-batch, `forward` runs as a pipeline; otherwise as on one device.
    """
    apart = [f"layer{i}" for i in range(module.layers)] if module.layers < SCANNED else []
    entrance = Entrance(module.vocabulary, module.context, module.width, module.layers, module.heads, module.dropout)
    layer = Layer(module.heads, module.layers, module.dropout)

    def init(key: jax.Array) -> tuple[Params, ModelState]:
        params, state = task.init(key)
        if apart:
            params[STACK] = _stacked([params.pop(name) for name in apart])
        return params, state

    def block(params: Params, h: jax.Array, keys: jax.Array) -> Any:
        return layer.apply({"params": params}, h, True, keys)[0]

    def call(params: Params, state: ModelState, x: jax.Array, key: Key) -> tuple[Any, ModelState]:
        if key is None or key.ndim == 0:
            each = {name: jax.tree.map(lambda leaf, i=i: leaf[i], params[STACK]) for i, name in enumerate(apart)}
            rngs = None if key is None else {"dropout": key}
            return module.apply({"params": params | each}, x, key is not None, rngs=rngs), state

        def body(h: jax.Array) -> jax.Array:
            enter: Any = jax.vmap(lambda h, key: entrance.apply({}, h, True, rngs={"dropout": key}), out_axes=(0, 1))
            return through_stages(block, params[STACK], *enter(h.reshape(len(key), -1, *h.shape[1:]), key))

        return module.apply({"params": params}, x, True, body), state

    return make_task(init, call, (module.context,), "tokens", None, None)


def restacked(arrays: Mapping[str, np.ndarray]) -> dict[str, np.ndarray]:
    """Return the saved weights of a pipeline as those of a model with separate layers, and the other way round."""
    found = dict(arrays)
    for name, array in arrays.items():
        group, _, rest = name.partition("/")
        if group == STACK and array.ndim and len(array) < SCANNED:
            found |= {f"layer{i}/{rest}": each for i, each in enumerate(found.pop(name))}
        elif group == "layer0":
            names = [f"layer{i}/{rest}" for i in range(SCANNED)]
            alike = [each for each in names if each in found and found[each].shape == array.shape]
            found[f"{STACK}/{rest}"] = np.stack([found.pop(each) for each in alike])
    return found


def _stacked(trees: list[Any]) -> Any:
    return jax.tree.map(lambda *leaves: jnp.stack(leaves), *trees)


def gpt(
    *,
    shape: tuple[int, ...],
    classes: int,
    width: int,
    layers: int,
    heads: int,
    dropout: float = 0.0,
    tied: bool = True,
    pipeline: bool = False,
) -> Task:
    """Build a language model.

    Args:
        shape: (T,), the context.
        classes: V, the number of different tokens.
        width: of the residual stream, a multiple of `heads`.
        layers: L.
        heads: of attention.
        dropout: fraction of activations dropped in training, in [0, 1).
        tied: the output layer has the weights of the embedding.
        pipeline: `model.sharding=pipeline`.

    Raises:
        ValueError: sizes out of range.
    """
    for name, value in (("width", width), ("layers", layers), ("heads", heads)):
        require_whole(f"model.{name}", value)
    if width % heads:
        raise ValueError(f"model.width={width} must be a multiple of model.heads={heads}")
    require_number("model.dropout", dropout, positive=False, most=1, below=True)
    require_flag("model.tied", tied)
    (context,) = shape
    module = GPT(classes, context, width, layers, heads, float(dropout), tied)
    task = linen_task(module, shape, "tokens")
    return pipelined(module, task) if pipeline else task
