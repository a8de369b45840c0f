"""Which simulated methods can all-reduce. Their configuration stays as it is, so that all share one workload."""

from distopt.rules import modes
from distopt.schema.cluster import FASTER
from distopt.schema.simulated import COLLECTIVE
from distopt.settings import changed
from distopt.training.checks.properties import explain_irreducible
from distopt.training.plan.experiment import Experiment
from distopt.training.spec.resolve import resolve


def apply_collective(experiment: Experiment, collective: str) -> Experiment:
    """Return an experiment that exchanges by an all-reduce algorithm, or through the `server`."""
    execution = resolve(changed(experiment.config, {COLLECTIVE: collective})).execution
    return experiment._replace(spec=experiment.spec._replace(execution=execution))


def can_all_reduce(experiment: Experiment) -> bool:
    """Return whether a method exchanges with one server, which workers can replace by adding up their commits."""
    optimizer = experiment.method.optimizer
    return not (optimizer.peers or optimizer.above or explain_irreducible(experiment))


def drop_unsuited_collective(experiment: Experiment) -> Experiment:
    """Return a simulation without the collective that its cluster names, if its method has none."""
    is_named = experiment.config["cluster"]["network"]["collective"] not in (FASTER, "server")
    if is_named and experiment.spec.execution.is_simulated and not can_all_reduce(experiment):
        return apply_collective(experiment, "server")
    return experiment


def is_collective_dropped(experiment: Experiment) -> bool:
    """Return whether `drop_unsuited_collective` has changed an experiment."""
    return modes.collective(experiment.config) != "server" and not experiment.spec.execution.has_collective
