"""State that training updates and evaluation reads, such as a moving average, reaches the saved model."""

import numpy as np
import pytest
import torch
from safetensors.torch import load_file

import distopt
from distopt.cli import main

STEPS, RATE = 6, 0.5


class Shifted(torch.nn.Module):
    def __init__(self):
        super().__init__()
        self.head = torch.nn.Linear(64, 10)
        self.register_buffer("shift", torch.zeros(10))

    def forward(self, x):
        if self.training:
            self.shift.lerp_(torch.arange(10.0), RATE)
        return self.head(x.flatten(1)) + self.shift


@pytest.mark.parametrize("execution", ["converted", "eager"])
def test_commits_carry_it_into_evaluation_and_export(tmp_path, execution):
    settings = f"launcher=sim model={__name__}:Shifted adapter.execution={execution} workers=2 steps={STEPS}"
    settings += f" optimizer=averaging optimizer.window=3 evaluate.points=1 output={tmp_path}"
    (warning,) = distopt.run(settings).info["warnings"]
    assert "updates its own shift" in warning
    assert "model.statistics=average" in warning

    run = distopt.run(settings, "model.statistics=average")
    assert run.info["warnings"] == []
    assert main(["export", str(run.folder)]) == 0
    module = Shifted().eval()
    module.load_state_dict(load_file(run.folder / "model.safetensors"))
    np.testing.assert_allclose(module.shift, np.arange(10) * (1 - (1 - RATE) ** STEPS), rtol=1e-6)
    x, y = (torch.tensor(np.asarray(part)) for part in distopt.datasets.load(run.config["dataset"]).validation)
    loss = torch.nn.functional.cross_entropy(module(x), y.long()).item()
    assert run.evals.query("split == 'validation'")["loss"].iloc[-1] == pytest.approx(loss, rel=1e-4)
