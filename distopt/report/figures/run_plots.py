"""The figures in the folder of one run."""

from collections.abc import Sequence
from functools import partial
from pathlib import Path

from distopt.analysis.comparison.grouping import group
from distopt.metrics.edges import edges
from distopt.records import ACCURACY, LOSS
from distopt.report.figures.clients import clients_figure
from distopt.report.figures.consensus import consensus_figure
from distopt.report.figures.curves import convergence_figure
from distopt.report.figures.exchanges import exchanges_figure
from distopt.report.figures.headings import Drawings, draw_renamed
from distopt.report.figures.histograms import staleness_figure
from distopt.report.figures.links import links_figure
from distopt.report.figures.paths import drawable, paths_figure
from distopt.report.figures.progress import choose_budget_axis
from distopt.report.figures.saving import save
from distopt.report.figures.showing import showing
from distopt.report.figures.traffic import traffic_figure
from distopt.runs.results import Run
from distopt.schema.costs import Axis
from distopt.system.files.generated import GeneratedFile

EDGES_TABLE = GeneratedFile("edges.csv", "sender,receiver,messages,bytes")


def plot_run(run: Run, folder: str | Path, x: Axis | None = None, written: Sequence[Path] = ()) -> list[Path]:
    """Draw a run's own figures into `folder`, but for files that were just written there; return the files written.

    `loss_accuracy`, or with another primary metric `loss_METRIC`; `staleness` if a commit was stale; `paths` if its
    center is a point in the plane. Where regions have servers of their own also `links`; where workers compute during
    exchanges `exchanges`; where they exchange with neighbours `consensus`, and `traffic` with its numbers in
    `edges.csv`; where clients are evaluated `clients`.
    """
    x = x or choose_budget_axis([run])
    groups = group([run])
    (one,) = groups[0].configurations
    drawn = {path.resolve().with_suffix("") for path in written}
    primary = run.metrics[0]
    curves = f"loss_{(ACCURACY if primary == LOSS else primary).name}"
    figures: Drawings = {
        curves: partial(convergence_figure, [one], x),
        "staleness": partial(staleness_figure, [one]),
        "links": partial(links_figure, [one]),
        "exchanges": partial(exchanges_figure, [one]),
        "clients": partial(clients_figure, [one], x),
    }
    if drawable(run):
        figures["paths"] = partial(paths_figure, [one])
    files: list[Path] = []
    if not run.served:
        figures["consensus"] = partial(consensus_figure, [one], x)
    if run.peering:
        table = edges(run.commits, run.peering)
        figures["traffic"] = partial(traffic_figure, one, table)
        files.append(EDGES_TABLE.write(Path(folder), table.to_csv(index=False).encode()))
    with showing(groups):
        for name, draw in figures.items():
            if (Path(folder) / name).resolve() not in drawn and (figure := draw_renamed(draw)):
                files += save(figure, Path(folder), name)
    return files
