"""A loss in a model's file is called unused only where `model.loss` could name it."""

import pytest

from distopt.config import compose, validate
from distopt.training.building import build
from distopt.training.checks import probes

SOURCE = """
import flax.linen as nn
import optax

from distopt.adapters.linen import linen_task


class Net(nn.Module):
    @nn.compact
    def __call__(self, x):
        return nn.Dense(10)(x.reshape(len(x), -1))


def compute_loss(logits, batch):
    return optax.softmax_cross_entropy_with_integer_labels(logits, batch[1])


def make_module(*, shape, classes):
    return Net()


def make_task(*, shape, classes):
    return linen_task(Net(), shape, loss=compute_loss)
"""


@pytest.mark.parametrize(("name", "warns"), [("Net", True), ("make_module", True), ("make_task", False)])
def test_only_a_module_is_told_of_an_unused_loss(name, warns, tmp_path):
    file = tmp_path / "mine.py"
    file.write_text(SOURCE)
    warnings = probes.warnings(build(validate(compose(f"launcher=sim model={file}:{name}"))))
    assert any("its file's compute_loss is not used" in warning for warning in warnings) == warns
