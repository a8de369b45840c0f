"""How the simulated runs of a sweep or tuning use the cores of a machine without GPUs.

XLA's number of threads changes the rounding. So it follows from the runs and the machine, and never from the number of
processes: a process has as many threads as the driver, or one if small runs can keep all cores busy.
"""

import math
import os
from collections.abc import Mapping, Sequence
from contextlib import suppress
from dataclasses import dataclass, field
from typing import Any, NamedTuple

import psutil

from distopt.config import located
from distopt.config.identity import programs
from distopt.launchers import footprint
from distopt.launchers.interface import is_virtual
from distopt.runner.placement import count_devices, list_gpus
from distopt.runner.preparation import ensure_validated
from distopt.runner.resources import Resources
from distopt.runner.run import list_inferences
from distopt.runs.provenance import cores
from distopt.system import process
from distopt.system.files import memory
from distopt.training import building
from distopt.training.evaluation.evaluation_budget import count_local_steps
from distopt.training.pipeline import debugging
from distopt.training.plan.flops import step_flops

THREADS = "PJRT_NPROC"
REPAYING_S = 6.0  # of work that repays a process, which imports JAX, loads the data and traces the model for itself
LONG_S = 2.0  # of a run from which even two at a time repay processes
FEW = 12  # shorter runs at a time that do not
RUN_S, PROGRAMS_S = 0.1, 1.0  # that any run takes, and any set of compiled programs
STEP_S, FLOPS_PER_S = 3e-5, 3e10  # that any local step takes, and the rate of its products on one core
SMALL_FLOPS, SMALL_PARAMETERS = 10**8, 2**20  # of a step and a model up to which XLA's threads mostly wait
USABLE = 0.7  # share of the free memory that processes may be expected to take


class SimilarRuns(NamedTuple):
    """Some runs that take about equally long."""

    config: Mapping[str, Any]  # of one of them
    number: int


@dataclass(frozen=True)
class CorePlan:
    """The processes that make runs."""

    processes: int = 1
    is_single_threaded: bool = False  # unlike the driver, which then makes no run
    has_long_runs: bool = False
    inferences: tuple[str, ...] = field(default=(), compare=False)  # see `list_inferences`

    @property
    def has_children(self) -> bool:
        """Whether other processes than the driver make runs."""
        return self.processes > 1 or self.is_single_threaded

    @property
    def variables(self) -> dict[str, str]:
        """What the environment of such a process has besides the driver's."""
        return {THREADS: "1"} if self.is_single_threaded else {}


class RunDemand(NamedTuple):
    """What one run needs."""

    seconds: float = 0.0  # on one core
    memory_bytes: int = 0  # of a process that makes it
    is_small: bool = True
    needs_driver: bool = False  # for a debugger
    programs: str = ""
    inferences: tuple[str, ...] = ()


def plan_cores(resources: Resources, work: Sequence[SimilarRuns], tasks: int, burst: int = 1) -> CorePlan | None:
    """Return as many processes as were asked for, or else as cores, memory and work allow.

    The user's own program gets none that it has not asked for: each would import its script again, and lack its state.

    Args:
        resources: what the user has asked for.
        work: all runs.
        tasks: how many of them, or groups of them, can always be made at the same time.
        burst: how many times as many can now and then, such as the seeds of final runs.

    Returns:
        None if there is no choice to make here: on a cluster, on GPUs, or on the wall clock.
    """
    configs = [each.config for each in work]
    if resources.address is not None or not work or not all(map(is_virtual, configs)) or list_gpus(configs)[1]:
        return None
    asked = resources.processes
    if not process.is_own() or cores() == 1 or tasks * burst == 1 or count_devices(configs) > 1:
        return CorePlan(asked or 1)
    demands = [estimate_demand(config) for config in configs]
    if any(demand.needs_driver for demand in demands):
        return CorePlan(asked or 1)

    run_seconds = sum(demand.seconds * each.number for demand, each in zip(demands, work, strict=True))
    seconds = run_seconds + PROGRAMS_S * len({demand.programs for demand in demands})
    repaid = seconds / REPAYING_S
    fitting = USABLE * _measure_room() / max(1, *(demand.memory_bytes for demand in demands))
    useful = max(1, int(min(cores(), repaid, fitting)))

    has_long_runs = any(demand.seconds >= LONG_S for demand in demands)
    processes = asked or min(useful, tasks * burst if has_long_runs or burst > FEW else tasks)
    fills_cores = min(repaid, tasks) >= cores() and fitting >= 1  # however many fit, which varies from day to day
    is_single_threaded = fills_cores and all(demand.is_small for demand in demands) and THREADS not in os.environ
    inferences = tuple(line for demand in demands for line in demand.inferences)
    return CorePlan(processes, is_single_threaded, has_long_runs, inferences)


def _measure_room() -> int:
    """Return the free memory, with that of the processes of an earlier plan, which are reused or ended."""
    room = memory.free()
    for child in psutil.Process().children():
        with suppress(psutil.Error):  # it has just ended
            room += child.memory_info().rss
    return room


def estimate_demand(config: Mapping[str, Any]) -> RunDemand:
    """Return what a simulated run needs; nothing if it cannot be built."""
    try:
        validated = ensure_validated(config)
        experiment = building.build(located(validated))
        if debugging.is_on(experiment.spec.recipe):
            return RunDemand(needs_driver=True)
        data, flops = experiment.problem.dataset, step_flops(experiment)
        steps = count_local_steps(experiment) or math.inf  # if only a target ends it
        seconds = RUN_S + steps * (STEP_S + flops / FLOPS_PER_S)
        activations = footprint.activation_bytes(experiment) if data and flops > SMALL_FLOPS else 0
        memory_bytes = footprint.simulated(experiment, data, activations)
        inferences = tuple(list_inferences(experiment))
    except Exception:  # the run itself says what is wrong, and the others go on
        return RunDemand()
    is_small = flops <= SMALL_FLOPS and experiment.problem.parameters <= SMALL_PARAMETERS
    return RunDemand(seconds, memory_bytes, is_small, programs=programs(validated), inferences=inferences)
