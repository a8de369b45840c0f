"""`python -m scripts.benchmark`: run the controls, search and challenge the baselines, and write the page.

Only what is missing runs. The controls, every search, every challenge and each workload's finalists are saved when
they end.
"""

import argparse
import sys
from functools import partial
from pathlib import Path

from distopt import cli
from distopt.advice.benchmark.definition import read_benchmark
from distopt.advice.benchmark.request import read_request
from distopt.system import process
from distopt.system.files.atomic import write_atomically
from scripts.benchmark import challenge, finalists, page, placebos
from scripts.benchmark.records import store_rows

RESULTS = Path(__file__).parents[2] / "results"


def main(argv: list[str] | None = None) -> None:
    """Complete the benchmark."""
    parser = argparse.ArgumentParser(prog="python -m scripts.benchmark", description=__doc__)
    parser.add_argument("--file", type=Path, default=read_benchmark().path, help="default: the packaged benchmark")
    parser.add_argument("--results", type=Path, default=RESULTS, help="gets published/benchmark and benchmark-runs")
    parser.add_argument("--processes", type=int, default=2)
    args = parser.parse_args(argv)
    process.set_up()
    arguments = [str(args.file), f"output={args.results / 'benchmark-runs'}", f"processes={args.processes}"]
    request, folder = read_request(arguments), args.results / "published" / "benchmark"
    folder.mkdir(parents=True, exist_ok=True)

    controls_file = page.locate_controls(folder)
    controls = store_rows(controls_file, partial(placebos.measure_controls, request))
    if failed := [row["control"] for row in controls if not row["passed"]]:
        sys.exit(f"these controls failed: {'; '.join(failed)}. Mend the protocol, and delete {controls_file}")
    for workload in request.workloads:
        for searches in range(1, request.searches + 1):  # so that all methods have a search before any has the next
            if code := cli.main(["benchmark", *arguments, f"workload={workload}", f"searches={searches}"]):
                sys.exit(code)
        challenge.challenge_workload(request, workload, folder)
        store_rows(page.locate_finalists(folder, workload), partial(finalists.train_finalists, request, workload))
    write_atomically(folder / "benchmark.md", page.compose_page(request, folder).encode())
    print(f"wrote {folder / 'benchmark.md'}")


if __name__ == "__main__":
    main()
