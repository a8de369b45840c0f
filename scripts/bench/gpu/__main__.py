"""Training speed on one GPU, of distopt and of PyTorch scripts for the same work. It writes into the working folder.

A row is `WORKLOAD/SIDE`. The sides are `distopt` (the built-in model), `own` (the PyTorch module, converted by
distopt), and PyTorch's `eager`, `compiled` and `graphs` (compiled, with CUDA graphs). A row of distopt may end in
further settings, as in `'gpt2/distopt micro_batch_size=32'`.

All rows warm up side by side, each in a process of its own, so they must fit on the GPU together. Then they are timed
one at a time. Start-up, compilation and evaluation are not counted.
"""

import argparse
import json
import multiprocessing
from concurrent.futures import ProcessPoolExecutor, wait
from contextlib import ExitStack

from scripts.bench.gpu.rows import read_row, time_row, warm_up
from scripts.bench.gpu.workloads import write_inputs


def main(arguments: list[str] | None = None) -> int:
    """Print a line of JSON for each row; return 1 if one has failed."""
    parser = argparse.ArgumentParser(description=__doc__, formatter_class=argparse.RawDescriptionHelpFormatter)
    parser.add_argument("rows", nargs="+")
    parser.add_argument("--times", type=int, default=3, help="timed runs of each row")
    args = parser.parse_args(arguments)
    for row in args.rows:
        try:
            read_row(row)
        except ValueError as error:
            parser.error(str(error))
    write_inputs()
    context = multiprocessing.get_context("spawn")
    has_failed = False
    with ExitStack() as stack:
        processes = {row: stack.enter_context(ProcessPoolExecutor(1, context)) for row in args.rows}
        warming = {row: process.submit(warm_up, row) for row, process in processes.items()}
        wait(warming.values())
        for row, process in processes.items():
            try:
                found = warming[row].result() | process.submit(time_row, row, args.times).result()
            except Exception as error:  # the other rows are still of use
                found = {"error": repr(error)}
                has_failed = True
            print(json.dumps({"row": row} | found), flush=True)
    return int(has_failed)


if __name__ == "__main__":
    raise SystemExit(main())
