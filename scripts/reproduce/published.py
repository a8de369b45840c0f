"""The published results, read from the experiment files: each has them as YAML in its comment after `# @published`."""

from itertools import takewhile
from pathlib import Path
from typing import NamedTuple

import yaml

from scripts.tools.store import Planned

ROOT = Path(__file__).parents[2]
CONFIG_DIR = "scripts/reproduce/conf"  # relative, as are the paths in its files: commands run in `ROOT`
#: the experiment files, in the order of the page and of the runs
NAMES = ("relaysgd", "powersgd", "fedavg_decay", "fedavg_rounds", "centered_clipping", "diloco", "async_momentum")
MARK = "# @published"


class Result(NamedTuple):
    """A published number, and by one of the last three fields how it is read from a run's curve of the metric."""

    name: str
    value: float
    tolerance: float
    at: int | None = None  # the metric after this update
    first_below: float | None = None  # the first update at which the metric is below this
    first_above: float | None = None  # the first at which it is at least this


class Cell(NamedTuple):
    """One configuration of an experiment."""

    name: str
    overrides: tuple[str, ...]
    results: tuple[Result, ...]


class Reproduction(NamedTuple):
    """An experiment file and what its source published."""

    name: str
    title: str
    source: str
    setup: str
    tolerance: str  # how the tolerances follow from the source
    metric: str
    seconds: float  # of one run on one core
    cells: tuple[Cell, ...]
    differences: str = ""
    misses: str = ""  # what is known of their cause; written after the runs
    seeds: tuple[int, ...] = (0,)  # one: there is no noise

    def plan(self) -> list[Planned]:
        """Return a run for each cell and seed."""
        return [
            Planned(
                self.name,
                {"cell": cell.name, "seed": seed},
                (f"experiment={self.name}", *cell.overrides, f"seed={seed}"),
                self.seconds,
                CONFIG_DIR,
            )
            for cell in self.cells
            for seed in self.seeds
        ]


def read_reproduction(name: str) -> Reproduction:
    """Return what the comment of an experiment file says."""
    lines = (ROOT / CONFIG_DIR / "experiment" / f"{name}.yaml").read_text("utf-8").splitlines()
    comment = takewhile(lambda line: line.startswith("#"), lines[lines.index(MARK) + 1 :])
    fields = yaml.safe_load("\n".join(line[2:] for line in comment))
    fields["cells"] = tuple(
        Cell(cell["name"], tuple(cell.get("overrides", ())), tuple(Result(**result) for result in cell["results"]))
        for cell in fields["cells"]
    )
    return Reproduction(name, **fields)


REPRODUCTIONS = {name: read_reproduction(name) for name in NAMES}
PLAN = [run for reproduction in REPRODUCTIONS.values() for run in reproduction.plan()]
