"""One worker uses no network, so the workloads of a tuning on which its steps are equal share its search."""

import json
import os
import shutil
from collections.abc import Sequence
from pathlib import Path

from distopt.analysis.tuning.tuned import Tuned
from distopt.cluster import Cluster
from distopt.config import validate
from distopt.launchers.interface import is_virtual
from distopt.search.tuning.contenders import Contender
from distopt.search.tuning.workload import Workload
from distopt.training.pipeline.stages import unwrapped
from distopt.training.spec.resolve import resolve_exchange

VARIATION = ("law", "cv", "spread")  # of a step's time, which leaves its mean alone


def share_one_worker(workloads: Sequence[Workload]) -> list[Workload]:
    """Return workloads that differ only in cluster and workers, with the first one's one-worker contenders.

    Their runs then lie in the folder of that workload, where the others find them finished.
    """
    firsts: dict[tuple[str, str], Contender] = {}
    shared = []
    for workload in workloads:
        contenders = []
        for contender in workload.contenders:
            steps = _describe_steps(contender)
            contenders.append(firsts.setdefault((contender.label, steps), contender) if steps else contender)
        shared.append(workload._replace(contenders=contenders))
    return shared


def _describe_steps(contender: Contender) -> str:
    """Return all of a simulated cluster that one worker depends on; nothing for a distributed method."""
    config = validate(contender.config())
    if not is_virtual(config) or unwrapped(resolve_exchange(config)).workers != 1:
        return ""
    settings = config["cluster"]
    model = Cluster.from_settings(settings).isolate_worker()
    step = {key: value for key, value in settings["step"].items() if key not in VARIATION}
    return json.dumps([model.mean_step_s, model.start_s, step, settings["failures"], settings["proxy_for"]])


def link_shared_runs(workload: Workload, searches: Sequence[Tuned]) -> None:
    """Give a workload's folder the final runs of the searches that it shares with another one."""
    outputs = {contender.label: Path(contender.config().output) for contender in workload.contenders}
    for search in searches:
        for name in (Path(score.folder).name for score in search.final if score.folder):
            source, target = outputs[search.label] / name, workload.folder / name
            if source.is_dir() and not target.exists():
                partial = target.with_name(f".{name}")
                shutil.rmtree(partial, ignore_errors=True)
                shutil.copytree(source, partial, copy_function=_link_or_copy)
                partial.rename(target)


def _link_or_copy(source: str, target: str) -> None:
    try:
        os.link(source, target)
    except OSError:  # a file system without links
        shutil.copy2(source, target)
