"""The disk space of a run, in its folder and in scratch files, from shapes alone. See `docs/reference/clusters.md`."""

import os
from importlib import import_module
from pathlib import Path
from typing import NamedTuple

from distopt.launchers.inprocess.engine_plan import plan_engine
from distopt.launchers.memory import count_rule_bytes, count_worker_parts
from distopt.runs.checkpoint_plan import AUTO
from distopt.runs.checkpoints import KEPT
from distopt.runs.recorder import RESERVE, RESERVED
from distopt.system.files import scratch
from distopt.system.files.folders import count_free_bytes
from distopt.system.files.untrusted import in_words
from distopt.training.plan.experiment import Experiment
from distopt.training.plan.shapes import replies, shapes
from distopt.trees import tree_bytes

ON_RAY = "distopt.launchers.ray.disk"
COMMIT_BYTES = 300  # of a row, in the growing table and in its Parquet file


class DiskSpace(NamedTuple):
    """Peak bytes by what they hold."""

    output: dict[str, int]
    scratch: dict[str, int]  # of all nodes together


def estimate(experiment: Experiment, updates: int | None, has_model: bool = True) -> DiskSpace:
    """Return the disk space of a run.

    Args:
        experiment: the run.
        updates: that it makes; None: unknown.
        has_model: False if only the number of parameters is known, from which no simulation's engine follows.
    """
    limits = experiment.spec.limits
    checkpoint_bytes = _count_checkpoint_bytes(experiment, has_model) if may_take_checkpoints(experiment) else 0
    at_once = KEPT + 1  # a new one is written before an old one goes
    asks_for_seconds = experiment.config["checkpoint"]["seconds"] not in (None, AUTO)
    if updates is not None and limits.checkpoints.every and not asks_for_seconds:
        at_once = min(at_once, updates // limits.checkpoints.every)
    output = {
        "model": count_model_bytes(experiment),
        "records": RESERVED + COMMIT_BYTES * (updates or 0) * experiment.budget.quorum,
        "checkpoints": at_once * checkpoint_bytes,
    }
    if not experiment.spec.execution.is_real:
        return DiskSpace(output, {})
    return DiskSpace(output, import_module(ON_RAY).count_scratch_bytes(experiment, updates, checkpoint_bytes, at_once))


def count_model_bytes(experiment: Experiment) -> int:
    """Return the size of the trained parameters, which `model.npz` holds."""
    return tree_bytes(shapes(experiment).params)


def _count_checkpoint_bytes(experiment: Experiment, has_model: bool) -> int:
    """Return about the size of one checkpoint."""
    params = count_model_bytes(experiment)
    worker = count_worker_parts(experiment)
    optimizer = experiment.method.optimizer
    servers = 0 if experiment.method.peering else params + count_rule_bytes(experiment)
    if optimizer.above:  # each region also keeps the center and the message of its last exchange
        servers += (optimizer.synchrony.groups or 1) * (servers + 2 * params)
    if experiment.spec.execution.is_real:
        state_bytes: int = import_module(ON_RAY).count_state_bytes(experiment)
        has_replicas = experiment.method.peering and experiment.method.peering.meetings
        return servers + experiment.workers * (state_bytes + (params if has_replicas else 0))
    if has_model and experiment.spec.execution.is_simulated and plan_engine([experiment]).kind.is_vectorized:
        replica = 3 * params + tree_bytes(shapes(experiment).message)  # a window's start and end, and the last pull
    else:  # behind a barrier, workers hold the center itself
        has_barrier = optimizer.synchrony.barrier(experiment.workers)
        replica = params if replies(experiment) or experiment.method.peering or not has_barrier else 0
    return servers + experiment.workers * (replica + worker["local"] + worker["rule"])


def may_take_checkpoints(experiment: Experiment) -> bool:
    """Return whether a run asks for checkpoints, or may need them to replace a worker once its servers are placed."""
    execution = experiment.spec.execution
    may_restart = experiment.mode not in ("server", "gossip") or execution.colocates_servers
    return experiment.spec.limits.checkpoints.is_asked or (execution.faults.replaces_workers and may_restart)


def check(experiment: Experiment) -> list[str]:
    """Return warnings if the estimate exceeds this machine's free space."""
    setting = f"output={experiment.config['output']}"
    output = _find_existing(Path(experiment.config["output"]).absolute())
    if (free := count_free_bytes(output)) is not None:
        free += _count_reserved_bytes(experiment)
    space = estimate(experiment, experiment.budget.expected_updates)
    if not any(space.scratch.values()):
        return _warn_of_space(setting, space.output, free, "choose another folder")
    folder = _find_existing(scratch.folder())
    if output.stat().st_dev == folder.stat().st_dev:
        both = space.output | {"scratch files": sum(space.scratch.values())}
        return _warn_of_space(f"{setting} and {folder}", both, free, "set output or TMPDIR to another disk")
    warnings = _warn_of_space(setting, space.output, free, "choose another folder")
    remedy = "set TMPDIR, or evaluate less often" if space.scratch["snapshots"] else "set TMPDIR"
    return warnings + _warn_of_space(f"scratch files in {folder}", space.scratch, count_free_bytes(folder), remedy)


def _find_existing(folder: Path) -> Path:
    return next(each for each in (folder, *folder.parents) if os.path.exists(each))


def _count_reserved_bytes(experiment: Experiment) -> int:
    """Return what a run that was killed still holds for its model."""
    resumed = experiment.spec.limits.resumed
    reserve = Path(resumed or "", RESERVE)
    return reserve.stat().st_size if resumed and reserve.is_file() else 0


def _warn_of_space(place: str, parts: dict[str, int], free: int | None, remedy: str) -> list[str]:
    if free is None or sum(parts.values()) <= free:
        return []
    sizes = ", ".join(f"{in_words(size)} for {name}" for name, size in parts.items() if size)
    consequence = "checkpoints without room are skipped; " if parts["checkpoints"] else ""
    return [
        f"{place}: the run needs about {sizes}, and the disk has {in_words(free)}; {consequence}make room, or {remedy}"
    ]
