"""What probes prove of a PyTorch module, and what they must let train."""

import numpy as np
import pytest
import torch
from torch import nn
from torch.nn.functional import binary_cross_entropy, cross_entropy

import distopt
from distopt.training.checks.dependence import MIXES, USES_STATISTICS
from tests.models.faults import list_doubts, list_faults

X = np.random.default_rng(0).standard_normal((160, 4), np.float32)
Y = (X[:, 0] > 0).astype(np.int64)


def points():
    samples = list(zip(X, Y.tolist(), strict=True))
    return samples[:128], samples[128:]


def ask(model, more):
    return f"launcher=sim model={__name__}:{model} dataset={__name__}:points {more}"


class Clamped(nn.Linear):
    def __init__(self):
        super().__init__(4, 1)

    def forward(self, x):
        return super().forward(x).sigmoid().clamp(1e-6, 1 - 1e-6)


@pytest.mark.slow
@pytest.mark.parametrize("execution", ["converted", "eager"])
def test_a_clamped_sigmoid_trains_as_with_binary_cross_entropy(tmp_path, execution):
    training = "optimizer=sequential workers=1 local=sgd local.learning_rate=0.5 batch_size=128 steps=10"
    run = distopt.run(ask("Clamped", f"adapter.execution={execution} {training} evaluate.points=1"), output=tmp_path)
    torch.manual_seed(0)
    model, x, y = Clamped(), torch.tensor(X[:128]), torch.tensor(Y[:128]).float()
    optimizer = torch.optim.SGD(model.parameters(), 0.5)
    for _ in range(10):
        optimizer.zero_grad()
        binary_cross_entropy(model(x)[:, 0], y).backward()
        optimizer.step()
    np.testing.assert_allclose(run.params["weight"], model.weight.detach(), atol=1e-5)
    expected = model(torch.tensor(X)).detach()[:, 0]
    np.testing.assert_allclose(distopt.load(run.folder).predict_proba(X)[:, 1], expected, atol=1e-5)


def untracked():
    return nn.Sequential(nn.Linear(4, 8), nn.BatchNorm1d(8, track_running_stats=False), nn.ReLU(), nn.Linear(8, 2))


class Recurrent(nn.Module):
    def __init__(self):
        super().__init__()
        self.rnn = nn.GRU(1, 2)

    def forward(self, x):
        return self.rnn(x[..., None])[0][:, -1]


class Attending(nn.Module):
    def __init__(self):
        super().__init__()
        self.attention, self.head = nn.MultiheadAttention(2, 1), nn.Linear(4, 2)

    def forward(self, x):
        x = x.reshape(-1, 2, 2)
        return self.head(self.attention(x, x, x)[0].flatten(1))


class Sampling(nn.Linear):
    def __init__(self):
        super().__init__(4, 2)

    def forward(self, x):
        return super().forward(x + torch.randn_like(x))


@pytest.mark.slow
@pytest.mark.parametrize("execution", ["converted", "eager"])
def test_batch_normalization_without_running_statistics_trains(execution):
    assert list_doubts(ask("untracked", f"adapter.execution={execution}")) == [USES_STATISTICS]


@pytest.mark.slow
@pytest.mark.parametrize(
    ("model", "execution"), [("Recurrent", "eager"), ("Attending", "converted"), ("Attending", "eager")]
)
def test_a_layer_without_batch_first_is_refused(model, execution):
    assert list_faults(ask(model, f"adapter.execution={execution}")) == [MIXES]


def test_noise_in_evaluation_is_no_dependence_on_other_samples():
    assert list_doubts(ask("Sampling", "adapter.execution=eager")) == []


def dropping():
    return nn.Sequential(nn.Linear(4, 16), nn.Dropout(0.1), nn.Linear(16, 2))


def of_chosen(model, batch):
    """Draws as many numbers as the batch has positive features, which shifts all later ones."""
    x = batch[0].clone()
    x[x > 0] = nn.functional.dropout(x[x > 0], 0.2, model.training)
    return cross_entropy(model(x), batch[1])


def balanced(model, batch):
    logits = model(batch[0])
    shares = logits.softmax(1).mean(0)
    return cross_entropy(logits, batch[1]) + model.training * 20 * (shares * (2 * shares).log()).sum()


@pytest.mark.slow
@pytest.mark.parametrize(
    ("loss", "execution", "is_refused"),
    [("of_chosen", "eager", False), ("balanced", "eager", True), ("balanced", "converted", True)],
)
def test_micro_batches_are_verified_in_training_mode_despite_dropout(loss, execution, is_refused):
    faults = list_faults(
        ask("dropping", f"model.loss={__name__}:{loss} adapter.execution={execution} micro_batch_size=2")
    )
    assert ["in training mode" in fault for fault in faults] == [True] * is_refused
