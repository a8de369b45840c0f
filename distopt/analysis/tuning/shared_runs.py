"""Some runs serve several workloads of a tuning, and each shows them as its own."""

import math
from ast import literal_eval
from collections.abc import Sequence
from contextlib import suppress
from dataclasses import replace
from pathlib import Path
from statistics import fmean

from distopt.analysis.tuning.record import Record
from distopt.errors import ResultsError
from distopt.runs.results import Run
from distopt.schema.choices import packaged
from distopt.schema.run import GLOBAL_BATCH
from distopt.settings import changed, flat

NO_EFFECT_ALONE = ("workers", "cluster.name", "cluster.network.", "cluster.server.", "cluster.step.spread")


def move_shared_run(run: Run, record: Record) -> Run:
    """Return a run that was made for another workload with this one's settings, as far as they do not affect it."""
    is_own = Path(run.config["output"]).name == record.folder.name
    if is_own or run.clients > 1 or record.has_borrowed(run) or "cluster.name" not in record.workload:
        return run
    settings = {**flat({"cluster": packaged("cluster/homogeneous")}), **record.workload}  # which omits null values
    values = {key: settings[key] for key in flat(run.config) if key.startswith(NO_EFFECT_ALONE) and key in settings}
    for key, text in values.items():
        with suppress(ValueError, SyntaxError):
            values[key] = literal_eval(str(text))
    return replace(run, config=changed(run.config, values))


def set_own_workers(run: Run, record: Record) -> Run:
    """Return a run whose command has a workload's workers, also if it was made with others."""
    if not record.has_borrowed(run):
        return run
    batch_size = run.config[GLOBAL_BATCH] // record.workers
    return replace(run, config=changed(run.config, {"workers": record.workers, "batch_size": batch_size}))


def average_sent(runs: Sequence[Run], record: Record, label: str) -> float:
    """Return the mean bytes of a contender's final runs with a workload's workers; NaN if none tells them."""
    sizes = []
    for run in runs:
        with suppress(ResultsError, IndexError):  # its commits are damaged, or it has no evaluation
            sizes.append(_count_sent(run, record, label))
    return fmean(sizes) if sizes else math.nan


def _count_sent(run: Run, record: Record, label: str) -> float:
    """Return the bytes of a run. One worker sends nothing."""
    if record.has_borrowed(run):
        return 0.0 if record.workers == 1 else record.borrowed_bytes.get(label, math.nan)
    return 0.0 if run.clients == 1 else float(run.sent[-1])
