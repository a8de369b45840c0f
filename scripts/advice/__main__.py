"""Validate `distopt advise`: `python -m scripts.advice PART...` writes results/published/advice/PART.csv."""

import argparse
import tempfile
from importlib import import_module
from pathlib import Path

import pandas as pd

from distopt.system import process

RESULTS = Path(__file__).parents[2] / "results" / "published" / "advice"
PARTS = ("gpus", "retiming", "problems", "hosts", "pasted")


def main() -> None:
    """Measure the chosen parts."""
    parser = argparse.ArgumentParser(description=__doc__)
    parser.add_argument("parts", nargs="+", choices=PARTS, help="hosts and pasted need root on Linux, and idle cores")
    process.set_up()
    RESULTS.mkdir(parents=True, exist_ok=True)
    for part in parser.parse_args().parts:
        rows = []
        with tempfile.TemporaryDirectory() as folder:
            for row in import_module(f"scripts.advice.{part}").rows(Path(folder)):
                print(row, flush=True)
                rows.append(row)
                pd.DataFrame(rows).to_csv(RESULTS / f"{part}.csv", index=False, float_format="%.4g")


if __name__ == "__main__":
    main()
