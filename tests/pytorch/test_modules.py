"""`model=./model.py:Net` for PyTorch modules."""

import importlib.util
import sys
from pathlib import Path

import jax
import numpy as np
import pytest
import torch
from safetensors.torch import load_file, save_file
from sklearn.datasets import load_digits

import distopt
from distopt.config import compose, validate
from distopt.errors import ConfigError, ResultsError
from distopt.training.building import build
from scripts.tools.processes import distopt as command
from tests.launchers.ray.replays import run_here

MODELS = """
import os
import torch
from torch import nn

if record := os.environ.get("IMPORTED_BY"):
    with open(record, "a") as file:
        print(os.getpid(), file=file)

class Net(nn.Module):
    def __init__(self, num_classes, frozen=False):
        super().__init__()
        self.conv, self.norm = nn.Conv2d(1, 6, 3).requires_grad_(not frozen), nn.BatchNorm2d(6)
        self.head, self.drop, self.unused = nn.LazyLinear(num_classes), nn.Dropout(0.1), nn.Linear(2, 2)
        self.register_buffer("shift", torch.tensor(0.5), persistent=False)

    def forward(self, x):
        x = torch.max_pool2d(self.norm(self.conv(x - self.shift)).relu(), 2)
        return self.head(self.drop(x.flatten(1)))

def mlp(*, shape, classes):
    return nn.Sequential(nn.Linear(64, 9), nn.ReLU(), nn.Linear(9, classes))

def resnet(num_classes):
    from transformers import ResNetConfig, ResNetForImageClassification
    sizes = dict(embedding_size=4, hidden_sizes=[4, 8], depths=[1, 1], layer_type="basic")
    return ResNetForImageClassification(ResNetConfig(num_channels=1, num_labels=num_classes, **sizes))

def vit(num_classes):
    from transformers import ViTConfig, ViTForImageClassification
    sizes = dict(hidden_size=8, intermediate_size=8, num_hidden_layers=1, num_attention_heads=2, image_size=8)
    return ViTForImageClassification(ViTConfig(num_channels=1, patch_size=4, num_labels=num_classes, **sizes))

class Bytes(nn.Module):
    def __init__(self, vocab_size):
        super().__init__()
        self.embedding, self.head = nn.Embedding(vocab_size, 8, padding_idx=0), nn.Linear(8, vocab_size)
        self.head.weight = self.embedding.weight

    def forward(self, tokens):
        return self.head(self.embedding(tokens)), None

class Reversed(torch.autograd.Function):
    forward = staticmethod(lambda ctx, x: x * 1)
    backward = staticmethod(lambda ctx, gradient: -gradient)

class Odd(nn.Linear):
    def __init__(self, how):
        super().__init__(64, 10)
        self.how = how
        self.requires_grad_(how != "frozen")

    def forward(self, x):
        y = super().forward(x)
        return {
            "branch": lambda: y if y.sum() > 0 else -y,
            "item": lambda: y[:, : y.argmax().item() + 10],
            "mask": lambda: y + y[y > 0].mean(),
            "rare": lambda: torch.special.i0(y),
            "backward": lambda: Reversed.apply(y),
            "loop": lambda: torch.stack([row for row in y]),
            "narrow": lambda: y[:, :3],
            "frozen": lambda: y,
        }[self.how]()

class Late(nn.Linear):
    def __init__(self):
        super().__init__(64, 10)

    def forward(self, x):
        if not hasattr(self, "scale"):
            self.scale = nn.Parameter(torch.rand(10))
        return super().forward(x) * self.scale

instance = nn.Linear(64, 10)
"""
SMALL = ["launcher=sim", "workers=2", "epochs=4", "evaluate.points=1", "local.learning_rate=0.02", "output=out"]
SMALL += ["optimizer=averaging", "optimizer.window=3"]
IMAGES = load_digits().images[:40]


@pytest.fixture(autouse=True)
def models(tmp_path, monkeypatch):
    (tmp_path / "nets.py").write_text(MODELS)
    monkeypatch.chdir(tmp_path)
    monkeypatch.setattr(sys, "meta_path", [*sys.meta_path])
    spec = importlib.util.spec_from_file_location("nets", tmp_path / "nets.py")
    spec.loader.exec_module(module := importlib.util.module_from_spec(spec))
    yield module
    sys.modules.pop("distopt_file_nets", None)


def built(*words):
    return build(validate(compose([*SMALL, *words])))


def in_pytorch(module, file):
    module.load_state_dict(load_file(file))
    with torch.no_grad():
        return module.eval()(torch.tensor(IMAGES / 16, dtype=torch.float32)[:, None]).softmax(1).numpy()


@pytest.mark.slow
def test_a_trained_module_loads_into_pytorch_and_predicts_the_same(models):
    run = distopt.run([*SMALL, "model=nets.py:Net", "micro_batch_size=16"])
    assert run.summary["validation_accuracy_final"] > 0.9
    assert abs(run.state["norm.running_var"] - 1).min() > 0.1, "statistics are those at the final center"
    assert not any(name.startswith("unused") for name in run.params), "PyTorch's optimizers skip it too"
    loaded = distopt.load(run.folder)
    np.testing.assert_allclose(in_pytorch(models.Net(10), loaded.export()), loaded.predict_proba(IMAGES), atol=1e-5)
    again = distopt.run([*SMALL, "model=nets.py:Net", f"init_from={run.export()}", "steps=1"])
    assert again.evals.query("split == 'validation'")["accuracy"].iloc[0] == run.summary["validation_accuracy_final"]


@pytest.mark.slow
def test_a_parameter_that_forward_registers_is_drawn_with_the_seed(models):
    torch.manual_seed(1)
    module = models.Late()
    module(torch.zeros(1, 64))
    weights = built("model=nets.py:Late", "seed=1").problem.weights
    for name, expected in module.named_parameters():
        np.testing.assert_array_equal(weights[name], expected.detach())


@pytest.mark.slow
def test_the_seed_of_a_run_is_pytorchs(models):
    torch.manual_seed(3)
    expected = models.mlp(shape=None, classes=10)[0].weight.detach().numpy()
    assert (built("model=nets.py:mlp", "seed=3").problem.weights["0.weight"] == expected).all()
    assert (built("model=nets.py:mlp").problem.weights["0.weight"] != expected).any()
    run_here(["run", *SMALL, "model=nets.py:mlp", "steps=1", "seeds=[0,3]"], cwd=".").check_returncode()
    first = [distopt.load(file.parent).evals["loss"].iloc[0] for file in Path("out").glob("*/run.json")]
    assert len(set(first)) == 2


@pytest.mark.slow
@pytest.mark.parametrize("family", ["resnet", "vit"])
def test_image_models_learn(family):
    run = distopt.run([*SMALL, f"model=nets.py:{family}"])
    assert run.info["execution"] == "converted"
    losses = run.evals.query("split == 'validation'")["loss"]
    assert losses.iloc[-1] < 0.75 * losses.iloc[0]


@pytest.mark.slow
def test_tied_weights_are_one_parameter_and_two_keys():
    run = distopt.run([*SMALL, "model=nets.py:Bytes", "dataset=pydoc", "dataset.context=8", "steps=20"])
    assert run.params.keys() == {"embedding.weight", "head.bias"}
    assert load_file(run.export()).keys() == {"embedding.weight", "head.weight", "head.bias"}
    assert len((run.folder / "sample.txt").read_text()) > 100


@pytest.mark.slow
def test_init_from_brings_frozen_weights_which_no_run_stores(models, tmp_path):
    torch.manual_seed(5)
    (given := models.Net(10))(torch.rand(2, 1, 8, 8))
    save_file(given.state_dict(), "start.safetensors")
    words = [*SMALL, "model=nets.py:Net", "model.frozen=true"]
    run = distopt.run([*words, "init_from=start.safetensors", "optimizer=dpsgd", "workers=4"])
    assert "conv.weight" not in np.load(run.folder / "model.npz")
    file = run.export()
    assert (load_file(file)["conv.weight"] == given.conv.weight).all()
    np.testing.assert_allclose(in_pytorch(models.Net(10), file), run.predict_proba(IMAGES), atol=1e-5)
    with pytest.raises(ConfigError, match="other frozen weights"):
        distopt.run([*words, f"init_from={run.folder}"])
    save_file(given.state_dict() | {"conv.bias": torch.zeros(6)}, "start.safetensors")
    with pytest.raises(ResultsError, match="frozen weights have changed"):
        distopt.load(run.folder).predict(IMAGES)
    save_file(given.state_dict() | {"conv.bias": torch.zeros(7)}, "start.safetensors")
    with pytest.raises(ConfigError, match=r"conv.bias has the shape \(7,\), in the model \(6,\)"):
        distopt.run([*words, "init_from=start.safetensors"])


@pytest.mark.slow
def test_frozen_weights_are_shared_with_the_device():
    converted = built("model=nets.py:Net", "model.frozen=true").problem.model.backend.portable
    host, device = converted.frozen["conv.weight"], converted.on_device["conv.weight"]
    assert jax.default_backend() != "cpu" or device.unsafe_buffer_pointer() == host.ctypes.data


@pytest.mark.slow
@pytest.mark.ray
def test_workers_import_neither_the_file_nor_torch_and_the_run_replays(tmp_path, monkeypatch):
    monkeypatch.setenv("IMPORTED_BY", str(tmp_path / "imports"))
    words = "model=nets.py:Net", "model.frozen=true", "workers=2", "epochs=2", "checkpoint.every=3", "name=real"
    monkeypatch.delenv("RAY_ADDRESS")  # so that workers inherit the variable
    command("run", *words, cwd=tmp_path).check_returncode()
    assert len((tmp_path / "imports").read_text().split()) == 1
    assert "identical" in command("replay", "results/real", cwd=tmp_path).stdout


@pytest.mark.slow
@pytest.mark.parametrize(
    ("how", "told"),
    [
        ("branch", "depends on the data"),
        ("item", "depends on the data"),
        ("mask", "depends on the data"),
        ("rare", r"operator i0.* is not supported \(line \d+ of nets.py\)"),
        ("backward", "gradients in train mode differ from PyTorch's by 200%"),
        ("loop", "fixes the batch size"),
        ("narrow", r"outputs \(4, 3\) instead of \(4, 10\)"),
        ("frozen", "no parameter gets a gradient"),
    ],
)
def test_what_cannot_be_converted_is_told_in_one_line(how, told, capsys):
    with pytest.raises(ConfigError, match=told) as error:
        built("model=nets.py:Odd", f"model.how={how}", "adapter.execution=converted")
    assert "\n" not in str(error.value)
    assert capsys.readouterr().err == "converting Odd with torch.export\n"


def test_an_instance_has_no_seed():
    with pytest.raises(ConfigError, match="name its class"):
        built("model=nets.py:instance")
