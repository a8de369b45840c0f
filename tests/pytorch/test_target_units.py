"""A regression model predicts the targets in their own units, unless it ends in a linear layer."""

import numpy as np
import pandas as pd
import pytest
import torch
from safetensors.torch import load_file
from torch import nn
from torch.nn import functional

import distopt
from distopt.config import compose, validate
from distopt.datasets.sampler import Sampler
from distopt.trained.export import usage_of
from distopt.training.building import build

pytestmark = pytest.mark.slow

X = np.random.default_rng(0).normal(size=(100, 3))
TABLE = pd.DataFrame(X, columns=list("abc")).assign(amount=3 + 0.5 * X[:, 0])
ENDS = {
    "linear": lambda z: z[:, :1],
    "mean": lambda z: (2 * z + z.relu()).mean(1),
    "softplus": lambda z: functional.softplus(z[:, :1]),
    "gated": lambda z: z[:, :1] * z[:, :1].sigmoid(),
    "bins": lambda z: z.softmax(1) @ torch.tensor([[1.0], [5.0]]),
    "scaled": lambda z: 5 * z[:, :1].sigmoid(),
}


class Net(nn.Linear):
    def __init__(self, end):
        super().__init__(3, 2)
        self.end = end

    def forward(self, x):
        return ENDS[self.end](super().forward(x))


class Robust(nn.Linear):
    """Its loss takes a column of targets."""

    def __init__(self):
        super().__init__(3, 1)

    def forward(self, x, targets=None):
        outputs = super().forward(x)
        return outputs if targets is None else (outputs, (outputs - targets).square().log1p().mean())


@pytest.fixture
def table(tmp_path):
    TABLE.to_csv(tmp_path / "table.csv", index=False)
    data = f"dataset.file={tmp_path}/table.csv dataset.label=amount dataset.kind=numbers dataset.standardize=false"
    return f"launcher=sim workers=1 optimizer=synchronous batch_size=8 evaluate.points=1 {data} output={tmp_path}"


@pytest.mark.parametrize("execution", ["converted", "eager"])
@pytest.mark.parametrize("end", ENDS)
def test_only_a_linear_end_predicts_standardized_targets(table, end, execution):
    overrides = f"{table} model={__name__}:Net model.end={end} adapter.execution={execution}"
    notes = dict(build(validate(compose(overrides))).problem.model.notes)
    assert ("units" not in notes) == (end in ("linear", "mean"))


def test_a_positive_head_fits_predicts_teaches_and_exports_amounts(table):
    run = distopt.run(f"{table} model={__name__}:Net model.end=softplus steps=300 local.learning_rate=0.05")
    assert run.summary["validation_r2_final"] > 0.99
    model = Net("softplus")
    model.load_state_dict(load_file(run.export()))
    expected = model(torch.tensor(X, dtype=torch.float32)).detach().ravel()
    np.testing.assert_allclose(expected, TABLE["amount"], atol=0.2)
    np.testing.assert_allclose(run.predict(TABLE), expected, atol=1e-5)
    assert usage_of(run.export()).endswith("\ny = y.reshape(-1)")
    student = distopt.run(f"{table} model=linear teacher={run.folder} distillation.share=1 local=sgd steps=100")
    assert student.summary["validation_r2_final"] > 0.99


def test_a_returned_loss_gets_the_targets_in_their_units_and_in_its_shape(table):
    overrides = f"{table} model={__name__}:Robust steps=50 local=sgd local.learning_rate=0.1"
    run, problem = distopt.run(overrides), build(validate(compose(overrides))).problem
    torch.manual_seed(0)
    model = Robust()
    optimizer = torch.optim.SGD(model.parameters(), 0.1)
    for rows in Sampler(problem.shards[0], 8, 0, 0).batches(0, 50):
        optimizer.zero_grad()
        x = torch.tensor(problem.dataset.train[0][rows])
        model(x, 3 + 0.5 * x[:, :1])[1].backward()
        optimizer.step()
    torch.testing.assert_close(load_file(run.export()), model.state_dict(), rtol=0, atol=2e-5)
