"""Which optimizers can be sharded or all-reduced on real processes. `support.py` says which features can."""

from distopt import modes
from distopt.errors import ConfigError
from distopt.training import support
from distopt.training.adding import apart
from distopt.training.experiment import Experiment
from distopt.training.parts import inseparable
from distopt.training.stages import unwrapped


def check(experiment: Experiment) -> None:
    """Raise ConfigError if the optimizer does not suit the exchange mode."""
    check_mode = {"shards": _unshardable, "allreduce": _irreducible}.get(experiment.mode)
    if check_mode and (why := check_mode(experiment)):
        asked, leave = support.spelled(experiment.config, experiment.mode)
        raise ConfigError(f"{asked} optimizer={experiment.config['optimizer']['name']}: {why} {leave}")


def _unshardable(experiment: Experiment) -> str | None:
    synchrony, workers = experiment.optimizer.synchrony, experiment.workers
    if modes.servers(experiment.config) > experiment.parameters:
        return f"the model has {experiment.parameters:,} parameters, and each server needs one; set"
    partial = any(1 < size < workers for size in synchrony.quorums(workers)) or synchrony.max_staleness is not None
    ordered = partial or synchrony.grace or synchrony.overlap or experiment.guarded
    if ordered and experiment.config["launcher"].get("consistency") == "per_shard":
        why = "with launcher.consistency=per_shard each server would leave out commits of others"
        return f"{why}, and quorums, overlap and skipped commits need one order; set launcher.consistency=snapshot, or"
    return (words := inseparable(experiment)) and f"{words}; set"


def _irreducible(experiment: Experiment) -> str | None:
    synchrony = experiment.optimizer.synchrony
    if not synchrony.barrier(experiment.workers) or synchrony.period > 1 or synchrony.start_after:
        return "all-reduce needs a barrier over all workers; choose a synchronous optimizer, or"
    # Fragments tell a server more than their commits do, so the rule is also probed without them.
    why = apart(experiment) or apart(experiment._replace(optimizer=unwrapped(experiment.config)))
    return why and f"{why}, or"
