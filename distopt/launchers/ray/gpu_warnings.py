"""Warnings of what the clock of a run on GPUs measures besides its method."""

from distopt.errors import ConfigError
from distopt.launchers.ray.hosts.layout import Layout
from distopt.training.checks import properties, support
from distopt.training.plan.experiment import Experiment


def warn_of_host_server(experiment: Experiment, layout: Layout) -> list[str]:
    """Return a warning if workers on several GPUs exchange through a server, although they could all-reduce."""
    has_several_gpus = len(layout.hosted) * min(1, layout.gpus) > 1
    if not has_several_gpus or experiment.mode not in ("server", "shards"):
        return []
    if experiment.problem.model.eager or not _can_all_reduce(experiment):  # an eager module's commits are on the host
        return []
    _, leave_shards = support.spelled(experiment.config, "shards")
    remedy = f"launcher.exchange=allreduce {leave_shards}".strip()
    if layout.gpus < 1 or len(layout.hosted) < experiment.workers:
        remedy += ", with a whole GPU for each worker"
    return [
        "every commit leaves its GPU for a server on the CPU, which is far slower than DDP and favours methods that "
        f"exchange rarely; set {remedy}"
    ]


def _can_all_reduce(experiment: Experiment) -> bool:
    all_reduced = experiment.with_settings({**support.SHARDED, "launcher.exchange": "allreduce"})
    try:
        support.require(all_reduced.config, experiment.method.optimizer)
        properties.require_mode(all_reduced)
    except ConfigError:
        return False
    return True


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
