"""DiLoCo's speed-up over the length of training: `python -m scripts.reproduce.long_training`, in `make reproduce`.

Makes the runs that have no summary yet, and writes the page and its figure. The same command resumes.
After a change of the protocol, give a new `--results` and `--reuse`, and copy that folder over the published one.
"""

import argparse
import sys
import tempfile
from functools import partial
from pathlib import Path

from distopt.config import validate
from distopt.errors import DistoptError
from distopt.records import ANSWERED
from distopt.runner.run import run as train
from distopt.runs.stops import Cause
from distopt.system import process
from scripts.reproduce.long_training.challenge import run_challenges
from scripts.reproduce.long_training.page import write_page
from scripts.reproduce.long_training.protocol import BATCH_SIZE, NAME, run_protocol
from scripts.reproduce.published import ROOT
from scripts.tools.store import Planned, Store, Summary


def measure_run(store: Store, planned: Planned, published: Store | None = None) -> Summary:
    """Return the stored or published summary of a run, after training it if there is none."""
    if summary := store.include(planned):
        return summary
    if published and (summary := published.include(planned)):
        store.add(planned, {key: summary[key] for key in ("time_s", "rounds", "steps")})
        return summary
    with tempfile.TemporaryDirectory(prefix="distopt-") as folder:
        run = train(validate(planned.compose()) | {"output": folder})
        if run.status not in ANSWERED:
            raise DistoptError(f"{planned}: {run.status} ({run.info['reason']}); the same command resumes")
        rounds = run.summary["updates"]
        summary = {"time_s": round(run.summary["time_s"], 3), "rounds": rounds}
        summary["steps"] = rounds * run.config["optimizer"]["window"] * run.config["batch_size"] // BATCH_SIZE
        if not (run.stop and run.stop.cause is Cause.TARGET):
            summary = dict.fromkeys(summary)
    store.add(planned, summary)
    print(f"{planned}: {summary}", flush=True)
    return summary


def main() -> None:
    """Make the missing runs, and write the results."""
    parser = argparse.ArgumentParser(prog=f"python -m scripts.reproduce.{NAME}", description=__doc__)
    default = ROOT / "results" / "published" / "reproductions" / NAME
    parser.add_argument("--results", type=Path, default=default, help="a new folder repeats every run")
    parser.add_argument("--reuse", action="store_true", help="take over the published runs that the protocol still has")
    args = parser.parse_args()
    folder = args.results
    if not ROOT.samefile(Path.cwd()):
        sys.exit(f"error: the experiment file names its model by a relative path; run this in {ROOT}")
    process.set_up()
    store = Store([], folder)
    measure = partial(measure_run, store, published=Store([], default) if args.reuse else None)
    try:
        run_protocol(measure)
        run_challenges(store.made, measure)
    except DistoptError as error:
        sys.exit(f"error: {error}")
    write_page(folder)
    print(f"wrote {folder / 'README.md'}")


if __name__ == "__main__":
    main()
