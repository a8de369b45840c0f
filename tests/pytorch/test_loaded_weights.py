"""The weights that a module loads belong to a run's identity; those that its seed draws do not."""

import numpy as np
import pytest

import distopt

pytestmark = pytest.mark.slow

NET = """\
import numpy as np
import torch

def build():
    net = torch.nn.Linear(64, 10)
    net.bias.data = torch.tensor(np.load("bias.npy"))
    return net
"""
SMALL = "launcher=sim model=./net.py:build local=sgd local.learning_rate=1e-9 workers=1 steps=1 evaluate.points=1"


def test_a_sweep_in_the_same_process_follows_a_replaced_file(tmp_path, monkeypatch):
    monkeypatch.chdir(tmp_path)
    (tmp_path / "net.py").write_text(NET)
    folders = []
    for bias in (1, 2, 1):
        np.save("bias.npy", np.full(10, bias, np.float32))
        runs = distopt.sweep(SMALL, seeds=[0, 1], progress=False)
        assert [run.params["bias"][0] for run in runs] == pytest.approx([bias, bias])
        folders.append([run.folder for run in runs])
    assert folders[0] == folders[2] != folders[1]
    assert distopt.compare("results")["seeds"].tolist() == [2, 2]
    assert distopt.compare("results")["group"].nunique() == 2
