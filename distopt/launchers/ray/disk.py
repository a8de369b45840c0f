"""What a run on Ray writes besides its folder, from shapes alone."""

from distopt.launchers.disk import may_take_checkpoints
from distopt.launchers.memory import count_snapshot_bytes
from distopt.launchers.ray.control import local_state
from distopt.launchers.ray.control.snapshots import SNAPSHOT_MEMORY
from distopt.launchers.ray.transport.shared_memory import spills
from distopt.runs.provenance import cores
from distopt.system.files import scratch
from distopt.training.plan.experiment import Experiment
from distopt.trees import tree_bytes


def count_state_bytes(experiment: Experiment) -> int:
    """Return the size of what the user's settings need of a worker at every commit."""
    return tree_bytes(local_state.layout(experiment))


def count_scratch_bytes(
    experiment: Experiment, updates: int | None, checkpoint_bytes: int, at_once: int
) -> dict[str, int]:
    """Return the peak sizes of the scratch files of all nodes, if the folder holds `at_once` checkpoints."""
    state_bytes = count_state_bytes(experiment)
    each = count_snapshot_bytes(experiment)
    waiting = _count_snapshots(experiment, updates)
    in_transit = 1 + min(experiment.workers, cores())  # the final center, and a snapshot for each actor that evaluates
    if _evaluates_meanwhile(experiment):
        waiting = min(waiting, 1 + scratch.FILE // each)  # a file is freed with its last snapshot
        in_transit = 1
    in_files = max(0, waiting - SNAPSHOT_MEMORY // each)
    # The server holds a checkpoint, and the driver that and the one before.
    copies = min(3, 2 * at_once)
    return {
        "snapshots": (in_files + in_transit) * each if in_files else 0,
        "states": 2 * experiment.workers * state_bytes if spills(experiment.workers, state_bytes) else 0,
        "checkpoints": copies * max(0, checkpoint_bytes - scratch.IN_MEMORY),
    }


def _evaluates_meanwhile(experiment: Experiment) -> bool:
    return may_take_checkpoints(experiment) or bool(experiment.evaluation.goals)


def _count_snapshots(experiment: Experiment, updates: int | None) -> int:
    return 1 + (updates // experiment.evaluation.every if updates else experiment.evaluation.points)
