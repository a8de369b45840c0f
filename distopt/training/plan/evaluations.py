"""What a run evaluates, and how often."""

from typing import NamedTuple

from distopt.records import (
    AVERAGE,
    BEST_MEMBER,
    CENTER_NORM,
    CLIENT_MEAN,
    DISAGREEMENT,
    PENALTY,
    REPLICAS,
    WORST_TENTH,
    Metric,
)
from distopt.rules import DistributedOptimizer
from distopt.tasks import Task
from distopt.tasks.metric_names import find_column
from distopt.training.plan import per_client
from distopt.training.plan.budget import Budget
from distopt.training.plan.cadence import Cadence
from distopt.training.spec.resolve import RunSpec

ASSUMED_UPDATES = 1000  # over which evaluations are spread if nothing says how many there will be


class Goal(NamedTuple):
    """A value of a metric that ends training."""

    metric: Metric
    target: float
    key: str  # the setting that asks for it


class EvaluationBounds(NamedTuple):
    """How much a run evaluates, where that is less than `evaluate` asks for."""

    points: int
    train: int  # samples
    validation: int


def index_metrics(spec: RunSpec, task: Task, optimizer: DistributedOptimizer) -> dict[str, Metric]:
    """Return all that evaluations record, by column. A run can be ranked and stopped by each of these."""
    prefixes = [""]
    if optimizer.result and optimizer.result.members:
        prefixes += [*(prefix for prefix, _ in task.combine), BEST_MEMBER]
    if spec.limits.evaluation.of_average:
        prefixes += [f"{AVERAGE}{prefix}" for prefix in prefixes]
    if optimizer.peers and spec.limits.evaluation.of_replicas:
        prefixes += REPLICAS
    if per_client.wanted(spec, optimizer):
        prefixes += [CLIENT_MEAN, WORST_TENTH]
    prefixed = [metric.add_prefix(prefix) for prefix in prefixes for metric in task.metrics]
    of_parameters = [CENTER_NORM]
    if task.penalty:
        of_parameters.append(PENALTY)
    if optimizer.peers:
        of_parameters.append(DISAGREEMENT)
    return {metric.name: metric for metric in (*task.evaluated, *prefixed, *of_parameters)}


class EvaluationPlan(NamedTuple):
    """The metrics and the spacing of a run's evaluations, which follow from its other parts."""

    spec: RunSpec
    model: Task
    optimizer: DistributedOptimizer
    budget: Budget
    bounds: EvaluationBounds | None

    @property
    def metrics(self) -> tuple[Metric, ...]:
        """What summaries and figures show: the metrics of the task, of an average of the center, and of the clients."""
        has_average = self.spec.limits.evaluation.of_average
        of_average = [metric.add_prefix(AVERAGE) for metric in self.model.metrics if has_average]
        of_clients = per_client.metrics_of(self.spec, self.optimizer, self.model.metrics)
        return *self.model.evaluated, *of_average, *of_clients

    @property
    def goals(self) -> list[Goal]:
        """The values of metrics that end training."""
        metrics = index_metrics(self.spec, self.model, self.optimizer)
        targets = self.spec.limits.stop.targets
        return [Goal(metrics[find_column(target.metric, metrics)], target.value, target.key) for target in targets]

    @property
    def points(self) -> int:
        """The number of evaluations after the first, unless `evaluate.every` or `evaluate.start` spaces them."""
        return self.bounds.points if self.bounds else self.spec.limits.evaluation.points

    @property
    def every(self) -> int:
        """The number of updates between two evaluations, unless the time decides: see `make_cadence`."""
        if every := self.spec.limits.evaluation.every:
            return every
        local_steps = int(self.budget.steps.sum())  # each update takes one or more
        updates = min(self.budget.expected_updates or ASSUMED_UPDATES, local_steps)
        spacing, rest = divmod(updates, self.points)
        if self.bounds and rest:  # a bound must not be exceeded
            spacing += 1
        return max(1, spacing)

    def make_cadence(self) -> Cadence:
        """Return a new record of which updates are evaluated."""
        request = self.spec.limits.evaluation
        seconds = self.spec.limits.stop.seconds
        if request.first_s:
            return Cadence(None, request.first_s, request.growth)
        if request.every or seconds is None:
            return Cadence(self.every)
        counts_updates = self.budget.limited or self.budget.expected_updates
        return Cadence(self.every if counts_updates else None, seconds / self.points)
