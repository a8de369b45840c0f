"""Evaluation of the center, or of what the optimizer names instead, always outside the training clock."""

from collections.abc import Callable, Iterable, Mapping
from functools import cached_property, partial
from typing import Any

import jax
import jax.numpy as jnp
import numpy as np
import optax

from distopt.records import AVERAGE, BEST_MEMBER, CENTER_NORM, CONSENSUS, LOSS, PENALTY
from distopt.rules import Evaluated, Params
from distopt.tasks import Batch, ModelState, Sums, Task
from distopt.training.evaluation.evaluation_budget import (
    are_replicas_due,
    choose_replica_stride,
    has_partial_validation,
    with_whole_validation,
)
from distopt.training.evaluation.optimum import known
from distopt.training.evaluation.replicas import Replicas, list_last_rounds, measure_consensus, merged
from distopt.training.evaluation.splits import (
    added_up,
    are_cheap,
    by_split,
    choose_chunk_size,
    compile_sums,
    in_one_call,
    select_evaluated,
    splits,
)
from distopt.training.evaluation.stopping import StopPolicy
from distopt.training.evaluation.whole_split import SecondPass, list_user_metrics, plan_second_pass
from distopt.training.pipeline import statistics
from distopt.training.plan import per_client
from distopt.training.plan.division import list_own_shards
from distopt.training.plan.experiment import Experiment
from distopt.training.plan.loading import derived
from distopt.training.plan.program_cache import shared
from distopt.trees import fetched, repeated

MEMBER = "member_"  # prefix of what is measured of each member of an ensemble


class Evaluator:
    """Measures parameters on the validation data and on a fixed subset of the training data.

    The parameters of an ensemble have a leading axis of members. Its metrics are those of the outputs that the task's
    first way to `combine` makes of its members', and other ways have columns with their prefix. `best_member_METRIC` is
    that of the best single member on this split, each by its own metric. Where a task combines nothing, the ensemble is
    its best member. Statistics such as those of batch normalisation are computed anew at the parameters, over a fixed
    part of the training data: they are a function of the parameters, as everything else. Where commits carry them,
    they come with the parameters; with those of each worker a metric is the mean of its values with one and the other.

    Where workers exchange with neighbours, the parameters and learnt state have a leading axis of workers. Evaluated
    is their mean;
    `mean_replica_METRIC` and `worst_replica_METRIC` are the mean and the worst of the metric over single workers, or
    NaN where `evaluation_budget` leaves these out. `consensus_distance` is how far those that still train are from
    their mean, ((1/n) Σₖ ‖θᵏ − θ̄‖²)^½.

    With an average of the center, `average_METRIC` is the metric at that. For `client_mean_METRIC` and
    `worst_tenth_METRIC` see `per_client`.
    """

    def __init__(self, experiment: Experiment, model_state: ModelState) -> None:
        self._experiment = experiment
        self._model_state = model_state
        self._is_partial = has_partial_validation(experiment)
        self._unbounded_rows: list[dict[str, Any]] = []  # of the latest evaluation on the whole validation set
        self._task = task = experiment.problem.model
        result = experiment.method.optimizer.result
        self._ensemble = result is not None and result.members
        self._carried = experiment.method.optimizer.carried
        self._averages = experiment.spec.limits.evaluation.of_average
        self._gossip = bool(experiment.method.optimizer.peers)
        self._each = bool(self._carried and self._carried.each) and not (self._ensemble or self._gossip)
        refreshes = bool(model_state) and statistics.are_recomputed(experiment.config, task)
        what = "member statistics" if self._ensemble else "statistics"
        fresh = statistics.compute_member_states if self._ensemble else statistics.compute_model_state
        self._refresh = shared(experiment, what, lambda: task.jit(fresh), on=task) if refreshes else None
        name = "ensemble" if self._ensemble else "sums of each" if self._each else "sums"
        measures = {"ensemble": _ensemble, "sums of each": _each, "sums": _single}[name]
        self._sums = compile_sums(experiment, name, measures)
        self._norm = shared(experiment, "norm", lambda: jax.jit(optax.tree.norm), on=task)
        self._penalty = self._penalize(experiment, task) if task.penalty else None
        self._known = known(experiment) if task.optimum else None
        self._analytic = task.minimum is not None
        self._splits: dict[str, Iterable[Batch]] = {"train": ((),)}
        self._second_passes: dict[str, SecondPass | None] = {}
        self._batches: Any = ()
        self._whole: Callable[..., Any] | None = None
        self._clients: per_client.PerClient | None = None
        if data := experiment.problem.dataset:
            plan = experiment.evaluation_bounds
            evaluated = partial(select_evaluated, experiment)
            if per_client.wanted(experiment.spec, experiment.method.optimizer):
                shards = list_own_shards(experiment.spec, experiment.problem.shards)
                owners = per_client.owners(data, shards, experiment.spec.inputs.partition)
                (train,), (validation,) = evaluated((owners["train"],), (owners["validation"],))
                program = shared(experiment, "sums of clients", lambda: task.jit(per_client.add_up), on=task)
                owners = {"train": train, "validation": validation}
                self._clients = per_client.PerClient(task, program, experiment.budget.clients, owners)
            sizes = plan and (plan.train, plan.validation), experiment.spec.limits.evaluation.train_samples
            chunk_size = choose_chunk_size(experiment)
            key = "splits", sizes, chunk_size, experiment.sizes.resident, experiment.budget.batch_size
            self._splits = derived(data, key, lambda: splits(*evaluated(data.train, data.validation), experiment))
            if list_user_metrics(experiment):
                for split, samples in zip(self._splits, evaluated(data.train, data.validation), strict=False):
                    self._second_passes[split] = plan_second_pass(experiment, samples, self._splits[split])
            if are_cheap(self._splits, experiment):
                parts = self._norm, self._penalty, self._sums
                self._whole = shared(experiment, "all sums", lambda: jax.jit(partial(in_one_call, *parts)), on=parts)
            self._batches = jax.device_put(statistics.batches(data, experiment.budget.batch_size)) if refreshes else ()
        self._last_rounds = list_last_rounds(experiment)
        each = self._gossip and experiment.spec.limits.evaluation.of_replicas
        self._replicas = Replicas(experiment, model_state, self._batches) if each else None
        self._are_replicas_due = partial(are_replicas_due, experiment, choose_replica_stride(experiment))

    def __call__(
        self, found: Params, *, update: int, time_s: float, samples: int, is_last: bool = False
    ) -> list[dict[str, Any]]:
        """Return the rows of `_measure`: on the whole validation set if they are the last, or may end the run."""
        if not self._is_partial:
            return self._measure(found, update, time_s, samples, is_last=False)
        if not is_last:
            rows = self._measure(found, update, time_s, samples, is_last=False)
            policy = StopPolicy(self._experiment.spec.limits.stop, self._experiment.evaluation.goals)
            if not policy.check_evaluation(rows):
                return rows
        if not self._unbounded_rows or self._unbounded_rows[0]["update"] != update:
            self._unbounded_rows = self._unbounded._measure(found, update, time_s, samples, is_last=True)
        return self._unbounded_rows

    @cached_property
    def _unbounded(self) -> "Evaluator":
        return Evaluator(with_whole_validation(self._experiment), self._model_state)

    def _measure(self, found: Params, update: int, time_s: float, samples: int, is_last: bool) -> list[dict[str, Any]]:
        """Return one row per split, with the norm of the parameters; of an ensemble, the root mean square over members.

        Data without a validation part, and analytic functions, have one split, `train`; the latter also have their
        coordinates `x0`, `x1`, … Where the optimum is known, all rows have how far away it is, which is of all
        training samples.
        """
        rows = []
        replicas, learnt_by_replica, _ = _split_result(found)
        params, given, average = _split_result(merged(self._experiment.method.optimizer, found))
        apart = {CONSENSUS: measure_consensus(replicas, self._last_rounds >= update)} if self._gossip else {}
        members = len(jax.tree.leaves(params)[0]) if self._ensemble else 1
        state = self._state(params, members, given)
        norm, penalty, sums = self._computed(params, state)
        penalties = {} if penalty is None else {PENALTY.name: float(penalty)}
        away = self._away(params, members) if self._known else {}
        if self._averages:
            averaged = self._state(average, members, given)
            *_, sums_of_average = self._computed(average, averaged)
        for split, data in self._splits.items():
            measured, single = self._correct_metrics(self._metrics(sums[split]), split, self._sums, params, state), {}
            if self._replicas:
                single = self._replicas.columns(None)
            point = params["x"] if self._analytic else ()
            if self._ensemble:
                point = point[measured[f"{MEMBER}loss"].argmin()] if self._analytic else ()
                measured = self._with_best(measured)
            if self._each:
                measured = {name: np.mean(values) for name, values in measured.items()}
            if self._averages:
                beside = self._metrics(sums_of_average[split])
                beside = self._correct_metrics(beside, split, self._sums, average, averaged)
                beside = self._with_best(beside) if self._ensemble else beside
                single |= {f"{AVERAGE}{name}": np.mean(value) for name, value in beside.items()}
            rows.append(
                {
                    "update": update,
                    "time_s": time_s,
                    "samples": samples,
                    "split": split,
                    **{name: float(value) for name, value in measured.items()},
                    **single,
                    **(self._clients.columns(split, params, state, data) if self._clients else {}),
                    **apart,
                    **away,
                    **{f"x{i}": float(x) for i, x in enumerate(point)},
                    CENTER_NORM.name: float(norm) / members**0.5,
                    **penalties,
                }
            )
        if self._replicas and (is_last or self._are_replicas_due(rows)):
            states = self._replicas.states(replicas, learnt_by_replica)
            for row, split in zip(rows, self._splits, strict=True):
                row |= self._replicas.columns(self._measured(replicas, states, split, self._replicas.sums))
        return rows

    def of_clients(self, params: Params, state: ModelState) -> dict[str, np.ndarray]:
        """Return `samples` and the metrics of each client, on its validation samples if the data hold any out."""
        assert self._clients is not None, "else nobody asks"
        if self._is_partial:
            return self._unbounded.of_clients(params, state)
        *_, (split, data) = self._splits.items()
        return self._clients.table(split, params, state, data)

    def _penalize(self, experiment: Experiment, task: Task) -> Callable[[Params], jax.Array]:
        """Return the program for the penalty; of an ensemble, the mean over its members."""
        of_one: Any = task.penalty
        name = "member penalty" if self._ensemble else "penalty"
        penalty = (lambda members: jnp.mean(jax.vmap(of_one)(members))) if self._ensemble else of_one
        program: Callable[[Params], jax.Array] = shared(experiment, name, lambda: jax.jit(penalty), on=task)
        return program

    def _away(self, params: Params, members: int) -> dict[str, float]:
        """Return how far the parameters are from the optimum; of an ensemble, how far its best member is by each."""
        assert self._known is not None
        if not self._ensemble:
            return self._known(params)
        each = [self._known(jax.tree.map(lambda leaf, i=i: leaf[i], params)) for i in range(members)]
        return {name: min(away[name] for away in each) for name in each[0]}

    def _state(self, params: Params, members: int, given: Mapping[str, Any] | None) -> ModelState:
        """Return the model state at the parameters, given what commits carry; of an ensemble, that of each member."""
        if self._refresh is not None:
            return self._refresh(params, self._model_state, self._batches, given)
        if given is None:
            return repeated(self._model_state, members) if self._ensemble else self._model_state
        copies = len(next(iter(given.values()))) if self._ensemble or self._each else None
        return statistics.put(self._model_state, given, copies)

    def _measured(self, params: Params, state: ModelState, split: str, program: Callable[..., Any]) -> dict[str, Any]:
        """Return the metrics over all examples; of each member of an ensemble as arrays, with a prefix."""
        chunked = self._metrics(added_up(program(params, state, batch) for batch in self._splits[split]))
        return self._correct_metrics(chunked, split, program, params, state)

    def _correct_metrics(
        self, chunked: dict[str, Any], split: str, program: Callable[..., Any], params: Params, state: ModelState
    ) -> dict[str, Any]:
        """Replace the means over chunks of a user's metrics by their values on the split; see `whole_split`."""
        second_pass = self._second_passes.get(split)
        if second_pass is None:
            return chunked
        recomputed = self._metrics(added_up(program(params, state, batch) for batch in second_pass.batches))
        user_metrics = {name: value for name, value in chunked.items() if name.removeprefix(MEMBER) != LOSS.name}
        return chunked | second_pass.correct(user_metrics, recomputed)

    def _computed(self, params: Params, state: ModelState) -> tuple[Any, Any, dict[str, Any]]:
        """Return the norm, the penalty if there is one, and the sums over each split."""
        if self._whole:
            norm, penalty, rows = fetched(self._whole(params, state, [*self._splits.values()]))
            return norm, penalty, by_split(rows, self._splits)
        sums = {name: added_up(map(partial(self._sums, params, state), data)) for name, data in self._splits.items()}
        return self._norm(params), self._penalty(params) if self._penalty else None, sums

    def _metrics(self, total: Mapping[str, Sums]) -> dict[str, Any]:
        metrics: dict[str, Any] = {}
        for prefix, sums in total.items():
            metrics |= {f"{prefix}{name}": value for name, value in self._task.measured(sums, np).items()}
        return metrics

    def _with_best(self, measured: dict[str, Any]) -> dict[str, Any]:
        """Replace the members' metrics by the best of each; these are also the ensemble's if it has none of its own.

        A metric without a direction is that of the member with the lowest loss.
        """
        best, lowest_loss = {}, np.argmin(measured[f"{MEMBER}{LOSS.name}"])
        for metric in self._task.metrics:
            members = measured.pop(f"{MEMBER}{metric.name}")
            best[metric.name] = members[np.argmin(metric.sign * members) if metric.is_directed else lowest_loss]
        return best | measured | {f"{BEST_MEMBER}{name}": value for name, value in best.items()}


def _single(task: Task, params: Params, state: ModelState, batch: Batch) -> dict[str, Sums]:
    """Return the sums over a batch, under an empty prefix."""
    outputs, _ = task.forward(params, state, batch, None)
    return {"": task.measure(outputs, batch)}


def _each(task: Task, params: Params, states: ModelState, batch: Batch) -> dict[str, Sums]:
    """Return the sums over a batch with each of several states, arrays of shape (states,), under an empty prefix."""
    return {"": jax.lax.map(lambda state: task.measure(task.forward(params, state, batch, None)[0], batch), states)}


def _ensemble(task: Task, members: Params, states: ModelState, batch: Batch) -> dict[str, Sums]:
    """Return the sums of each member, with arrays of shape (members,), and of what is combined of their outputs."""
    outputs = jax.lax.map(lambda one: task.forward(one[0], one[1], batch, None)[0], (members, states))  # to save memory
    found = {MEMBER: jax.lax.map(lambda one: task.measure(one, batch), outputs)}
    return found | {prefix: task.measure(combine(outputs), batch) for prefix, combine in task.combine}


def _split_result(result: Params | Evaluated) -> Evaluated:
    return result if isinstance(result, Evaluated) else Evaluated(result)
