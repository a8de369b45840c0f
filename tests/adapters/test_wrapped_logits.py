"""A JAX module may return its logits in a mapping or a tuple, as one of PyTorch does."""

import flax.linen as nn
import jax
import numpy as np
import pytest

from distopt import models
from distopt.errors import ConfigError
from distopt.tasks.fields import Example, Structure

WRAPPERS = {
    "plain": lambda logits: logits,
    "mapping": lambda logits: {"hidden": 2 * logits, "logits": logits},
    "tuple": lambda logits: (logits, 2 * logits),
    "no loss": lambda logits: {"logits": logits, "loss": None},
    "penalty": lambda logits: (logits, logits.sum()),
    "last": lambda logits: logits[:, -1],
}
TOKENS = np.arange(18).reshape(2, 9) % 5


class Net(nn.Module):
    how: str

    @nn.compact
    def __call__(self, x):
        return WRAPPERS[self.how](nn.Embed(5, 5)(x) if x.dtype.kind == "i" else nn.Dense(5)(x))


class Hinge(nn.Module):
    @nn.compact
    def __call__(self, x, y=None):
        logits = nn.Dense(5)(x)
        return logits, None if y is None else nn.relu(1 - (logits * nn.one_hot(y, 5)).sum(1)).mean()


def compute_loss(how, kind):
    task = models.build({"name": f"{__name__}:Net", "how": how}, (8,), 5, kind)
    batch = (TOKENS,) if kind == "tokens" else (TOKENS[:, :8].astype(np.float32), TOKENS[:, 8])
    return task.loss(*task.init(jax.random.key(0)), batch, None)[0]


@pytest.mark.slow
@pytest.mark.parametrize(
    ("how", "kind"), [("mapping", "classes"), ("tuple", "classes"), ("tuple", "tokens"), ("no loss", "tokens")]
)
def test_wrapped_logits_have_the_loss_of_plain_ones(how, kind):
    assert compute_loss(how, kind) == compute_loss("plain", kind)


@pytest.mark.parametrize(
    ("how", "cause"), [("penalty", "returns a scalar beside its other outputs"), ("last", r"outputs \(3, 5\) instead")]
)
def test_other_outputs_of_a_language_model_are_refused_with_their_cause(how, cause):
    with pytest.raises(ConfigError, match=cause):
        compute_loss(how, "tokens")


@pytest.mark.slow
def test_a_classifier_whose_loss_needs_labels_still_gets_them():
    example = Example.of(Structure.usual((8,), 5, "classes"))
    task = models.build({"name": f"{__name__}:Hinge"}, (8,), 5, example=example)
    assert dict(task.notes)["minimizes"] == "the loss of model(x, y=y)"
