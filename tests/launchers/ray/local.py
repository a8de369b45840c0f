"""Controllers in the test's own process."""

import jax
import numpy as np

from distopt.config import compose, validate
from distopt.launchers.ray.control import local_state
from distopt.launchers.ray.control.controller import Controller
from distopt.training.building import build
from distopt.training.plan.cadence import Cadence
from distopt.training.plan.shapes import shapes
from distopt.training.worker.worker_programs import Replica


def started(backend, overrides, every=5, saved=None):
    """Return an experiment, and the controller of one of its backends, ready for commits."""
    experiment = build(validate(compose(overrides)))
    control = Controller(backend, experiment.source, experiment.budget.steps.tolist(), int(saved is not None))
    control.prepare(shapes(experiment), local_state.layout(experiment))
    control.start(jax.tree.map(np.asarray, Replica(experiment).params), Cadence(every), saved)
    return experiment, control
