"""One of the processes of PyTorch's bare collective; it prints the mean seconds of a call."""

import argparse
import time

import torch
from torch import distributed

WARM_UP = 3
TIMED = 10


def main() -> None:
    """Meet the others in a file, and repeat the collective."""
    parser = argparse.ArgumentParser(description=__doc__)
    parser.add_argument("collective", choices=["all-reduce", "all-gather"])
    parser.add_argument("meeting")
    for name in ("message_bytes", "size", "rank"):
        parser.add_argument(name, type=int)
    args = parser.parse_args()
    torch.set_num_threads(1)
    distributed.init_process_group("gloo", f"file://{args.meeting}", world_size=args.size, rank=args.rank)
    message = torch.zeros(args.message_bytes // 4)
    gathered = [torch.empty_like(message) for _ in range(args.size)]
    ends = []
    for _ in range(WARM_UP + TIMED):
        if args.collective == "all-reduce":
            distributed.all_reduce(message)
        else:
            distributed.all_gather(gathered, message)
        ends.append(time.perf_counter())
    distributed.barrier()
    distributed.destroy_process_group()
    print((ends[-1] - ends[WARM_UP - 1]) / TIMED)


if __name__ == "__main__":
    main()
