"""The size of a local cluster's object store. It holds what actors start from; nothing enters it during training."""

import sys

from distopt.datasets.dataset import in_memory
from distopt.launchers.ray.hosts import local_cluster
from distopt.launchers.ray.needs import LEAST_BYTES
from distopt.system.files.folders import SHARED, count_free_bytes
from distopt.training.plan.experiment import Experiment
from distopt.trees import tree_bytes

MAC_BYTES = 2**31  # Ray refuses a larger store on macOS
ON_DISK_BYTES = 10**10  # and a larger one that does not fit into /dev/shm


def count_store_bytes(experiment: Experiment) -> int:
    """Return `launcher.object_store_bytes`, or room for the samples and for weights that actors cannot draw."""
    problem = experiment.problem
    data = in_memory((problem.dataset.train, problem.dataset.validation)) if problem.dataset else 0
    weights = tree_bytes(problem.model.backend.frozen)
    if (
        problem.weights or problem.model.backend.portable or experiment.config["init_from"]
    ):  # a prediction has not read them
        weights += tree_bytes(problem.model.initial)
    return experiment.spec.execution.actors.object_store_bytes or max(LEAST_BYTES, int(1.5 * data + 1.1 * weights))


def choose_store_bytes(experiment: Experiment) -> int:
    """Return the same, by default within what Ray accepts on this machine. Beyond its store Ray spills to disk."""
    shared_bytes = count_free_bytes(SHARED) or 0
    accepted = MAC_BYTES if sys.platform == "darwin" else max(ON_DISK_BYTES, 0.9 * shared_bytes)
    fitting = min(count_store_bytes(experiment), accepted, 0.9 * local_cluster.read_free_memory())
    return experiment.spec.execution.actors.object_store_bytes or max(LEAST_BYTES, int(fitting))
