"""Warnings of what the clock of a run on GPUs measures besides its method."""

from distopt.launchers.ray.hosts.layout import Layout
from distopt.training.plan.experiment import Experiment


def warn_of_shared_gpu(experiment: Experiment, layout: Layout) -> list[str]:
    """Return a warning if the evaluations of a run, which it needs during training, take a worker's GPU."""
    if not layout.evaluates_on_worker:
        return []
    goals = experiment.evaluation.goals
    cause = goals[0].key if goals else "checkpoints"
    spare_gpu = ", or leave a GPU free" if layout.team_size == 1 else ""
    return [
        f"because of {cause}, evaluations share the first worker's GPU while the clock runs, and times include them; "
        f"lower evaluate.points{spare_gpu}"
    ]
