"""The manual's recipe for learning rates per parameter group equals the PyTorch optimizer that it shows."""

import re
from pathlib import Path

import numpy as np
import pytest
import torch

import distopt
from distopt.config import compose, validate
from distopt.training.building import build
from distopt.training.worker.batches import Itinerary
from scripts.tools.manual import DOCS, read

pytestmark = pytest.mark.slow

SECTION = read(DOCS / "reference" / "extending.md").partition("### Parameter groups")[2].partition("\n## ")[0]
IN_PYTORCH, RECIPE = re.findall(r"^```py\w*\n(.*?)^```", SECTION, re.MULTILINE | re.DOTALL)
STEPS = 20


class Net(torch.nn.Module):
    def __init__(self):
        super().__init__()
        self.backbone, self.head = torch.nn.Linear(64, 8), torch.nn.Linear(8, 10)

    def forward(self, x):
        return self.head(self.backbone(x.flatten(1)).tanh())


@pytest.mark.parametrize(
    "schedule", ["constant", "cosine schedule.warmup=0 schedule.final=0"], ids=["constant", "cosine"]
)
def test_the_recipe_equals_pytorchs_parameter_groups(schedule, tmp_path, monkeypatch):
    monkeypatch.chdir(tmp_path)
    Path("groups.py").write_text(RECIPE)
    overrides = [f"model={__name__}:Net", re.search(r"`(local=\S+)`", SECTION)[1], *f"schedule={schedule}".split()]
    overrides += ["launcher=sim", "optimizer=sequential", f"optimizer.window={STEPS}", f"steps={STEPS}"]
    overrides += ["evaluate.points=1", "dataset.resident=false"]
    run, experiment = distopt.run(overrides), build(validate(compose(overrides)))

    torch.manual_seed(0)
    model = Net()
    optimizer = eval(IN_PYTORCH, {"torch": torch, "model": model})
    scheduler = torch.optim.lr_scheduler.CosineAnnealingLR(optimizer, STEPS)
    for images, labels in zip(*Itinerary(experiment, 0).next().samples, strict=True):
        optimizer.zero_grad()
        logits = model(torch.tensor(images))
        torch.nn.functional.cross_entropy(logits, torch.tensor(labels).long()).backward()
        optimizer.step()
        if schedule != "constant":
            scheduler.step()
    for name, parameter in model.named_parameters():
        expected = parameter.detach().numpy() - experiment.problem.weights[name]
        error = run.params[name] - experiment.problem.weights[name] - expected
        assert np.linalg.norm(error) < 2e-4 * np.linalg.norm(expected), name
