"""A module trains as it would in its own framework, or the run says why not."""

from contextlib import nullcontext

import jax
import numpy as np
import pytest
import torch
from torch import nn
from torch.nn import functional

from distopt.config import compose, validate
from distopt.errors import ConfigError
from distopt.training.building import build
from distopt.training.worker.worker_programs import draw_initial_values


def data():
    rows = [(x + 3, int(x[0] > 0)) for x in torch.randn(64, 4, generator=torch.Generator().manual_seed(0))]
    return rows[:32], rows[32:]


class Tuned(nn.Module):
    def __init__(self, returns="nothing", dtype=""):
        super().__init__()
        self.backbone = nn.Sequential(nn.Linear(4, 8), nn.BatchNorm1d(8), nn.Dropout()).requires_grad_(False).eval()
        self.head = nn.Linear(8, 2)
        self.returns, self.precision = returns, dtype

    def forward(self, x):
        if not self.precision:
            return self.head(self.backbone(x))
        with torch.autocast("cpu", getattr(torch, self.precision)):
            return self.head(self.backbone(x)).float()

    def training_step(self, batch, batch_idx):
        return functional.cross_entropy(self(batch[0]), batch[1])

    def validation_step(self, batch, batch_idx):
        logits = self(batch[0])
        values = {"loss": 2 * functional.cross_entropy(logits, batch[1]), "margin": logits.abs().mean()}
        values["accuracy"] = (logits.argmax(1) == batch[1]).float().mean()
        self.log("val_margin", values["margin"])
        return values.get(self.returns)


def build_tuned(overrides, model="Tuned"):
    return build(validate(compose(f"launcher=sim model={__name__}:{model} dataset={__name__}:data {overrides}")))


def compare_with_pytorch(experiment, key):
    """Return distopt's loss over that of the module as it was constructed; without a key, in evaluation."""
    batch = tuple(np.asarray(field[:16]) for field in experiment.problem.dataset.train)
    params, state, _ = draw_initial_values(experiment)
    outputs, _ = experiment.problem.model.forward(params, state, batch, key)
    torch.manual_seed(0)
    expected = Tuned().training_step((torch.tensor(batch[0]), torch.tensor(batch[1]).long()), 0)
    return float(np.ravel(outputs)[0]) / expected.item()


@pytest.mark.slow
@pytest.mark.parametrize("overrides", ["adapter.execution=eager", "adapter.execution=converted"])
def test_layers_keep_the_modes_that_the_constructor_set(overrides):
    ratio = compare_with_pytorch(build_tuned(overrides), jax.random.key(1))
    assert ratio == pytest.approx(1, rel=1e-5)


@pytest.mark.parametrize(("returns", "ratio"), [("loss", 2), ("margin", 1), ("accuracy", 1)])
def test_a_returned_metric_is_no_loss(returns, ratio):
    experiment = build_tuned(f"adapter.execution=eager model.returns={returns}")
    assert compare_with_pytorch(experiment, None) == pytest.approx(ratio, rel=1e-5)
    assert any("without a gradient" in text for text in experiment.problem.model.warnings) == (returns == "accuracy")


@pytest.mark.slow
@pytest.mark.parametrize(("dtype", "execution"), [("float16", "eager"), ("float16", "auto"), ("bfloat16", "eager")])
def test_float16_is_refused_for_lack_of_loss_scaling(dtype, execution):
    with pytest.raises(ConfigError, match=r"no loss scaling.*bfloat16") if dtype == "float16" else nullcontext():
        build_tuned(f"adapter.execution={execution} model.dtype={dtype}")


class Counting(Tuned):
    def __init__(self):
        super().__init__()
        self.steps = 0

    def training_step(self, batch, batch_idx):
        self.steps += self.training
        return functional.cross_entropy(self(batch[0]), batch[1]) * min(1, (1 + self.steps) / 10)


@pytest.mark.slow
def test_a_count_that_a_training_step_keeps_advances():
    experiment = build_tuned("", "Counting")
    params, state, _ = draw_initial_values(experiment)
    batch = tuple(np.asarray(field[:16]) for field in experiment.problem.dataset.train)
    assert experiment.problem.model.forward(params, state, batch, jax.random.key(0))[1]["steps"] == 1


class Batches:
    def __len__(self):
        return 3

    def __iter__(self):
        return iter(data())


def test_what_can_only_be_iterated_is_a_stream():
    with pytest.raises(ConfigError, match="is a stream"):
        build(validate(compose(f"launcher=sim dataset={__name__}:Batches")))
