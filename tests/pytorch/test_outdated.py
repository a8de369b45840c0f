"""A PyTorch below the bound of the extra `torch`."""

import sys
from pathlib import Path

import pytest
import torch

import distopt
from distopt.errors import ConfigError
from distopt.system.torch_version import OLDEST


@pytest.fixture(autouse=True)
def outdated(monkeypatch, tmp_path):
    monkeypatch.chdir(tmp_path)
    monkeypatch.setattr(torch, "__version__", "2.9.1+cu128")
    monkeypatch.delattr(torch.overrides, "redispatch_function")
    monkeypatch.delitem(sys.modules, "distopt.pytorch.redirection", raising=False)


def test_the_bound_is_that_of_the_extra():
    assert f'"torch>={OLDEST[0]}.{OLDEST[1]}"' in (Path(__file__).parents[2] / "pyproject.toml").read_text()


@pytest.mark.slow
def test_a_jax_model_trains():
    assert distopt.run("launcher=sim model.hidden=[11] steps=10 evaluate.points=1").status == "done"


@pytest.mark.parametrize("model", ["model=./net.py:net", "model=hf model.id=distilbert/distilgpt2 dataset=pydoc"])
def test_a_pytorch_model_is_refused_with_the_remedy(model):
    Path("net.py").write_text("import torch\ndef net():\n    return torch.nn.Linear(64, 10)\n")
    with pytest.raises(ConfigError, match=r"needs PyTorch 2.16 or newer, and 2.9.1\+cu128 is installed; .*pip install"):
        distopt.run(f"launcher=sim {model}")
