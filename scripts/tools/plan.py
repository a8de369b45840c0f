"""The command line of a script that makes the missing runs of a plan, and writes a page from their summaries."""

import argparse
import sys
from collections.abc import Callable, Sequence
from pathlib import Path
from typing import NamedTuple

from rich.console import Console

import distopt
from distopt import datasets
from distopt.config import validate
from distopt.datasets.builtin.sources import SOURCES
from distopt.errors import DistoptError
from distopt.records import ANSWERED
from distopt.runner.sweep import NOT_STARTED, End, Sweep, duration
from distopt.runs.provenance import cores
from distopt.runs.results import Run
from scripts.tools.store import Planned, Store, Summary

RESULTS = Path(__file__).parents[2] / "results"
PUBLISHED = RESULTS / "published"
Summarize = Callable[[str, Run], Summary]  # from a study's name and one of its runs


class Suite(NamedTuple):
    """What differs between such scripts."""

    command: str
    description: str
    folder: str  # below results/published/
    plan: Sequence[Planned]
    make: Callable[[Sequence[Planned], Store, Path, int], list[End]]  # as `carry_out`
    write: Callable[[Store, Path], list[str]]  # writes the page into a folder; returns lines to print


def main(suite: Suite, arguments: Sequence[str] | None = None) -> int:
    """Make the missing runs and write the results; return the exit code."""
    studies = list(dict.fromkeys(run.study for run in suite.plan))
    parser = argparse.ArgumentParser(prog=suite.command, description=suite.description)
    parser.add_argument("--runs", type=Path, default=RESULTS / f"{suite.folder}-runs", help="for the runs' folders")
    parser.add_argument("--results", type=Path, default=PUBLISHED / suite.folder, help="a new folder repeats every run")
    parser.add_argument("--cores", type=int, default=min(4, cores()), help="runs at a time, with up to 5 GB each")
    parser.add_argument("--list", action="store_true", help="only show what is left to run, and its cost")
    parser.add_argument("--only", nargs="*", choices=studies, help="run only these studies; none: only write the page")
    args = parser.parse_args(arguments)
    if args.cores < 1:
        parser.error(f"--cores={args.cores}: must be at least 1")

    try:
        store = Store(suite.plan, args.results / "runs")
        missing = [run for run in store.missing if args.only is None or run.study in args.only]
        print(cost(missing, suite.plan, args.cores), flush=True)
        if args.list:
            return 0
        failures = suite.make(missing, store, args.runs, args.cores)
    except KeyboardInterrupt:
        print("interrupted; finished runs are kept, and the same command resumes", file=sys.stderr)
        return 130
    except DistoptError as error:
        print(f"error: {error}", file=sys.stderr)
        return 2
    for failure in failures:
        print(f"failed: {failure.label}: {failure.reason}", file=sys.stderr)
    print("\n".join(suite.write(store, args.results)))
    return 1 if failures else 0


def cost(runs: Sequence[Planned], plan: Sequence[Planned], processes: int) -> str:
    """Return a table of the runs of a plan that are to be made, with their expected time."""
    lines = []
    for study in dict.fromkeys(run.study for run in runs):
        own = [run.seconds for run in runs if run.study == study]
        lines.append(f"{study:<18}{len(own):>4} runs  {duration(sum(own))} of one core")
    total, whole = (duration(sum(run.seconds for run in some) / processes) for some in (runs, plan))
    return "\n".join(
        [*lines, f"{len(runs)} runs to make: about {total}, {processes} at a time; all {len(plan)}: {whole}"]
    )


def carry_out(summarize: Summarize, runs: Sequence[Planned], store: Store, output: Path, processes: int) -> list[End]:
    """Make runs and store each one's summary as soon as it ends; return the ends of those that failed.

    Raises:
        DistoptError: the data are not there and cannot be downloaded.
        KeyboardInterrupt: the sweep was interrupted.
    """
    planned = {str(run): run for run in runs}
    configs = {label: run.compose() for label, run in planned.items()}
    for name, config in {config.dataset.name: config for config in configs.values()}.items():
        if name in SOURCES:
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
