"""`python -m scripts.health`: print the error rates of the health verdicts on the stored curves."""

import argparse
from pathlib import Path

import pandas as pd

from scripts.health.curves import FILE, collect_curves
from scripts.health.scoring import tabulate_errors


def main() -> None:
    """Print the table, after training the runs anew if that is asked for."""
    parser = argparse.ArgumentParser(prog="python -m scripts.health", description=__doc__)
    parser.add_argument("--train", action="store_true", help="replace the stored curves; 30 minutes of one core")
    parser.add_argument("--runs", type=Path, default=Path("build/health"), help="the runs are kept here")
    args = parser.parse_args()
    if args.train:
        collect_curves(args.runs.absolute()).to_parquet(FILE, compression="zstd", index=False, use_dictionary=False)
    print(tabulate_errors(pd.read_parquet(FILE)))


if __name__ == "__main__":
    main()
