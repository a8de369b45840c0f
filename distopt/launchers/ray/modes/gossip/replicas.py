"""What the registry evaluates of a worker in rounds: its parameters, with its learnt state if the model has any."""

from typing import Any

from distopt.rules import DistributedOptimizer, Evaluated, Params
from distopt.training.worker.state import WorkerState


def select_replica(rules: DistributedOptimizer, state: WorkerState) -> Params | Evaluated:
    """Return the replica in a worker's state."""
    return rules.evaluate_replicas(state.params, lambda: state.rule, lambda: state.model)


def make_initial_replica(rules: DistributedOptimizer, params: Params) -> Params | Evaluated:
    """Return the replica of a worker that has not trained, given its parameters or their shapes."""
    learnt: dict[str, Any] = {one.name: one.array for one in rules.statistics}
    return Evaluated(params, learnt) if learnt else params
