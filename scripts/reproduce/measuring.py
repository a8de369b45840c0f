"""Makes the runs, and keeps of each the curve of the metric that its source published."""

import math
from collections.abc import Sequence
from pathlib import Path

from distopt.config import validate
from distopt.runner.sweep import End
from distopt.runs.results import Run
from distopt.training.building import outline
from distopt.training.plan.shapes import shapes, traffic
from distopt.trees import tree_bytes
from scripts.reproduce.published import REPRODUCTIONS
from scripts.tools.plan import carry_out
from scripts.tools.store import Planned, Store, Summary

COMPRESSION = "compression"  # the metric that follows from shapes, without a run


def make_runs(runs: Sequence[Planned], store: Store, output: Path, processes: int) -> list[End]:
    """Store the summaries of these runs, as `carry_out` does; return the ends of those that failed."""
    trained = []
    for run in runs:
        if REPRODUCTIONS[run.study].metric == COMPRESSION:
            store.add(run, predict_compression(run))
        else:
            trained.append(run)
    return carry_out(summarize, trained, store, output, processes)


def summarize(study: str, run: Run) -> Summary:
    """Return the curve of a study's metric on the held-out samples; None stands for what is not finite."""
    evaluations = run.evals[run.evals["split"] == "validation"].drop_duplicates("update")
    values = evaluations[REPRODUCTIONS[study].metric]
    return {
        "status": run.status,
        "code": run.info["code"],
        "updates": evaluations["update"].tolist(),
        "values": [float(f"{value:.6g}") if math.isfinite(value) else None for value in values],
    }


def predict_compression(run: Planned) -> Summary:
    """Return the bytes of the parameters over those of a commit, as a curve of one point."""
    experiment = outline(validate(run.compose()))
    exchanged = shapes(experiment)
    ratio = tree_bytes(exchanged.params) / traffic(exchanged, experiment.method.optimizer.synchrony).up
    return {"parameters": experiment.problem.parameters, "updates": [0], "values": [round(ratio, 3)]}
