"""Warnings of a user's metrics whose values are approximate."""

from distopt.datasets.dataset import length
from distopt.training.evaluation import whole_split
from distopt.training.evaluation.splits import select_evaluated
from distopt.training.plan import per_client
from distopt.training.plan.experiment import Experiment

REMEDY = "for an exact value, return the means that it is made of as metrics, such as the share of true positives"


def list_warnings(experiment: Experiment) -> list[str]:
    """Return a warning for each metric that may be no mean, and is averaged over parts of a split."""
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
