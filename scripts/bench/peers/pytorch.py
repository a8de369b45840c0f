"""A row in PyTorch, one thread for each process: `python -m scripts.bench.peers.pytorch ROW` beside the data."""

import sys
import tempfile
import time
from collections.abc import Iterator, Sequence
from typing import Any

import torch
from torch import distributed
from torch.distributed.algorithms.model_averaging.utils import average_parameters

from scripts.bench.peers.networks import NETWORKS
from scripts.bench.peers.work import ADAM_RATE, BATCH, ROWS, TRAIN, Result, Work, arrays, report, steady_rate


class Trainer:
    """A network and its data."""

    def __init__(self, work: Work) -> None:
        torch.set_num_threads(1)
        torch.set_flush_denormal(True)  # as XLA does
        torch.manual_seed(0)
        self._work, self.network = work, NETWORKS[work.model]()
        self._data = {name: torch.tensor(array) for name, array in arrays(work).items()}

    def steps(self, module: Any, optimizer: Any, worker: int, count: int) -> Iterator[int]:
        """Take steps on a worker's shard, and yield how many are taken."""
        for taken, rows in enumerate(torch.randint(TRAIN // self._work.workers, (count, BATCH)), 1):
            optimizer.zero_grad()
            self._loss(module, "train", rows * self._work.workers + worker).backward()
            optimizer.step()
            yield taken

    def _loss(self, module: Any, split: str, rows: Any) -> Any:
        logits = module(self._data[f"{split}_x"][rows])
        return torch.nn.functional.cross_entropy(
            logits.view(-1, logits.shape[-1]), self._data[f"{split}_y"][rows].view(-1)
        )

    def finish(self, times: Sequence[float]) -> None:
        """Report the run, given the times of its rounds."""
        parameters = sum(each.numel() for each in self.network.parameters())
        with torch.no_grad():
            loss = float(self._loss(self.network, "validation", slice(None)))
        report(Result(steady_rate(self._work, times), parameters, loss))


def _process(rank: int, work: Work, meeting: str) -> None:
    trainer, times = Trainer(work), []
    module = trainer.network
    if work.workers > 1:
        distributed.init_process_group("gloo", f"file://{meeting}", world_size=work.workers, rank=rank)
    if work.optimizer == "synchronous":
        module = torch.nn.parallel.DistributedDataParallel(module, gradient_as_bucket_view=True)
    for taken in trainer.steps(module, torch.optim.Adam(module.parameters(), ADAM_RATE, fused=True), rank, work.steps):
        if taken % work.window == 0:
            if work.optimizer == "averaging":
                average_parameters(module.parameters(), distributed.group.WORLD)
            times.append(time.perf_counter())
    if rank == 0:
        trainer.finish(times)
    if work.workers > 1:
        distributed.barrier()
        distributed.destroy_process_group()


if __name__ == "__main__":
    chosen = ROWS[sys.argv[1]]
    with tempfile.TemporaryDirectory() as folder:
        torch.multiprocessing.start_processes(
            _process, (chosen, f"{folder}/meeting"), chosen.workers, start_method="fork"
        )
