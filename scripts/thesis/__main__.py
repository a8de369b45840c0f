"""Reproduce CERN-THESIS-2017-103 at full size: `python -m scripts.thesis`, or `make thesis`.

Makes the runs that have no summary in results/thesis/runs, then writes claims.md and its figures. Each summary is
saved when its run ends, so the same command resumes after an interruption. MNIST is downloaded unless $DISTOPT_DATA or
the cache has it.
"""

import argparse
import sys
from collections.abc import Sequence
from pathlib import Path

from rich.console import Console

import distopt
from distopt import datasets
from distopt.config import compose, validate
from distopt.errors import DistoptError
from distopt.records import ANSWERED
from distopt.runner.sweep import NOT_STARTED, End, Sweep, duration
from distopt.runs.provenance import cores
from distopt.runs.results import Run
from scripts.thesis import report
from scripts.thesis.store import Store
from scripts.thesis.studies import PLAN, Planned
from scripts.thesis.summaries import summarize

RESULTS = Path(__file__).parents[2] / "results"
STUDIES = list(dict.fromkeys(run.study for run in PLAN))


def main(arguments: Sequence[str] | None = None) -> int:
    """Make the missing runs and write the results; return the exit code."""
    parser = argparse.ArgumentParser(prog="python -m scripts.thesis", description=__doc__)
    parser.add_argument("--runs", type=Path, default=RESULTS / "thesis-runs", help="for the runs' folders")
    parser.add_argument("--results", type=Path, default=RESULTS / "thesis", help="a new folder repeats every run")
    parser.add_argument("--cores", type=int, default=min(4, cores()), help="runs at a time, with up to 5 GB each")
    parser.add_argument("--list", action="store_true", help="only show what is left to run, and its cost")
    parser.add_argument("--only", nargs="*", choices=STUDIES, help="run only these studies; none: only write the page")
    args = parser.parse_args(arguments)
    if args.cores < 1:
        parser.error(f"--cores={args.cores}: must be at least 1")

    store = Store(PLAN, args.results / "runs")
    missing = [run for run in store.missing if args.only is None or run.study in args.only]
    print(cost(missing, args.cores), flush=True)
    if args.list:
        return 0
    try:
        failures = carry_out(missing, store, args.runs, args.cores)
    except KeyboardInterrupt:
        print("interrupted; finished runs are kept, and the same command resumes", file=sys.stderr)
        return 130
    except DistoptError as error:
        print(f"error: {error}", file=sys.stderr)
        return 2
    for failure in failures:
        print(f"failed: {failure.label}: {failure.reason}", file=sys.stderr)
    for claim in report.write(store, args.results):
        print(f"{claim.name:<5}{claim.verdict.value}")
    print(f"wrote {args.results / 'claims.md'}")
    return 1 if failures else 0


def cost(runs: Sequence[Planned], processes: int) -> str:
    """Return a table of the runs to make, with their expected time."""
    lines = []
    for study in dict.fromkeys(run.study for run in runs):
        own = [run.seconds for run in runs if run.study == study]
        lines.append(f"{study:<12}{len(own):>4} runs  {duration(sum(own))} of one core")
    total, whole = (duration(sum(run.seconds for run in some) / processes) for some in (runs, PLAN))
    return "\n".join(
        [*lines, f"{len(runs)} runs to make: about {total}, {processes} at a time; all {len(PLAN)}: {whole}"]
    )


def carry_out(runs: Sequence[Planned], store: Store, output: Path, processes: int) -> list[End]:
    """Make runs and store each one's summary as soon as it ends; return the ends of those that failed.

    Raises:
        DistoptError: the data are not there and cannot be downloaded.
        KeyboardInterrupt: the sweep was interrupted.
    """
    planned = {str(run): run for run in runs}
    configs = {label: compose(run.overrides) for label, run in planned.items()}
    for config in {config.dataset.name: config for config in configs.values()}.values():
        datasets.load(validate(config)["dataset"])  # once, before several processes would download it

    def keep(end: End, made: Run | None) -> None:
        if end.status in ANSWERED and end.folder:
            run = planned[end.label]
            store.add(run, summarize(run.study, made or distopt.load(end.folder)))

    for config in configs.values():
        config.output = str(output)
    ends = Sweep(Console(), keep, processes=processes, together=1).run(list(configs.items())) if runs else []
    if any(end.status in ("interrupted", NOT_STARTED) for end in ends):
        raise KeyboardInterrupt
    return [end for end in ends if end.status not in ANSWERED]


if __name__ == "__main__":
    sys.exit(main())
