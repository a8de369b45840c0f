"""`python -m scripts.benchmark`: search the packaged baselines that are missing, run the controls, write the page.

Every search and each workload's controls are saved when they end, and the same command resumes.
"""

import argparse
import json
import sys
from pathlib import Path

from distopt import cli
from distopt.search.benchmark.definition import read_benchmark
from distopt.search.benchmark.request import read_request
from distopt.system import process
from distopt.system.files.atomic import write_atomically
from scripts.benchmark import controls, page

RESULTS = Path(__file__).parents[2] / "results"


def main(argv: list[str] | None = None) -> None:
    """Complete the benchmark."""
    parser = argparse.ArgumentParser(prog="python -m scripts.benchmark", description=__doc__)
    parser.add_argument("--file", type=Path, default=read_benchmark().path, help="default: the packaged benchmark")
    parser.add_argument("--results", type=Path, default=RESULTS, help="gets the folders benchmark and benchmark-runs")
    parser.add_argument("--processes", type=int, default=2)
    args = parser.parse_args(argv)
    process.set_up()
    arguments = [str(args.file), f"output={args.results / 'benchmark-runs'}", f"processes={args.processes}"]
    request, folder = read_request(arguments), args.results / "benchmark"
    for searches in range(1, request.searches + 1):  # so that all methods have a search before any has the next
        if code := cli.main(["benchmark", *arguments, f"searches={searches}"]):
            sys.exit(code)
    folder.mkdir(exist_ok=True)
    for workload in request.workloads:
        if not (path := folder / f"controls-{workload}.json").exists():
            finalists = [*controls.train_finalists(request, workload)]
            content = {"finalists": finalists, "users_file": controls.search_users_file(request, workload)}
            write_atomically(path, json.dumps(content, indent=1).encode())
    write_atomically(folder / "benchmark.md", page.compose_page(request, folder).encode())
    print(f"wrote {folder / 'benchmark.md'}")


if __name__ == "__main__":
    main()
