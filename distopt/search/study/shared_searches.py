"""The workloads of a tuning share the search of a method that is the same on them.

That is one which lacks the listed setting; one worker, which uses no network; or synchronous SGD with a global batch,
whose final value does not depend on the number of workers.
"""

import json
import os
import shutil
from collections.abc import Hashable, Sequence
from pathlib import Path

from distopt.analysis.goal import Goal
from distopt.analysis.tuning.tuned import Tuned
from distopt.cluster import Cluster
from distopt.config import located, validate
from distopt.launchers.interface import is_virtual
from distopt.schema.run import GLOBAL_BATCH
from distopt.search.tuning.contenders import Contender
from distopt.search.tuning.workload import Workload
from distopt.settings import flat
from distopt.training import building
from distopt.training.pipeline.stages import unwrapped
from distopt.training.spec.resolve import resolve_exchange

VARIATION = ("law", "cv", "spread")  # of a step's time, which leaves its mean alone
#: the settings with which the mean of all workers' gradients makes each update, and no clock ends the run
PLAIN = {
    "optimizer.name": "synchronous",
    "compression.name": "none",
    "fold.name": "mean",
    "attack.name": "none",
    "dataset.partition": "iid",
    "clients.share": 1,
    "fragments.count": 1,
    **dict.fromkeys(["clients.epochs", "quorum.size", "stop.seconds"]),
    **dict.fromkeys(["cluster.failures.mean_time_s", "cluster.failures.trace"]),
}


def share_searches(workloads: Sequence[Workload]) -> list[Workload]:
    """Return workloads in which contenders that make the same runs are one.

    Its runs lie in the folder of one workload, where the others find them finished. A folder that exists comes first,
    so that a value can be added to a list.
    """
    owners: dict[Hashable, Contender] = {}
    keys: dict[tuple[str, str], Hashable] = {}
    for workload in sorted(workloads, key=lambda workload: not workload.folder.is_dir()):
        for contender in workload.contenders:
            keys[workload.name, contender.label] = key = _identify_runs(contender, workload.goal)
            owners.setdefault(key, contender)
    shared = []
    for workload in workloads:
        contenders = [owners[keys[workload.name, contender.label]] for contender in workload.contenders]
        shared.append(workload._replace(contenders=contenders))
    return shared


def _identify_runs(contender: Contender, goal: Goal) -> Hashable:
    overrides = contender.overrides.without("output")
    if goal.target is None and goal.within is None and _ignores_workers(contender):
        return contender.label, overrides.without("workers")
    if steps := _describe_steps(contender):
        return contender.label, overrides.without("workers", "cluster"), steps
    return contender.label, overrides


def _ignores_workers(contender: Contender) -> bool:
    """Return whether every update is the mean gradient of a random global batch, however many workers compute it."""
    config = validate(contender.config())
    settings = flat(config)
    is_plain = all(settings.get(key) == value for key, value in PLAIN.items())
    stays_plain = PLAIN.keys().isdisjoint(contender.space)
    has_global_batch = settings[GLOBAL_BATCH] or GLOBAL_BATCH in contender.space
    if not (is_plain and stays_plain and has_global_batch):
        return False
    model = building.build(located(config)).problem.model
    _, statistics = model.initial  # such as those of batch normalization, which mixes the samples of a worker
    return not statistics and (model.reduction is None or (model.reduction.separable and not model.reduction.summed))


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
