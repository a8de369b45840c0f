"""Outputs that stay within [0, 1] are noticed with every loss that distopt chooses."""

import flax.linen as nn
import jax.numpy as jnp
import numpy as np
import pandas as pd
import pytest

from distopt.config import compose, validate
from distopt.training.building import build
from distopt.training.checks import probes

ENDS = {
    "clamped": lambda z: jnp.clip(nn.sigmoid(z), 1e-7, 1 - 1e-7),
    "tanh": lambda z: (jnp.tanh(z) + 1) / 2 + 1e-6,
    "sigmoid": nn.sigmoid,
    "small": lambda z: 0.5 + z / 10,  # logits that start within [0, 1]
}
TASKS = {
    "single": "dataset.label=first model.width=1",
    "labels": "dataset.label=[first,second] dataset.kind=labels model.width=2",
    "numbers": "dataset.label=first dataset.kind=numbers model.width=1",
    "classes": "dataset.label=first model.width=2",
}


class Head(nn.Module):
    width: int
    end: str

    @nn.compact
    def __call__(self, x):
        return ENDS[self.end](nn.Dense(self.width)(x))


@pytest.fixture
def list_warnings(tmp_path):
    x = np.random.default_rng(0).standard_normal((40, 3))
    table = pd.DataFrame(x, columns=list("abc")).assign(first=1 * (x[:, 0] > 0), second=1 * (x[:, 1] > 0))
    table.to_csv(file := tmp_path / "table.csv", index=False)

    def find(overrides):
        request = f"launcher=sim model={__name__}:Head dataset.file={file} dataset.features=[a,b,c] {overrides}"
        warnings = probes.warnings(build(validate(compose(request))))
        return [each.partition(": ")[2] for each in warnings]

    return find


@pytest.mark.parametrize("task", TASKS)
def test_only_hidden_probabilities_get_the_warning(list_warnings, task):
    for end in ("clamped", "tanh"):
        expected = probes.BOUNDED if task == "numbers" else probes.NORMALIZED
        assert list_warnings(f"{TASKS[task]} model.end={end}") == [expected]
    assert list_warnings(f"{TASKS[task]} model.end=small") == []
    assert len(list_warnings(f"{TASKS[task]} model.end=sigmoid")) == (task == "numbers")


@pytest.mark.parametrize("task", ["single", "labels"])
def test_declared_probabilities_are_checked_too(list_warnings, task):
    declared = f"{TASKS[task]} adapter.outputs=probabilities"
    assert list_warnings(f"{declared} model.end=clamped") == []
    assert list_warnings(f"{declared} model.end=small") == [probes.UNNORMALIZED]
