"""Whether workers can add up their commits among themselves: whether an update needs no more than the mean of them.

Then every worker can make the update by itself, and a robust fold can take the place of the mean. Rules declare it as
`mean_only`, see `ServerRule.declare`.
"""

from distopt import compression
from distopt.errors import ConfigError
from distopt.files.untrusted import reason
from distopt.rules import DistributedOptimizer, WhenFree
from distopt.training.experiment import Experiment
from distopt.training.stages import unwrapped
from distopt.training.verification import refutes_mean_only


def apart(experiment: Experiment) -> str | None:
    """Return why a server must see the commits of a barrier one by one, and the way out; None if it need not."""
    rules, q = experiment.optimizer, experiment.workers
    if rules.worker.pull:
        return "its workers fetch the center before each commit, and no server has it; choose another optimizer"
    if isinstance(rules.worker.steps.until, WhenFree):
        return "its windows end when the server is free, and there is none; choose another optimizer"
    if q == 1:
        return None
    if rules.carried or gathers(experiment) or _encoded(rules):  # these wrappers pass the rule's messages on
        rules = unwrapped(experiment.config)
    declared = rules.server.mean_only
    try:
        if declared is False or refutes_mean_only(rules, experiment.model.initial[0], q):
            return (
                "its update needs each commit by itself, not their sum, or its replies differ from worker to worker; "
                "choose an optimizer that takes their mean"
            )
    except (TypeError, ValueError) as error:
        if not declared:
            told = "choose another optimizer, or declare it: `ServerRule.declare(mean_only=True)`"
            return f"its update cannot be tried with small parameters ({reason(error)}); {told}"
    return None


def gathers(experiment: Experiment) -> bool:
    """Return whether workers without a server all-gather their commits.

    Robust aggregation and attacks need each commit by itself, and most codes cannot be summed.
    """
    config = experiment.config
    if config["fold"]["name"] != "mean" or config["attack"]["name"] != "none":
        return True
    in_step = config["on_bad_commit"] != "restart"  # else a worker may have another mask than the others
    return _encoded(experiment.optimizer) and not (in_step and compression.summable(config["compression"]))


def _encoded(rules: DistributedOptimizer) -> bool:
    return (rules.worker.sends or "").startswith("encoded")


def check(experiment: Experiment) -> None:
    """Check that the optimizer takes the mean of its messages, if a robust fold is to take its place.

    Raises:
        ConfigError: it needs more than that.
    """
    config = experiment.config
    if config["fold"]["name"] == "mean":
        return
    if words := apart(experiment._replace(optimizer=unwrapped(config))):
        raise ConfigError(f"fold={config['fold']['name']} optimizer={config['optimizer']['name']}: {words}")
