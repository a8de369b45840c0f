"""Warnings of a user's metrics: a guessed direction that decides something, or values that are approximate."""

from distopt.datasets.dataset import length
from distopt.tasks.metric_names import describe_guess
from distopt.training.evaluation import whole_split
from distopt.training.evaluation.splits import select_evaluated
from distopt.training.plan import per_client
from distopt.training.plan.experiment import Experiment

REMEDY = "for an exact value, return the means that it is made of as metrics, such as the share of true positives"


def list_warnings(experiment: Experiment) -> list[str]:
    """Return all of them."""
    return _warn_of_directions(experiment) + _warn_of_approximations(experiment)


def _warn_of_directions(experiment: Experiment) -> list[str]:
    spec = experiment.spec
    optimizer = experiment.method.optimizer
    ranked = [goal.metric for goal in experiment.evaluation.goals]
    has_best_member = optimizer.result and optimizer.result.members
    has_worst_replica = optimizer.peers and spec.limits.evaluation.of_replicas
    if has_best_member or has_worst_replica or per_client.wanted(spec, optimizer):
        ranked += experiment.problem.model.metrics
    return [describe_guess(metric) for metric in dict.fromkeys(ranked) if metric.guessed]


def _warn_of_approximations(experiment: Experiment) -> list[str]:
    data, task = experiment.problem.dataset, experiment.problem.model
    if data is None or not whole_split.list_user_metrics(experiment):
        return []
    approximations = []
    evaluated = select_evaluated(experiment, data.train, data.validation)
    for split, samples in zip(("training", "validation"), evaluated, strict=True):
        in_chunks = data.on_demand or length(samples) > task.at_once
        if length(samples) and in_chunks and not whole_split.fits_one_batch(task, samples):
            approximations.append(f"shuffled chunks of the {length(samples):,} {split} samples, too many for one batch")
    if per_client.wanted(experiment.spec, experiment.method.optimizer):
        approximations.append("single samples in the values of each client")
    if not approximations:
        return []
    names = whole_split.find_batch_dependent(experiment)
    averaged_over = ", and over ".join(approximations)
    return [f"the metric {name} may not be a mean, but is averaged over {averaged_over}; {REMEDY}" for name in names]
