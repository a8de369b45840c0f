"""The workloads of a tuning share the search of a method that is the same on them.

That is one which lacks the listed setting, or one worker, which uses no network.
"""

import json
import os
import shutil
from collections.abc import Hashable, Sequence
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


def share_searches(workloads: Sequence[Workload]) -> list[Workload]:
    """Return workloads in which contenders that make the same runs are one.

    Its runs lie in the folder of one workload, where the others find them finished. A folder that exists comes first,
    so that a value can be added to a list.
    """
    owners: dict[Hashable, Contender] = {}
    for workload in sorted(workloads, key=lambda workload: not workload.folder.is_dir()):
        for contender in workload.contenders:
            owners.setdefault(_identify_runs(contender), contender)
    shared = []
    for workload in workloads:
        contenders = [owners[_identify_runs(contender)] for contender in workload.contenders]
        shared.append(workload._replace(contenders=contenders))
    return shared


def _identify_runs(contender: Contender) -> Hashable:
    overrides = contender.overrides.without("output")
    if steps := _describe_steps(contender):
        return contender.label, overrides.without("workers", "cluster"), steps
    return contender.label, overrides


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
