"""Prints the median milliseconds of an exchange by PyTorch's gloo between two processes; arguments are arrays' sizes.

It does what distopt's exchange does for model averaging: the norm of the commit, the sum, the mean, and a check that
this is finite. As in DistributedDataParallel, the arrays are copied into one buffer, whose parts are the results.
"""

import statistics
import sys
import tempfile
import time

import torch
from torch import distributed

TIMES = 50


def _average(arrays: list[torch.Tensor], bucket: torch.Tensor) -> None:
    torch.cat(arrays, out=bucket)
    norm = torch.dot(bucket, bucket).sqrt()
    distributed.all_reduce(bucket)
    bucket /= distributed.get_world_size()
    if not (norm.isfinite() and bucket.sum().isfinite()):
        raise FloatingPointError("the exchange has diverged")


def _process(rank: int, sizes: list[int], meeting: str) -> None:
    torch.set_num_threads(1)
    distributed.init_process_group("gloo", f"file://{meeting}", world_size=2, rank=rank)
    arrays, bucket, seconds = [torch.rand(size) for size in sizes], torch.zeros(sum(sizes)), []
    for _ in range(TIMES):
        began = time.perf_counter()
        _average(arrays, bucket)
        seconds.append(time.perf_counter() - began)
    distributed.destroy_process_group()
    if rank == 0:
        print(1e3 * statistics.median(seconds), flush=True)


if __name__ == "__main__":
    with tempfile.TemporaryDirectory() as folder:
        arguments = [int(size) for size in sys.argv[1:]], f"{folder}/meeting"
        torch.multiprocessing.start_processes(_process, arguments, 2, start_method="fork")
