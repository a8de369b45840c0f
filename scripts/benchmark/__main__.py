"""`python -m scripts.benchmark`: run the controls, search the baselines, train the finalists, write the page.

Only what is missing runs. The controls, every search and each workload's finalists are saved when they end.
"""

import argparse
import json
import sys
from collections.abc import Callable, Iterable
from functools import partial
from pathlib import Path
from typing import Any

import pandas as pd

from distopt import cli
from distopt.report.table import records
from distopt.search.benchmark.definition import read_benchmark
from distopt.search.benchmark.request import read_request
from distopt.system import process
from distopt.system.files.atomic import write_atomically
from scripts.benchmark import finalists, page, placebos

RESULTS = Path(__file__).parents[2] / "results"


def store_rows(path: Path, measure: Callable[[], Iterable[dict[str, Any]]]) -> None:
    """Measure rows and save them as JSON, unless the file exists."""
    if not path.exists():
        write_atomically(path, json.dumps(records(pd.DataFrame(measure())), indent=1).encode())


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
    folder.mkdir(parents=True, exist_ok=True)

    controls_file = page.locate_controls(folder)
    store_rows(controls_file, partial(placebos.measure_controls, request))
    if failed := [row["control"] for row in json.loads(controls_file.read_text("utf-8")) if not row["passed"]]:
        sys.exit(f"these controls failed: {'; '.join(failed)}. Mend the protocol, and delete {controls_file}")
    for searches in range(1, request.searches + 1):  # so that all methods have a search before any has the next
        if code := cli.main(["benchmark", *arguments, f"searches={searches}"]):
            sys.exit(code)
    for workload in request.workloads:
        store_rows(page.locate_finalists(folder, workload), partial(finalists.train_finalists, request, workload))
    write_atomically(folder / "benchmark.md", page.compose_page(request, folder).encode())
    print(f"wrote {folder / 'benchmark.md'}")


if __name__ == "__main__":
    main()
