"""What is measured of workers that exchange without a server: of the mean of their parameters, and of each of them."""

from collections.abc import Callable, Mapping
from typing import Any

import jax
import jax.numpy as jnp
import numpy as np

from distopt.optimizers.parts.carried import cast_mean
from distopt.records import MEAN_REPLICA, WORST_REPLICA
from distopt.rules import DistributedOptimizer, Evaluated, Params, Rounds
from distopt.tasks import ModelState, Sums, Task
from distopt.training.evaluation.splits import compile_sums
from distopt.training.pipeline import statistics
from distopt.training.plan.experiment import Experiment
from distopt.training.plan.program_cache import shared
from distopt.trees import mean_rows, norms


@jax.jit
def mean_replica(replicas: Params) -> Params:
    """Return the mean of parameters with a leading axis of workers."""
    return mean_rows(replicas)


@jax.jit
def mean_state(learnt: Mapping[str, jax.Array] | None) -> dict[str, jax.Array] | None:
    """Return the mean of learnt state with a leading axis of workers, if there is any."""
    return {name: cast_mean(jnp.mean(rows, axis=0), rows.dtype) for name, rows in learnt.items()} if learnt else None


@jax.jit
def consensus_distance(replicas: Params, mean: Params) -> jax.Array:
    """Return how far workers are from their mean, ((1/n) Σₖ ‖θᵏ − θ̄‖²)^½."""
    return jnp.sqrt(jnp.mean(jnp.square(norms(jax.tree.map(jnp.subtract, replicas, mean)))))


def list_last_rounds(experiment: Experiment) -> np.ndarray:
    """Return the update with which each worker of gossip in rounds finishes; infinite where that is not known."""
    if isinstance(experiment.method.optimizer.peers, Rounds) and experiment.budget.expected_updates:
        return np.array(experiment.budget.windows)
    return np.full(experiment.workers, np.inf)


def measure_consensus(replicas: Params, is_training: np.ndarray) -> float:
    """Return the consensus distance of the workers that have not finished; NaN if only one of several is left.

    Replicas that lack a lost worker do not say whose they are, so all of them count.
    """
    has_all_workers = len(jax.tree.leaves(replicas)[0]) == len(is_training)
    if has_all_workers and is_training.any() and not is_training.all():
        if is_training.sum() == 1:
            return float("nan")
        replicas = jax.tree.map(lambda rows: rows[is_training], replicas)
    return float(consensus_distance(replicas, mean_replica(replicas)))


def merged(optimizer: DistributedOptimizer, result: Params | Evaluated) -> Params | Evaluated:
    """Return what is kept of what is evaluated: of the parameters of workers without a server, their mean."""
    if optimizer.peers is None:
        return result
    if not isinstance(result, Evaluated):
        return mean_replica(result)
    return result._replace(params=mean_replica(result.params), statistics=mean_state(result.statistics))


class Replicas:
    """The programs that measure each worker's parameters by themselves.

    Args:
        experiment: whose workers exchange with neighbours.
        model_state: the initial one.
        batches: training samples for running statistics; () if the model has none.
    """

    def __init__(self, experiment: Experiment, model_state: ModelState, batches: Any) -> None:
        task, each = experiment.problem.model, statistics.compute_member_states
        self._metrics, self._state, self._batches = task.metrics, model_state, batches
        self.sums = compile_sums(experiment, "replicas", _sums)
        self._refresh: Callable[..., ModelState] | None = None
        if batches:
            self._refresh = shared(experiment, "member statistics", lambda: task.jit(each), on=task)

    def states(self, replicas: Params, learnt: Mapping[str, Any] | None) -> ModelState:
        """Return the model state at the parameters of each worker, with its own learnt state."""
        if self._refresh is not None:
            return self._refresh(replicas, self._state, self._batches, learnt)
        return statistics.put(self._state, learnt or {}, len(jax.tree.leaves(replicas)[0]))

    def columns(self, measured: dict[str, Any] | None) -> dict[str, float]:
        """Return the mean and the worst of each metric over single workers.

        Args:
            measured: the metrics by name, arrays of shape (n,); None gives NaN.
        """
        found: dict[str, float] = {}
        for metric in self._metrics:
            name = metric.name
            values = np.array(np.nan) if measured is None else measured[name]
            found[f"{MEAN_REPLICA}{name}"] = float(values.mean())
            worst = values.max() if metric.better == "lower" else values.min()
            found[f"{WORST_REPLICA}{name}"] = float(worst) if metric.is_directed else np.nan
        return found


def _sums(task: Task, replicas: Params, states: ModelState, batch: Any) -> dict[str, Sums]:
    """Return the sums of each worker's parameters, with arrays of shape (n,), under an empty prefix."""

    def one(params: Params, state: ModelState) -> Sums:
        return task.measure(task.forward(params, state, batch, None)[0], batch)

    return {"": jax.lax.map(lambda each: one(*each), (replicas, states))}
