"""PyTorch models, converted or run eagerly: a training step beside plain PyTorch's. Needs the extra `hf`.

Both sides take SGD steps in training mode on one thread, in turns; their processor time counts.
"""

import json
import os
import subprocess
import sys
import time
from collections.abc import Callable, Iterator
from pathlib import Path
from typing import Any

import numpy as np

from scripts.bench.tools import Measure

OWN = Path(__file__).with_name("torch_models.py")
MODELS = {
    "mlp": ("an MLP", 64),
    "cnn": ("a CNN", 32),
    "distilbert/distilgpt2": ("distilgpt2", 2),
    "eager": ("the CNN with adapter.execution=eager", 64),
}  # with the batch size
TURNS, RATE = 4, 1e-5  # the first turn compiles


def step(name: str, data: Path) -> Iterator[Measure]:
    """Measure a model."""
    title, batch = MODELS[name]
    yield beside_pytorch(f"a step of {title}, batch size {batch}", __name__, name, str(data))


def beside_pytorch(what: str, module: str, *arguments: str) -> Measure:
    """Run a module on one thread; it prints the milliseconds of distopt's and of PyTorch's steps."""
    command = [sys.executable, "-m", module, *arguments]
    told = subprocess.run(command, stdout=subprocess.PIPE, check=True, env=os.environ | {"PJRT_NPROC": "1"})
    ours, theirs = json.loads(told.stdout)
    return Measure(what, "ms", ours, "eager PyTorch", theirs)


def _settings(name: str, data: Path) -> list[str]:
    if name == "eager":
        return [*_settings("cnn", data), "adapter.execution=eager"]
    if "/" not in name:
        return [f"model={OWN}:{name}", "dataset=npz", f"dataset.file={data}", "optimizer.window=10"]
    return ["model=hf", f"model.id={name}", "dataset=pydoc", "optimizer.window=2"]


def windows(experiment: Any) -> Callable[[], None]:
    """Return a function that takes the next window of a worker."""
    import jax

    from distopt.training.worker.batches import Itinerary
    from distopt.training.worker.worker_programs import Replica

    replica, itinerary = Replica(experiment, brief=True), Itinerary(experiment, 0)
    return lambda: jax.block_until_ready(replica.compute_window(replica.start(), itinerary.next()))


def _theirs(name: str, experiment: Any) -> Callable[[], None]:
    import torch

    from distopt.pytorch.hf import loading
    from distopt.system.files import hub
    from scripts.bench import torch_models

    torch.set_num_threads(1)
    torch.set_flush_denormal(True)  # as XLA does
    data = experiment.problem.dataset
    x, *labels = (torch.as_tensor(np.array(leaf[: experiment.budget.batch_size])) for leaf in data.train)
    if "/" in name:
        module = loading.model(hub.pinned(experiment.config["model"]), data.classes, data.kind).module
        module.set_attn_implementation("sdpa")  # the default of transformers
        x, y = x[:, :-1].long(), x[:, 1:]
        forward = lambda: loading.call(module.config, data.kind)(module, x).logits  # noqa: E731
    else:
        module, y = torch_models.mlp(784, 10) if name == "mlp" else torch_models.cnn(10), labels[0]
        forward = lambda: module(x.flatten(1) if name == "mlp" else x[:, None])  # noqa: E731
    optimizer = torch.optim.SGD(module.train().parameters(), RATE)

    def window() -> None:
        for _ in range(experiment.budget.window):
            optimizer.zero_grad()
            torch.nn.functional.cross_entropy(forward().flatten(0, -2), y.long().flatten()).backward()
            optimizer.step()

    return window


def main(name: str, data: str) -> None:
    """Print the processor milliseconds of a step in distopt and in PyTorch."""
    from distopt.system import process

    process.set_up()
    from distopt.config import compose, validate
    from distopt.training.building import build

    common = f"launcher=sim workers=1 optimizer=averaging local=sgd local.learning_rate={RATE} steps=1000".split()
    experiment = build(validate(compose([*_settings(name, Path(data)), *common, f"batch_size={MODELS[name][1]}"])))
    sides, seconds = (windows(experiment), _theirs(name, experiment)), np.zeros((TURNS, 2))
    for turn, side in np.ndindex(seconds.shape):
        began = time.process_time()
        sides[side]()
        seconds[turn, side] = (time.process_time() - began) / experiment.budget.window
    print(json.dumps((1e3 * seconds[1:].T).tolist()))


if __name__ == "__main__":
    main(*sys.argv[1:])
