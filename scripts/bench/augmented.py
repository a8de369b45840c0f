"""A data set of image files with augmentation: a step over a PyTorch loop's, and the memory with ten times the images.

Both sides decode, augment and train on one thread, in turns; their processor time counts. Needs the extra `torch`.
"""

import json
import os
import subprocess
import sys
import time
from collections.abc import Iterator
from itertools import islice
from pathlib import Path

import numpy as np

from scripts.bench.memory import peak_bytes
from scripts.bench.tools import Line

TASK = Path(__file__).with_name("torch_images.py")
IMAGES, BATCH, WINDOW, TURNS = 3_000, 32, 10, 8  # the first turn compiles


def augmented(data: Path) -> Iterator[Line]:
    """Write the images, and measure in processes of their own."""
    from PIL import Image

    (folder := data.with_name("pictures")).mkdir()
    rng = np.random.default_rng(0)
    for i in range(10 * IMAGES):
        Image.fromarray(rng.integers(256, size=(40, 40, 3), dtype=np.uint8)).save(folder / f"{i}.jpg")
    command = [sys.executable, "-m", "scripts.bench.augmented", str(folder)]
    told = subprocess.run(command, stdout=subprocess.PIPE, check=True, env=os.environ | {"PJRT_NPROC": "1"})
    ours, theirs = json.loads(told.stdout)
    detail = f"{ours * 1e3:,.1f} against {theirs * 1e3:,.1f} ms, batch {BATCH}"
    yield Line("augmented images: step over a PyTorch loop's", ours / theirs, "ratio", "<= 1.3", detail)
    few, many = (peak_bytes([*_settings(folder, n), f"output={data.parent}"]) for n in (IMAGES, 10 * IMAGES))
    detail = f"{many / 1e6:,.0f} MB with {10 * IMAGES:,} images, {few / 1e6:,.0f} MB with {IMAGES:,}"
    yield Line("augmented images: peak memory with ten times as many", many / few, "ratio", "<= 1.05", detail)


def _settings(folder: Path, size: int) -> list[str]:
    run = f"launcher=sim workers=1 optimizer=averaging optimizer.window={WINDOW} local=sgd local.learning_rate=0.01"
    run += f" batch_size={BATCH} steps={TURNS * WINDOW} evaluate.points=1 dataset.size={size}"
    return [f"model={TASK}:cnn", f"dataset={TASK}:Pictures", f"dataset.folder={folder}", *run.split()]


def main(folder: Path) -> None:
    """Print the processor seconds of a step in distopt and in PyTorch."""
    from distopt import process

    process.set_up()
    import torch

    from distopt.config import compose, validate
    from distopt.training.building import build
    from scripts.bench.converted import windows
    from scripts.bench.torch_images import Pictures, cnn

    torch.set_num_threads(1)
    torch.set_flush_denormal(True)  # as XLA does
    batches = iter(torch.utils.data.DataLoader(Pictures(str(folder), IMAGES), BATCH, shuffle=True))
    optimizer = torch.optim.SGD((module := cnn()).parameters(), 0.01)

    def theirs() -> None:
        for x, y in islice(batches, WINDOW):
            optimizer.zero_grad()
            torch.nn.functional.cross_entropy(module(x), y).backward()
            optimizer.step()

    sides, seconds = (windows(build(validate(compose(_settings(folder, IMAGES))))), theirs), np.zeros((TURNS, 2))
    for turn, side in np.ndindex(seconds.shape):
        began = time.process_time()
        sides[side]()
        seconds[turn, side] = (time.process_time() - began) / WINDOW
    print(json.dumps(np.median(seconds[1:], axis=0).tolist()))


if __name__ == "__main__":
    main(Path(sys.argv[1]))
