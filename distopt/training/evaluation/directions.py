"""Applies `evaluate.maximize` and `evaluate.minimize` to the metrics of a task."""

from collections.abc import Mapping
from typing import Any

from distopt.errors import ConfigError
from distopt.records import LOSS, Better, Metric, split_prefix
from distopt.tasks import Task
from distopt.tasks.metric_names import find_column
from distopt.training.pipeline.factories import once

DIRECTIONS: dict[str, Better] = {"maximize": "higher", "minimize": "lower"}


def apply_directions(task: Task, settings: Mapping[str, Any]) -> Task:
    """Return a task with the directions that the group `evaluate` states; raises ConfigError."""
    metrics = {metric.name: metric for metric in task.metrics}
    for key, better in DIRECTIONS.items():
        for name in settings.get(key, ()):
            column = find_column(name, metrics)
            if column not in metrics:  # that of an average, a replica or a client improves as the center's own
                column = find_column(split_prefix(name)[1], metrics)
            if column not in metrics:
                raise ConfigError(f"evaluate.{key}=[{name}]: no such metric; choose from {', '.join(metrics)}")
            metric = metrics[column]
            if metric.is_directed and metric.better != better:
                raise ConfigError(
                    f"evaluate.{key}=[{name}]: {metric.better} is better for {name}, by its definition or another "
                    "setting; leave it out, or give your metric another name"
                )
            metrics[column] = metric._replace(better=better, is_directed=True)
    if task.reduction is None:  # its metrics state their directions themselves
        return task
    directed: Task = once(_replace_metrics, task, tuple(metrics.values()))
    return directed


def _replace_metrics(task: Task, metrics: tuple[Metric, ...]) -> Task:
    """Return a task with these metrics, and a note of their directions."""
    descriptions = []
    for metric in metrics:
        if not metric.is_directed:
            descriptions.append(f"{metric.name} (direction not stated)")
        elif metric != LOSS:
            descriptions.append(f"{metric.name} ({metric.better} is better)")
    if not descriptions:
        return task
    return task._replace(metrics=metrics).noting(metrics=", ".join(descriptions))
