"""The peak memory of a simulation: its arrays, plus activations, data and its runtime."""

import math
from contextlib import suppress

from distopt.datasets import Dataset
from distopt.datasets.dataset import in_memory
from distopt.errors import ConfigError
from distopt.launchers.memory import (
    count_device_bytes,
    count_server_parts,
    count_worker_parts,
)
from distopt.runs.provenance import cores
from distopt.system.process import KEPT_UP_TO
from distopt.training.checks.capacity import fit_to_device
from distopt.training.plan.experiment import Experiment
from distopt.training.plan.flops import step_bytes
from distopt.training.plan.shapes import shapes
from distopt.trees import tree_bytes

SIMULATOR = 400_000_000  # its proportional set size with a tiny model, on Linux


def activation_bytes(experiment: Experiment) -> int:
    """Return what the gradient of one batch takes besides its result, on this process's device."""
    with suppress(ConfigError):  # then the figure shows by how much it is too large
        experiment = fit_to_device(experiment, count_device_bytes(experiment, 1))
    return step_bytes(experiment) - tree_bytes(shapes(experiment).params)


def simulated(experiment: Experiment, data: Dataset | None, activations: int) -> int:
    """Return the bytes of a simulation, in which each core computes one window at a time."""
    worker, server, workers = count_worker_parts(experiment), count_server_parts(experiment), experiment.workers
    params, computing = tree_bytes(shapes(experiment).params), min(workers, cores())
    held = workers * (worker["local"] + worker["rule"]) + server.get("rule", 0) + server.get("pulled", 0)
    held += server.get("clients", 0) if experiment.start else 0  # a simulation writes checkpoints without a copy
    own = workers * params if experiment.method.peering or server.get("replies") else 0
    ended = min(workers, experiment.budget.quorum + computing)  # those of an update, and those computed ahead meanwhile
    windows = ended * params + computing * (worker["gradients"] + activations)
    windows += computing * (params + worker["gradients"]) * (params <= KEPT_UP_TO)  # freed, but kept by each thread
    frozen = tree_bytes(experiment.problem.model.backend.frozen)
    return SIMULATOR + 2 * count_data_bytes(data) + frozen + server.get("center", params) + held + own + windows


def simulated_on_gpu(experiment: Experiment, devices: int = 1) -> int:
    """Return what each GPU of a simulation holds at least, without activations, if some divide its workers."""
    workers = count_device_bytes(experiment, math.ceil(experiment.workers / devices), replicas=1)
    if experiment.spec.execution.devices.is_sharded:  # the server is on the host
        return workers
    server = count_server_parts(experiment)
    center = tree_bytes(shapes(experiment).params)
    return workers + (center + sum(server.get(part, 0) for part in ("rule", "pulled"))) // devices


def count_data_bytes(data: Dataset | None) -> int:
    """Return the size of the training samples that are in memory."""
    return in_memory(data.train) if data else 0
