"""Converted PyTorch models: a training step over eager PyTorch's, and the memory of LoRA. Needs the extra `hf`.

Both sides take SGD steps in training mode on one thread, in turns; their processor time counts.
"""

import json
import os
import statistics
import subprocess
import sys
import time
from collections.abc import Callable, Iterator
from pathlib import Path
from typing import Any

import numpy as np
import pandas as pd

from scripts.bench.memory import peak_bytes
from scripts.bench.tools import Line

OWN = Path(__file__).with_name("torch_models.py")
MODELS = {  # with the batch size
    "mlp": 64,
    "cnn": 32,
    "sentence-transformers/all-MiniLM-L6-v2": 4,
    "EleutherAI/pythia-14m": 2,
    "distilbert/distilgpt2": 2,
    "HuggingFaceTB/SmolLM2-135M-Instruct": 2,
}
TURNS, RATE = 4, 1e-5  # the first turn compiles


def converted(data: Path) -> Iterator[Line]:
    """Measure each model in a process of its own, and then a LoRA run."""
    ratios = []
    for name, batch in MODELS.items():
        command = [sys.executable, "-m", "scripts.bench.converted", name, str(data)]
        told = subprocess.run(command, stdout=subprocess.PIPE, check=True, env=os.environ | {"PJRT_NPROC": "1"})
        ours, theirs = json.loads(told.stdout)
        ratios.append(ours / theirs)
        detail = f"{ours * 1e3:,.1f} against {theirs * 1e3:,.1f} ms, batch {batch}"
        yield Line(f"converted {name.rpartition('/')[2]}: step over eager PyTorch's", ratios[-1], "ratio", "", detail)
    yield Line("converted models: step over eager PyTorch's", statistics.median(ratios), "ratio", "<= 1.3", "median")
    yield from _lora(data.parent)


def _lora(folder: Path) -> Iterator[Line]:
    words = "model=hf model.id=distilbert/distilgpt2 model.lora.rank=8 dataset=pydoc launcher=sim workers=8 steps=2"
    words += f" optimizer=diloco optimizer.window=1 checkpoint.every=1 output={folder} name=lora"
    peak = peak_bytes(words.split())
    largest = max(file.stat().st_size for file in (folder / "lora" / "checkpoints").rglob("*") if file.is_file())
    yield Line("LoRA on distilgpt2, 8 simulated workers: peak memory", peak / 1e9, "GB", "<= 2", "PSS, rank 8, batch 4")
    yield Line("LoRA on distilgpt2, 8 simulated workers: checkpoint", largest / 1e6, "MB", "<= 20", "with Adam's state")


def _settings(name: str, data: Path) -> list[str]:
    if "/" not in name:
        return [f"model={OWN}:{name}", "dataset=npz", f"dataset.file={data}", "optimizer.window=10"]
    if "MiniLM" not in name:
        return ["model=hf", f"model.id={name}", "dataset=pydoc", "optimizer.window=2"]
    table = data.with_name("texts.csv")
    pd.DataFrame({"text": ["word " * n for n in range(30, 70)], "label": [0, 1] * 20}).to_csv(table, index=False)
    return ["model=hf", f"model.id={name}", "dataset=csv", f"dataset.file={table}", "optimizer.window=2"]


def windows(experiment: Any) -> Callable[[], None]:
    """Return a function that takes the next window of a worker."""
    import jax

    from distopt.training.worker.batches import Itinerary
    from distopt.training.worker.worker_programs import Replica

    replica, itinerary = Replica(experiment, brief=True), Itinerary(experiment, 0)
    return lambda: jax.block_until_ready(replica.fly(replica.begin(), itinerary.next()))


def _theirs(name: str, experiment: Any) -> Callable[[], None]:
    import torch

    from distopt.files import hub
    from distopt.models.hf import loading
    from scripts.bench import torch_models

    torch.set_num_threads(1)
    torch.set_flush_denormal(True)  # as XLA does
    data = experiment.dataset
    x, *labels = (torch.as_tensor(np.array(leaf[: MODELS[name]])) for leaf in data.train)
    if "/" in name:
        module = loading.model(hub.pinned(experiment.config["model"]), data.classes, data.kind).module
        module.set_attn_implementation("sdpa")  # the default of transformers
        x, y = (x.long(), labels[0]) if labels else (x[:, :-1].long(), x[:, 1:])
        forward = lambda: loading.call(module.config, data.kind)(module, x)  # noqa: E731
    else:
        module, y = torch_models.cnn(10) if name == "cnn" else torch_models.mlp(784, 10), labels[0]
        forward = lambda: module(x[:, None] if name == "cnn" else x.flatten(1))  # noqa: E731
    optimizer = torch.optim.SGD(module.train().parameters(), RATE)

    def window() -> None:
        for _ in range(experiment.window):
            optimizer.zero_grad()
            torch.nn.functional.cross_entropy(forward().flatten(0, -2), y.long().flatten()).backward()
            optimizer.step()

    return window


def main(name: str, data: str) -> None:
    """Print the processor seconds of a step in distopt and in PyTorch."""
    from distopt import process

    process.set_up()
    from distopt.config import compose, validate
    from distopt.training.building import build

    common = f"launcher=sim workers=1 optimizer=averaging local=sgd local.learning_rate={RATE} steps=1000".split()
    experiment = build(validate(compose([*_settings(name, Path(data)), *common, f"batch_size={MODELS[name]}"])))
    sides, seconds = (windows(experiment), _theirs(name, experiment)), np.zeros((TURNS, 2))
    for turn, side in np.ndindex(seconds.shape):
        began = time.process_time()
        sides[side]()
        seconds[turn, side] = (time.process_time() - began) / experiment.window
    print(json.dumps(np.median(seconds[1:], axis=0).tolist()))


if __name__ == "__main__":
    main(*sys.argv[1:])
