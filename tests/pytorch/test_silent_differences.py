"""What PyTorch would train or refuse, and a run would silently leave out, is named."""

import numpy as np
import pytest

from distopt.config import compose, validate
from distopt.errors import ConfigError
from distopt.training.building import build
from distopt.training.checks import probes

pytestmark = pytest.mark.slow

pytest.importorskip("torch")

MODELS = """
import flax.linen, optax
from torch import nn
class Torch(nn.Sequential):
    def __init__(self, rows=51):
        super().__init__(nn.Embedding(rows, 4), nn.Linear(4, 51))
def entropy(model, batch):
    return nn.functional.cross_entropy(model(batch[0]).flatten(0, 1), batch[1].flatten())
class Flax(flax.linen.Module):
    rows: int = 51
    @flax.linen.compact
    def __call__(self, x):
        return self.param("table", flax.linen.initializers.normal(), (self.rows, 51))[x]
class Balanced(Torch):
    def __init__(self, is_measure=False):
        super().__init__()
        self.is_measure = is_measure
    def forward(self, x):
        logits = super().forward(x)
        size = (logits.detach() if self.is_measure else logits).square().mean()
        return (logits, size) if self.training else logits
"""


@pytest.fixture
def join_warnings(tmp_path, monkeypatch):
    monkeypatch.chdir(tmp_path)
    (tmp_path / "net.py").write_text(MODELS)
    np.save("tokens.npy", np.where(np.arange(4001) == 1203, 50, np.arange(4001) % 47))
    data = "launcher=sim dataset=tokens dataset.file=tokens.npy dataset.context=8"
    return lambda overrides: " ".join(probes.warnings(build(validate(compose(f"{data} {overrides}".split())))))


@pytest.mark.parametrize("model", ["Torch model.loss=./net.py:entropy", "Flax"])
def test_a_rare_token_beyond_the_embedding(join_warnings, model):
    with pytest.raises(ConfigError, match="index 50 is out of bounds"):
        join_warnings(f"model=./net.py:{model} model.rows=50")
    assert "out of" not in join_warnings(f"model=./net.py:{model}")


def test_a_second_loss_among_the_outputs_of_training_is_refused(join_warnings):
    with pytest.raises(ConfigError, match=r"its output \[1\] is not added"):
        join_warnings("model=./net.py:Balanced adapter.execution=eager")
    assert "not added" not in join_warnings("model=./net.py:Balanced model.is_measure=true adapter.execution=eager")
