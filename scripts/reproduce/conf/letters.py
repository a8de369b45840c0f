"""A character-level language model that predicts one letter from the few before it."""

import string

import jax
import jax.numpy as jnp
import numpy as np
import optax

from distopt.adapters.plain import plain_task
from distopt.records import Kind
from distopt.tasks import Task

ALPHABET = " " + string.ascii_lowercase
#: the letter of each byte; case is ignored, and every other character counts as a space
LETTERS = np.array([max(0, ALPHABET.find(chr(byte).lower())) for byte in range(256)], np.int32)


def compute_loss(logits: jax.Array, batch: tuple[jax.Array, ...]) -> jax.Array:
    """Return the cross-entropy of the last letter of each block."""
    (blocks,) = batch
    return optax.softmax_cross_entropy_with_integer_labels(logits, jnp.asarray(LETTERS)[blocks[:, -1]])


def make_model(*, shape: tuple[int, ...], classes: int, kind: Kind, embedding: int = 8, hidden: int = 64) -> Task:
    """Return an MLP with one hidden layer on the concatenated embeddings of a context."""
    del classes  # the number of different bytes
    letters = len(ALPHABET)
    inputs = shape[0] * embedding

    def init(key: jax.Array) -> dict[str, jax.Array]:
        keys = jax.random.split(key, 3)
        return {
            "embedding": jax.random.normal(keys[0], (letters, embedding)),
            "hidden": jax.random.normal(keys[1], (inputs, hidden)) / inputs**0.5,
            "hidden_bias": jnp.zeros(hidden),
            "output": jax.random.normal(keys[2], (hidden, letters)) / hidden**0.5,
            "output_bias": jnp.zeros(letters),
        }

    def apply(params: dict[str, jax.Array], contexts: jax.Array, key: jax.Array | None) -> jax.Array:
        embedded = params["embedding"][jnp.asarray(LETTERS)[contexts]].reshape(len(contexts), inputs)
        features = jax.nn.relu(embedded @ params["hidden"] + params["hidden_bias"])
        return features @ params["output"] + params["output_bias"]

    return plain_task(init, apply, shape, kind, loss=compute_loss)._replace(show=None)  # it writes no bytes
