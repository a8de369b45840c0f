"""The faster of a server and a ring, for a simulation whose cluster leaves that open."""

import math
from itertools import islice

import numpy as np

from distopt.cluster import schedule
from distopt.errors import ConfigError
from distopt.launchers.workload import cluster, workload
from distopt.schema.cluster import FASTER
from distopt.schema.simulated import COLLECTIVE
from distopt.settings import changed
from distopt.training.checks import support
from distopt.training.checks.collective import apply_collective, can_all_reduce
from distopt.training.plan.experiment import Experiment

COMMITS, ROUNDS = 200, 3  # that are timed; of the latter at least


def choose_exchange(experiment: Experiment) -> Experiment:
    """Return the experiment with a ring all-reduce, if it may have one and is faster with it."""
    if not _is_open(experiment) or not _has_costly_server(experiment) or not can_all_reduce(experiment):
        return experiment
    with_ring = apply_collective(experiment, "ring")
    try:
        support.require(changed(experiment.config, {COLLECTIVE: "ring"}), experiment.method.optimizer)
        is_faster = _time_rounds(with_ring) < _time_rounds(experiment)
    except ConfigError:  # a ring lacks a feature of the run; what its server lacks is reported later
        return experiment
    return with_ring if is_faster else experiment


def _is_open(experiment: Experiment) -> bool:
    """Return whether a simulation of several workers names neither a collective nor shards of its server."""
    execution = experiment.spec.execution
    if not execution.is_simulated or experiment.workers == 1 or execution.colocates_servers:
        return False
    return experiment.mode == "server" and experiment.config["cluster"]["network"]["collective"] == FASTER


def _has_costly_server(experiment: Experiment) -> bool:
    model = cluster(experiment)
    return bool(model.server.seconds or any(model.links) or model.up.seconds(1, 1) or model.down.seconds(1, 1))


def _time_rounds(experiment: Experiment) -> float:
    """Return the seconds of some rounds without outages, after the first, which waits for no reply.

    They depend on no seed, so that all runs of a configuration take the same exchange.
    """
    model = cluster(experiment)._replace(absences=None, failure_s=math.inf, continues=False, typical_speeds=True)
    load = workload(experiment)
    rounds = max(ROUNDS, COMMITS // load.workers)
    steps = load.steps if load.cohorts else np.maximum(load.steps, rounds * load.window)
    load = load._replace(seed=0, steps=steps, shared_steps=None, attendance=None)
    times = [update.time_s for update in islice(schedule(model, load), rounds)]
    return times[-1] - times[0]
