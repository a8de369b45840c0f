"""What a run evaluates, and how often."""

from collections.abc import Mapping
from typing import Any, NamedTuple

from distopt.records import Metric
from distopt.rules import DistributedOptimizer
from distopt.tasks import Task
from distopt.tasks.metric_names import find_column
from distopt.training.pipeline import averaging
from distopt.training.plan import per_client
from distopt.training.plan.budget import Budget
from distopt.training.plan.cadence import Cadence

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


class EvaluationPlan(NamedTuple):
    """The metrics and the spacing of a run's evaluations, which follow from its other parts."""

    config: Mapping[str, Any]
    model: Task
    optimizer: DistributedOptimizer
    budget: Budget
    bounds: EvaluationBounds | None

    @property
    def metrics(self) -> tuple[Metric, ...]:
        """What evaluations record: the metrics of the task, of an average of the center, and of the clients."""
        of_average = averaging.metrics_of(self.config, self.model.metrics)
        of_clients = per_client.metrics_of(self.config, self.optimizer, self.model.metrics)
        return *self.model.evaluated, *of_average, *of_clients

    @property
    def goals(self) -> list[Goal]:
        """The values of metrics that end training; `stop.accuracy` and `stop.loss` are short forms."""
        stop = self.config["stop"]
        metrics = {metric.name: metric for metric in self.metrics}
        metric_names = {"accuracy": "accuracy", "loss": "loss", "target": stop["metric"]}
        goals = []
        for setting, name in metric_names.items():
            if stop[setting] is not None:
                goals.append(Goal(metrics[find_column(name, metrics)], stop[setting], f"stop.{setting}"))
        return goals

    @property
    def points(self) -> int:
        """The number of evaluations after the first, unless `evaluate.every` or `evaluate.start` spaces them."""
        return self.bounds.points if self.bounds else int(self.config["evaluate"]["points"])

    @property
    def every(self) -> int:
        """The number of updates between two evaluations, unless the time decides: see `make_cadence`."""
        if self.config["evaluate"]["every"]:
            return int(self.config["evaluate"]["every"])
        local_steps = int(self.budget.steps.sum())  # each update takes one or more
        updates = min(self.budget.expected_updates or ASSUMED_UPDATES, local_steps)
        spacing, rest = divmod(updates, self.points)
        if self.bounds and rest:  # a bound must not be exceeded
            spacing += 1
        return max(1, spacing)

    def make_cadence(self) -> Cadence:
        """Return a new record of which updates are evaluated."""
        settings = self.config["evaluate"]
        seconds = self.config["stop"]["seconds"]
        if settings["start"] and not settings["every"]:
            return Cadence(None, settings["start"], settings["growth"])
        if settings["every"] or seconds is None:
            return Cadence(self.every)
        counts_updates = self.budget.limited or self.budget.expected_updates
        return Cadence(self.every if counts_updates else None, seconds / self.points)
