"""Language models: the next token of a text, at every position of a block."""

import math
from collections.abc import Callable, Mapping
from functools import lru_cache
from typing import Any

import jax
import jax.numpy as jnp
import numpy as np
import optax
from jax.extend.backend import get_default_device

from distopt.records import BYTES, LOSS, Metric
from distopt.rules import Params
from distopt.tasks import Batch, Key, ModelState, Outputs, Sums, Task, classes, fusion, tracing

PER_BYTE, PER_TOKEN = Metric("bits_per_byte"), Metric("bits_per_token")
METRICS = (PER_BYTE, LOSS, Metric("perplexity", format=".2f"))
SUMS = ("loss",)
AT_ONCE = 4096  # tokens evaluated together
NUMBERS = 2**24  # of the logits, or another activation, of samples that are evaluated together
WRITTEN, TEMPERATURE = 300, 0.8  # bytes of the sample of text, and how boldly they are drawn
WRITING_FLOPS, FEWEST = 10**11, 16  # that the sample may take on a CPU, some seconds; its bytes at least
COMBINE = classes.COMBINE  # a position is a sample with as many classes as there are tokens


def told(task: Task, vocabulary: int) -> Task:
    """Return a task that tells its bits per token, unless its tokens are bytes."""
    if vocabulary == BYTES or task.finish is not finish:
        return task
    return task._replace(metrics=tuple(PER_TOKEN if metric == PER_BYTE else metric for metric in task.metrics))


def bounded(task: Task, context: int, vocabulary: int) -> Task:
    """Return a task that evaluates no more blocks together than have `NUMBERS` logits."""
    return task._replace(at_once=max(1, min(task.at_once, NUMBERS // (context * vocabulary))))


def measure(logits: jax.Array, batch: Batch) -> Sums:
    """Return the sum of −w log p of each next token, in nats, and that of w, over the positions of a batch.

    Args:
        logits: of the next token, shape (batch, T, V).
        batch: blocks of T + 1 tokens, an array of integers of shape (batch, T + 1), and of documents the weights w of
            the predictions, shape (batch, T); without them each counts 1.
    """
    blocks, *weights = batch
    nll = _compute_losses(logits, blocks[:, 1:].astype(jnp.int32))
    if not weights:
        return {"loss": (jnp.sum(nll), jnp.float32(nll.size))}
    w = weights[0].astype(jnp.float32)
    return {"loss": (jnp.sum(w * nll), jnp.sum(w))}


def _compute_losses(logits: jax.Array, labels: jax.Array) -> jax.Array:
    if not tracing.is_for_gpu():
        return optax.softmax_cross_entropy_with_integer_labels(logits, labels)
    of_labels = fusion.pick_labels(logits, labels[..., None], logits.ndim - 1)
    return jax.nn.logsumexp(logits, axis=-1) - of_labels[..., 0]


def finish(sums: Mapping[str, tuple[Any, Any]], xp: Any) -> dict[str, Any]:
    """Return nats per token, e to that power, and bits per token, nats / ln 2, which are bits per byte for bytes."""
    total, weight = sums["loss"]
    loss = total / weight
    bits = loss / math.log(2)
    with np.errstate(over="ignore"):  # the perplexity of a diverging run overflows while its loss is finite
        return {"bits_per_byte": bits, "bits_per_token": bits, "loss": loss, "perplexity": xp.exp(loss)}


def write(
    forward: Callable[[Params, ModelState, Batch, Key], tuple[Outputs, ModelState]],
    context: int,
    params: Params,
    state: ModelState,
    key: jax.Array,
) -> str | None:
    """Return a text that the model writes after an empty line, byte by byte, drawn at `TEMPERATURE`.

    None if its tokens are no bytes. On a CPU a large model writes less, and nothing if that would be a few bytes.
    """
    block = jax.ShapeDtypeStruct((1, context + 1), jnp.uint8)
    outputs, _ = jax.eval_shape(
        lambda params, state, batch: forward(params, state, batch, None), params, state, (block,)
    )
    each = 2 * context * sum(leaf.size for leaf in jax.tree.leaves(params))  # every byte reads the whole context
    on_cpu = get_default_device().platform == "cpu"
    length = min(WRITTEN, WRITING_FLOPS // max(1, each)) if on_cpu else WRITTEN
    if outputs.shape[-1] != BYTES or length < FEWEST:
        return None
    text = _writer(forward, context, length)(params, state, key)
    return np.asarray(text)[context:].tobytes().decode(errors="replace")


@lru_cache(maxsize=8)
def _writer(forward: Callable[..., tuple[Outputs, ModelState]], context: int, length: int) -> Callable[..., jax.Array]:
    """Return the program that writes so many tokens, compiled once for all runs of a model."""

    def written(params: Params, state: ModelState, key: jax.Array) -> jax.Array:
        def one(i: jax.Array, text: jax.Array) -> jax.Array:
            block = jax.lax.dynamic_slice(text, (i - context,), (context + 1,))  # its last token is not read
            logits = forward(params, state, (block[None],), None)[0][0, -1]
            drawn = jax.random.categorical(jax.random.fold_in(key, i), logits / TEMPERATURE)
            return text.at[i].set(drawn.astype(text.dtype))

        empty = jnp.full(context + length, ord("\n"), jnp.uint8)
        return jax.lax.fori_loop(context, len(empty), one, empty)

    return jax.jit(written)
