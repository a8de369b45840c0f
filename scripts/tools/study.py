"""One workload of the packaged study, for the scripts that check its results."""

import argparse
from pathlib import Path

from distopt.runner.display import Terminal
from distopt.study.carry_out import Result, carry_out
from distopt.study.file import read
from distopt.study.plan import Study

NAME = "full"


def add_arguments(parser: argparse.ArgumentParser) -> None:
    """Declare the arguments that choose a workload."""
    parser.add_argument("workload", choices=read(NAME).workloads, metavar="workload", help=f"of conf/study/{NAME}.yaml")
    parser.add_argument("--study", type=Path, default=Path("results/study", NAME), help="its output")


def result_of(workload: str, output: Path, *, transfer: bool) -> Result:
    """Return a workload's result before or after hyperparameter transfer; searches that are missing are made."""
    asked = read(NAME, ["processes=2", f"output={output}"])
    needed = next((group for group in asked.transfer if transfer and workload in group), (workload,))
    study = Study(asked._replace(workloads={name: asked.workloads[name] for name in needed}))
    return {each.workload.name: each for each in carry_out(study, Terminal(), any_code=True)}[workload]
