"""Synchronous SGD and local SGD end with the weights that `torch.distributed` computes from the same batches."""

import socket

import numpy as np
import pytest
import torch

import distopt
from distopt.config import compose, validate
from distopt.training.building import build
from distopt.training.worker.batches import Itinerary
from tests.pytorch import gloo_ranks
from tests.pytorch.gloo_ranks import CLIP_NORM, DECAY, RATE, WINDOW, WORKERS

pytestmark = pytest.mark.slow

ROUNDS = 8


def list_batches(experiment, worker):
    itinerary = Itinerary(experiment, worker)
    return [batch for _ in range(ROUNDS) for batch in zip(*map(np.array, itinerary.next().samples), strict=True)]


@pytest.mark.parametrize(
    ("method", "train"),
    [
        ("optimizer=synchronous", gloo_ranks.train_with_ddp),
        ("optimizer=averaging", gloo_ranks.train_with_averager),
    ],
    ids=["ddp", "averager"],
)
def test_a_whole_run_equals_torch_distributed(method, train, tmp_path, monkeypatch):
    overrides = [method, f"optimizer.window={WINDOW}", f"workers={WORKERS}", f"steps={ROUNDS * WINDOW}"]
    overrides += ["local=adamw", f"local.learning_rate={RATE}", f"local.weight_decay={DECAY}"]
    overrides += [f"local.clip_norm={CLIP_NORM}", f"model={gloo_ranks.__name__}:make_model"]
    overrides += ["launcher=sim", "evaluate.points=1", "dataset.resident=false", f"output={tmp_path}"]
    run = distopt.run(overrides)
    experiment = build(validate(compose(overrides)))

    batches_by_rank = [list_batches(experiment, worker) for worker in range(WORKERS)]
    monkeypatch.setenv("GLOO_SOCKET_IFNAME", socket.if_indextoname(1))  # loopback
    torch.multiprocessing.spawn(gloo_ranks.run_rank, (train, batches_by_rank, tmp_path), nprocs=WORKERS)

    for name, expected in torch.load(tmp_path / "rank0.pt").items():
        movement = np.linalg.norm(expected.numpy() - experiment.problem.weights[name])
        assert np.linalg.norm(run.params[name] - expected.numpy()) < 1e-4 * movement, name
