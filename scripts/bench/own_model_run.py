"""FedAvg with a user's PyTorch ResNet beside the same run by hand in PyTorch, with the same steps and evaluations.

Each side is a new process on one core, without compiled programs, so distopt's time includes the conversion. The data
are synthetic images with the sizes of MNIST. The loop in PyTorch has no clock, run folder or figures.
"""

import json
import sys
import tempfile
from collections.abc import Iterator
from pathlib import Path

import numpy as np

from scripts.bench import tools
from scripts.bench.cnn_run import CLASSES, write_images
from scripts.bench.converted import OWN
from scripts.bench.tools import Measure

BATCH_SIZE, RATE, EVALUATED = 20, 0.05, 1000  # the last are training samples
CHUNK = 100  # samples that PyTorch evaluates together
RUN = (
    f"run launcher=sim dataset=npz model={OWN}:resnet optimizer=fedavg workers=500 clients.share=0.02 clients.epochs=1 "
    f"dataset.partition=dirichlet dataset.alpha=0.5 batch_size={BATCH_SIZE} local.learning_rate={RATE} epochs=null "
    f"stop.updates=12 evaluate.points=1 evaluate.samples={EVALUATED} evaluate.share=null"
)


def measure_run(data: Path) -> Iterator[Measure]:
    """Yield the processor seconds of both sides."""
    images = write_images(data.with_name("patterns.npz"))
    (pairs,) = tools.in_turns(lambda: _time_both(images))
    ours, plain = zip(*pairs, strict=True)
    what = "processor time of a first FedAvg run of a PyTorch ResNet, 10 of 500 clients"
    yield Measure(what, "s", ours, "by hand in PyTorch", plain)


def _time_both(images: Path) -> tuple[float, float]:
    import distopt

    output = Path(tempfile.mkdtemp(dir=images.parent))
    ours, _ = tools.time_module(["distopt", *RUN.split(), f"dataset.file={images}", f"output={output}"])
    (folder,) = output.iterdir()
    rounds = [commits["steps"].tolist() for _, commits in distopt.load(folder).commits.groupby("update")]
    plain, _ = tools.time_module([__name__, str(images), json.dumps(rounds)])
    return ours, plain


def train_by_hand(images: Path, rounds: list[list[int]]) -> None:
    """Train in PyTorch, given the steps of each client in each round, and print the losses before and after."""
    import torch
    from torch.nn.functional import cross_entropy

    from scripts.bench.torch_models import resnet

    @torch.no_grad()
    def print_losses() -> None:
        for samples, labels in ((x[:EVALUATED], y[:EVALUATED]), (held_out_x, held_out_y)):
            logits = torch.cat([center(chunk[:, None]) for chunk in samples.split(CHUNK)])
            print(cross_entropy(logits, labels.long()).item())

    torch.set_num_threads(1)
    torch.set_flush_denormal(True)
    x, y, held_out_x, held_out_y = map(torch.from_numpy, np.load(images).values())
    center, client = resnet(CLASSES).eval(), resnet(CLASSES)
    optimizer = torch.optim.SGD(client.parameters(), RATE)
    print_losses()
    for client_steps in rounds:
        mean = {name: torch.zeros_like(weights) for name, weights in center.state_dict().items()}
        for steps in client_steps:
            client.load_state_dict(center.state_dict())
            for rows in torch.randint(len(y), (steps, BATCH_SIZE)):
                optimizer.zero_grad()
                cross_entropy(client(x[rows, None]), y[rows].long()).backward()
                optimizer.step()
            for name, weights in client.state_dict().items():
                mean[name] += steps / sum(client_steps) * weights
        center.load_state_dict(mean)
    print_losses()


if __name__ == "__main__":
    train_by_hand(Path(sys.argv[1]), json.loads(sys.argv[2]))
