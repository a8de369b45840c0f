"""A loss of the author's that a run would leave unused refuses the run, if it is another function than distopt's."""

import pytest

from tests.models.faults import list_doubts, list_faults

pytestmark = pytest.mark.slow

NET = """
import flax.linen as nn
import jax
import optax

from distopt.adapters.linen import linen_task


def entropy(logits, y, smoothing=0):
    return optax.softmax_cross_entropy(logits, optax.smooth_labels(jax.nn.one_hot(y, 10), smoothing))


class Net(nn.Module):
    @nn.compact
    def __call__(self, x):
        return nn.Dense(10)(x.reshape(len(x), -1))


def make_module(*, shape, classes):
    return Net()
"""
LABELLED = """
class Labelled(nn.Module):
    smoothing: float = 0
    in_training: float = 0
    dropout: float = 0
    margin: float = 0

    @nn.compact
    def __call__(self, x, labels=None, train=False):
        logits = nn.Dense(10)(nn.Dropout(self.dropout)(x.reshape(len(x), -1), deterministic=not train))
        if labels is None:
            return logits
        if self.margin:
            return logits - self.margin * jax.nn.one_hot(labels, 10)
        return logits, entropy(logits, labels, self.in_training if train else self.smoothing).mean()
"""
FOR_A_TASK = """
def compute_loss(logits, batch):
    return entropy(logits, batch[1])


def make_task(*, shape, classes):
    return linen_task(Net(), shape, loss=compute_loss)
"""


@pytest.fixture
def ask(tmp_path):
    def write(source, name):
        (tmp_path / "mine.py").write_text(NET + source)
        return f"launcher=sim model={tmp_path}/mine.py:{name}"

    return write


def write_loss(value):
    return f"def loss(model, batch):\n    return {value}"


@pytest.mark.parametrize("name", ["Net", "make_module"])
def test_another_loss_in_the_file_is_refused_with_a_remedy_that_works(ask, name):
    request = ask(write_loss("entropy(model(batch[0]), batch[1], 0.1).mean()"), name)
    (fault,) = list_faults(request)
    assert fault.startswith("its file's loss is not used, and differs")
    assert list_doubts(f"{request} {fault.partition('; add ')[2]}") == []


@pytest.mark.parametrize("reduction", ["mean()", "sum() / 2"])
def test_a_multiple_of_the_usual_loss_is_no_fault(ask, reduction):
    assert list_doubts(ask(write_loss(f"entropy(model(batch[0]), batch[1]).{reduction}"), "Net")) == []


@pytest.mark.parametrize(("name", "warns"), [("Net", True), ("make_task", False)])
def test_only_a_module_is_told_of_a_loss_that_cannot_be_tried(ask, name, warns):
    assert any("its file's compute_loss is not used" in each for each in list_doubts(ask(FOR_A_TASK, name))) == warns


@pytest.mark.parametrize("setting", ["smoothing=0.1", "in_training=0.1"])
def test_another_loss_behind_an_argument_for_labels_is_refused(ask, setting):
    (fault,) = list_faults(ask(LABELLED, f"Labelled model.{setting}"))
    assert "with its argument labels is not used, and differs" in fault


@pytest.mark.parametrize(("setting", "warns"), [("dropout=0", False), ("dropout=0.5", False), ("margin=1", True)])
def test_the_usual_loss_behind_it_is_not(ask, setting, warns):
    assert ["argument labels" in each for each in list_doubts(ask(LABELLED, f"Labelled model.{setting}"))] == [
        True
    ] * warns
