"""What both sides train: the rows of the comparison, their synthetic data, and how speed is read off a run."""

import json
from collections.abc import Sequence
from pathlib import Path
from typing import NamedTuple

import numpy as np

BATCH, CONTEXT, CLASSES = 32, 64, 10
TRAIN, VALIDATION = 6400, 128  # samples
ADAM_RATE, SGD_RATE = 1e-3, 0.1
INPUTS = {"mlp": (64,), "mlp_thesis": (784,), "resnet": (28, 28)}
REPORT = "peer.json"
SIMULATORS = {"Flower": "flower", "pfl": "with_pfl", "FedJAX": "with_fedjax", "plain JAX": "plain_jax"}  # their modules


class Work(NamedTuple):
    """A row of the comparison."""

    title: str
    peers: tuple[str, ...]
    model: str
    optimizer: str
    workers: int
    window: int
    steps: int  # of each worker
    one_core: bool = False  # to which both sides are pinned

    @property
    def federated(self) -> bool:
        """Whether both sides simulate clients that take SGD steps; else processes take Adam steps."""
        return self.peers[0] in SIMULATORS


FEDAVG = Work("FedAvg, small MLP, 100 simulated clients", ("Flower",), "mlp", "averaging", 100, 10, 200)
ROWS = {
    "fedavg": FEDAVG,
    "fedavg-core": FEDAVG._replace(
        title=f"{FEDAVG.title}, one core", peers=("pfl", "FedJAX", "plain JAX"), one_core=True
    ),
    "local-small": Work("local SGD, small MLP, 2 workers", ("PyTorch",), "mlp", "averaging", 2, 10, 6000),
    "sync-small": Work("synchronous, small MLP, 2 workers", ("DDP",), "mlp", "synchronous", 2, 1, 1200),
    "local-thesis": Work("local SGD, thesis MLP, 2 workers", ("PyTorch",), "mlp_thesis", "averaging", 2, 10, 120),
    "sync-thesis": Work("synchronous, thesis MLP, 2 workers", ("DDP",), "mlp_thesis", "synchronous", 2, 1, 60),
    "gpt": Work("GPT, 1 worker", ("eager PyTorch",), "gpt", "sequential", 1, 10, 80),
    "resnet": Work("ResNet, 1 worker", ("eager PyTorch",), "resnet", "sequential", 1, 10, 80),
}


class Result(NamedTuple):
    """What one side did."""

    steps_per_s: float
    parameters: int
    loss: float  # on the validation samples


def write_data(folder: Path) -> None:
    """Write `MODEL.npz` for every model, and the GPT's blocks once more as `gpt.txt`."""
    rng, count = np.random.default_rng(0), TRAIN + VALIDATION
    pairs: dict[str, tuple[np.ndarray, np.ndarray]] = {}
    for model, shape in INPUTS.items():
        labels, centers = rng.integers(CLASSES, size=count), rng.standard_normal((CLASSES, *shape), np.float32)
        pairs[model] = rng.standard_normal((count, *shape), np.float32) + 0.2 * centers[labels], labels
    letters = np.cumsum(rng.geometric(0.5, count * CONTEXT + 1)) % 26 + ord("a")  # each tells much about the next
    (folder / "gpt.txt").write_bytes(letters.astype(np.uint8).tobytes())
    pairs["gpt"] = letters[:-1].reshape(count, CONTEXT), letters[1:].reshape(count, CONTEXT)
    for model, (x, y) in pairs.items():
        np.savez(folder / model, train_x=x[:TRAIN], train_y=y[:TRAIN], validation_x=x[TRAIN:], validation_y=y[TRAIN:])


def arrays(work: Work) -> dict[str, np.ndarray]:
    """Return a row's data from the working directory."""
    with np.load(f"{work.model}.npz") as file:
        return dict(file)


def shards(work: Work) -> dict[int, tuple[np.ndarray, np.ndarray]]:
    """Return the samples and labels of each client."""
    data = arrays(work)
    return {k: (data["train_x"][k :: work.workers], data["train_y"][k :: work.workers]) for k in range(work.workers)}


def steady_rate(work: Work, times: Sequence[float]) -> float:
    """Return the steps per second of all workers after the first quarter of a run, from the times of its rounds."""
    if len(times) * work.window != work.steps:
        raise ValueError(f"{work.title}: {len(times)} rounds instead of {work.steps // work.window}")
    skipped = len(times) // 4
    return work.workers * work.window * (len(times) - skipped) / (times[-1] - times[skipped - 1])


def report(result: Result) -> None:
    """Leave a peer's result in the working directory."""
    Path(REPORT).write_text(json.dumps(result))
