"""The checks of a built experiment that hold on every machine; `run`, `tune`, `predict` and `advise` share them."""

from distopt.training.checks import assumptions, contract, properties, shape_check
from distopt.training.plan.experiment import Experiment


def require_runnable(experiment: Experiment) -> None:
    """Raise ConfigError if tracing or probing the model and the rules shows that an experiment cannot run.

    Workers build the experiment again, but need not repeat these. Launchers check the resources of their machine.
    """
    shape_check.check(experiment)
    contract.check(experiment)
    assumptions.require_assumptions(experiment)
    properties.require_aggregation(experiment)
    if experiment.spec.execution.is_real:  # a simulation keeps the center whole in every mode
        properties.require_mode(experiment)
