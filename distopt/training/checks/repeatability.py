"""Checks that the seed decides a user's JAX model. PyTorch modules are checked when they are converted."""

from distopt.system import randomness
from distopt.training.plan.experiment import Experiment
from distopt.training.plan.loaded_weights import inspect_model
from distopt.training.plan.seeding import SeededFunction


def list_warnings(experiment: Experiment) -> list[str]:
    """Return a warning if building and tracing the model again gives other constants."""
    if not isinstance(experiment.problem.model.init, SeededFunction):
        return []
    return (
        []
        if inspect_model(experiment.config, experiment.problem.dataset).has_fixed_constants
        else [randomness.UNSEEDED]
    )
