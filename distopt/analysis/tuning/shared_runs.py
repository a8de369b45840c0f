"""One worker's runs serve several workloads of a tuning, and each shows them as its own."""

from ast import literal_eval
from contextlib import suppress
from dataclasses import replace
from pathlib import Path

from distopt.analysis.tuning.record import Record
from distopt.runs.results import Run
from distopt.schema.choices import packaged
from distopt.settings import changed, flat

NO_EFFECT_ALONE = ("workers", "cluster.name", "cluster.network.", "cluster.server.", "cluster.step.spread")


def move_shared_run(run: Run, record: Record) -> Run:
    """Return a run that was made for another workload with this one's settings, as far as they do not affect it."""
    is_own = Path(run.config["output"]).name == record.folder.name
    if is_own or run.clients > 1 or "cluster.name" not in record.workload:
        return run
    settings = {**flat({"cluster": packaged("cluster/homogeneous")}), **record.workload}  # which omits null values
    values = {key: settings[key] for key in flat(run.config) if key.startswith(NO_EFFECT_ALONE) and key in settings}
    for key, text in values.items():
        with suppress(ValueError, SyntaxError):
            values[key] = literal_eval(str(text))
    return replace(run, config=changed(run.config, values))
