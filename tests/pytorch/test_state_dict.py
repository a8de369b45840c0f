"""An export converts nothing again, unless it cannot tell that the frozen weights are those of the run."""

import numpy as np
import pytest
import torch
from safetensors.numpy import load_file, save_file

import distopt
from distopt.config import compose, validate
from distopt.trained.export import usage_of
from distopt.training.building import build
from distopt.training.pipeline import factories
from tests.pytorch import tiny

pytestmark = pytest.mark.slow

EXPORT = "distopt.pytorch.export.exported"
SMALL = ["launcher=sim", "optimizer=sequential", "optimizer.window=2", "steps=2", "evaluate.points=1", "seed=1"]


class Net(torch.nn.Module):
    def __init__(self, backbone=None):
        super().__init__()
        self.backbone, self.norm = torch.nn.Linear(64, 4), torch.nn.BatchNorm1d(4)
        self.head = self.tied = torch.nn.Linear(4, 10)
        self.register_buffer("scale", torch.rand(4), persistent=backbone is not None)
        if backbone:
            self.unused = torch.nn.Linear(1, 1)
            self.backbone.requires_grad_(False).bias.copy_(torch.tensor(np.load(backbone)))

    def forward(self, x):
        return self.head(self.norm(self.backbone(x.flatten(1))) * self.scale + torch.tensor([1.0, 2, 3, 4]))


@pytest.fixture(autouse=True)
def folder(tmp_path, monkeypatch):
    monkeypatch.chdir(tmp_path)


class RepeatedError(BaseException):
    pass


def export_without(function, run, monkeypatch):
    """Export a run as a new process would, with a function forbidden."""

    def refuse(*args, **kwargs):
        raise RepeatedError

    with monkeypatch.context() as patches:
        patches.setattr(factories, "_built", {})
        patches.setattr(function, refuse)
        return distopt.load(run.folder, trust_code=True).export()


def test_a_module_without_frozen_weights_is_not_even_built(monkeypatch):
    run = distopt.run([*SMALL, f"model={__name__}:Net"])
    file = export_without(f"{__name__}.Net.__init__", run, monkeypatch)
    tied = {f"tied.{name}": run.params[f"head.{name}"] for name in ("weight", "bias")}
    np.testing.assert_equal(load_file(file), run.params | run.state | tied)
    assert load_file(file).keys() == Net().state_dict().keys()
    assert "y = model(x" in usage_of(file)


@pytest.mark.parametrize("override", ["model.precision=bf16", "init_from=start.safetensors"])
def test_frozen_weights_come_from_the_module_unless_they_have_changed(override, tmp_path, monkeypatch):
    def draw_state_dict(seed):
        torch.manual_seed(seed)
        return {name: tensor.numpy().copy() for name, tensor in Net("bias.npy").state_dict().items()}

    np.save("bias.npy", bias := np.float32([0.1, 0.2, 0.3, 0.4]))
    save_file(
        {name: array for name, array in draw_state_dict(5).items() if name != "backbone.bias"}, "start.safetensors"
    )
    run = distopt.run([*SMALL, f"model={__name__}:Net", f"model.backbone={tmp_path / 'bias.npy'}", override])
    tied = {f"tied.{name}": run.params[f"head.{name}"] for name in ("weight", "bias")}
    expected = draw_state_dict(5 if "init_from" in override else 0) | run.params | run.state | tied
    np.testing.assert_equal(load_file(export_without(EXPORT, run, monkeypatch)), expected)

    np.save("bias.npy", 2 * bias)
    with pytest.raises(RepeatedError):  # the conversion, which then refuses them
        export_without(EXPORT, run, monkeypatch)


def test_a_hugging_face_model_needs_no_conversion_unless_its_frozen_weights_may_differ(tmp_path, monkeypatch):
    pretrained = tiny.saved("gpt2", tmp_path) / "model.safetensors"
    (tmp_path / "mine.txt").write_text(tiny.TEXT)
    overrides = [*SMALL, "dataset=text", "dataset.file=mine.txt", "dataset.context=16", "local.learning_rate=0.01"]
    overrides += ["model=hf", f"model.id={pretrained.parent}", "model.freeze=['*.h.*']", "adapter.execution=eager"]
    run = distopt.run(overrides)
    exported = export_without("distopt.pytorch.hf.converted", run, monkeypatch) / "model.safetensors"
    np.testing.assert_equal(load_file(exported), load_file(pretrained) | run.params)

    continued = distopt.run([*overrides, f"init_from={exported}"])
    with pytest.raises(RepeatedError):
        export_without("distopt.pytorch.hf.converted", continued, monkeypatch)
    save_file({name: array + 1 for name, array in load_file(pretrained).items()}, pretrained)
    with pytest.raises(RepeatedError):
        export_without("distopt.pytorch.hf.converted", run, monkeypatch)


def test_init_from_reads_the_state_dict_of_a_wrapped_module():
    module = Net()
    expected = module.backbone.weight.detach().numpy()
    module.backbone = torch.compile(module.backbone, backend="eager")
    wrapped = torch.compile(torch.nn.DataParallel(module), backend="eager")
    save_file({name: tensor.numpy().copy() for name, tensor in wrapped.state_dict().items()}, "wrapped.safetensors")
    experiment = build(validate(compose([*SMALL, f"model={__name__}:Net", "init_from=wrapped.safetensors"])))
    np.testing.assert_array_equal(experiment.problem.weights["backbone.weight"], expected)
