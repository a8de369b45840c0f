"""A simulated run at a realistic size beside the same run by hand in PyTorch, with the same evaluations.

Both train distopt's CNN by local SGD for one epoch, on synthetic images with the sizes of MNIST. Each side is a new
process on one core, without compiled programs. The loop in PyTorch has no clock, run folder or figures.
"""

import sys
import tempfile
from collections.abc import Collection, Iterator
from pathlib import Path
from typing import Any

import numpy as np

from scripts.bench import tools
from scripts.bench.tools import Measure

WORKERS, WINDOW, BATCH_SIZE, CLASSES = 16, 10, 32, 10
TRAINED, EVALUATED = 60_000, 10_000  # samples; so many of each split are evaluated
CHUNK = 256  # samples that PyTorch evaluates together
RUN = (
    f"run launcher=sim dataset=npz model=cnn optimizer=local_sgd optimizer.window={WINDOW} workers={WORKERS} "
    f"batch_size={BATCH_SIZE} local=adam local.learning_rate=0.001 epochs=1 evaluate.points=10 "
    f"evaluate.samples={EVALUATED} budget=per_worker"
)
TOLERANCE = 0.05  # between the sides' final accuracies


def measure_run(data: Path) -> Iterator[Measure]:
    """Yield the processor seconds of both sides."""
    images = write_images(data.with_name("patterns.npz"))
    (pairs,) = tools.in_turns(lambda: _time_both(images))
    ours, plain = zip(*pairs, strict=True)
    yield Measure(
        "processor time of a first run of a CNN, 16 simulated workers", "s", ours, "by hand in PyTorch", plain
    )


def write_images(path: Path) -> Path:
    """Write noisy copies of one random pattern for each class."""
    rng = np.random.default_rng(0)
    y = rng.integers(0, CLASSES, TRAINED + EVALUATED, np.int32)
    x = (rng.random((CLASSES, 28, 28)) < 0.2)[y] + rng.random((len(y), 28, 28), np.float32) / 2
    np.savez(path, train_x=x[:TRAINED], train_y=y[:TRAINED], validation_x=x[TRAINED:], validation_y=y[TRAINED:])
    return path


def _time_both(images: Path) -> tuple[float, float]:
    import distopt

    output = Path(tempfile.mkdtemp(dir=images.parent))
    ours, _ = tools.time_module(["distopt", *RUN.split(), f"dataset.file={images}", f"output={output}"])
    (folder,) = output.iterdir()
    evaluations = distopt.load(folder).evals.query("split == 'validation'")
    plain, printed = tools.time_module([__name__, str(images), *map(str, evaluations["update"])])
    accuracy = evaluations["accuracy"].iloc[-1]
    if not abs(float(printed) - accuracy) <= TOLERANCE:
        raise SystemExit(f"the sides did not do the same work: their accuracies are {accuracy} and {printed}")
    return ours, plain


def train_by_hand(images: Path, evaluated_rounds: Collection[int]) -> float:
    """Train in PyTorch, and return the last validation accuracy."""
    import torch
    from torch import nn
    from torch.nn.functional import cross_entropy

    def build_model() -> Any:
        convolutions = nn.Conv2d(1, 16, 3, 2, 1), nn.ReLU(), nn.Conv2d(16, 32, 3, 2, 1), nn.ReLU()
        return nn.Sequential(*convolutions, nn.Flatten(), nn.Linear(32 * 7 * 7, 64), nn.ReLU(), nn.Linear(64, CLASSES))

    def measure_center(x: Any, y: Any) -> tuple[float, float]:
        with torch.no_grad():
            logits = torch.cat([center(chunk[:, None]) for chunk in x[:EVALUATED].split(CHUNK)])
        return cross_entropy(logits, y[:EVALUATED]).item(), (logits.argmax(1) == y[:EVALUATED]).float().mean().item()

    def take_round(number: int) -> None:
        for replica, optimizer, shard in zip(replicas, optimizers, batches, strict=True):
            replica.load_state_dict(center.state_dict())
            for rows in shard[(number - 1) * WINDOW : number * WINDOW]:
                optimizer.zero_grad()
                cross_entropy(replica(x[rows, None]), y[rows]).backward()
                optimizer.step()
        states = [replica.state_dict() for replica in replicas]
        center.load_state_dict({name: torch.stack([state[name] for state in states]).mean(0) for name in states[0]})

    torch.set_num_threads(1)
    torch.set_flush_denormal(True)
    torch.manual_seed(0)
    x, y, held_out_x, held_out_y = map(torch.from_numpy, np.load(images).values())
    y, held_out_y = y.long(), held_out_y.long()
    center, replicas = build_model(), [build_model() for _ in range(WORKERS)]
    optimizers = [torch.optim.Adam(replica.parameters(), 1e-3, fused=True) for replica in replicas]
    batches = [shard.split(BATCH_SIZE) for shard in torch.randperm(len(y)).chunk(WORKERS)]
    for number in range(max(evaluated_rounds) + 1):
        if number:
            take_round(number)
        if number in evaluated_rounds:
            measure_center(x, y)
            _, accuracy = measure_center(held_out_x, held_out_y)
    return accuracy


if __name__ == "__main__":
    print(train_by_hand(Path(sys.argv[1]), [int(number) for number in sys.argv[2:]]))
