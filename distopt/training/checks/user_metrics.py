"""A user's metrics whose values are approximate: a warning, or a fault if they decide something."""

from distopt.datasets.dataset import length
from distopt.tasks.metric_names import find_column
from distopt.training.checks.probed_model import Findings
from distopt.training.evaluation import whole_split
from distopt.training.evaluation.splits import select_evaluated
from distopt.training.plan import per_client
from distopt.training.plan.experiment import Experiment

REMEDY = "for an exact value, return the means that it is made of as metrics, such as the share of true positives"


def find_approximations(experiment: Experiment) -> Findings:
    """Return the metrics that may be no mean, and are averaged over parts of a split."""
    data, task = experiment.problem.dataset, experiment.problem.model
    if data is None or not whole_split.list_user_metrics(experiment):
        return Findings()
    approximations, deciding = [], []
    evaluated = select_evaluated(experiment, data.train, data.validation)
    for split, samples in zip(("training", "validation"), evaluated, strict=True):
        in_chunks = data.on_demand or length(samples) > task.at_once
        if length(samples) and in_chunks and not whole_split.fits_one_batch(task, samples):
            approximations.append(f"shuffled chunks of the {length(samples):,} {split} samples, too many for one batch")
            deciding = _list_deciding(experiment) if split == "validation" else []
    if per_client.wanted(experiment.spec, experiment.method.optimizer):
        approximations.append("single samples in the values of each client")
    if not approximations:
        return Findings()
    averaged_over = ", and over ".join(approximations)
    faults, doubts = [], []
    for name in whole_split.find_batch_dependent(experiment):
        cause = f"the metric {name} may not be a mean, but is averaged over {averaged_over}"
        if name in deciding:
            faults.append(f"{cause}, so it cannot rank or stop runs; {REMEDY}")
        else:
            doubts.append(f"{cause}; {REMEDY}")
    return Findings(faults, doubts)


def _list_deciding(experiment: Experiment) -> list[str]:
    """Return the metrics by which a run is ranked or stopped."""
    limits, names = experiment.spec.limits, [metric.name for metric in experiment.problem.model.metrics]
    named = [limits.evaluation.compared or names[0], *(target.metric for target in limits.stop.targets)]
    return [find_column(name, names) for name in named]
