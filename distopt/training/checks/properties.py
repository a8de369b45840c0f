"""Whether an optimizer has the properties that all-reduce, robust aggregation and sharded servers rely on.

The first two need an update that depends on the mean of the commits alone, and shards an elementwise one. Rules declare
both with `ServerRule.declare`. Which other features suit an exchange mode is in `support.py`.
"""

from functools import partial
from typing import Any

import jax
import jax.numpy as jnp

from distopt import plugins
from distopt.errors import ConfigError
from distopt.optimizers import compression, local
from distopt.optimizers.compression.rules import encode_by_layer
from distopt.optimizers.compression.sharding import SHARDABLE
from distopt.plugins.parts import is_own
from distopt.rules import DistributedOptimizer, Params, WhenFree
from distopt.system.files.untrusted import reason
from distopt.training.checks import support
from distopt.training.checks.verification import refutes_elementwise, refutes_mean_only, refutes_summable
from distopt.training.pipeline.debugging import find_shapes
from distopt.training.pipeline.trial import trial_commit
from distopt.training.plan.experiment import Experiment
from distopt.training.plan.program_cache import shared
from distopt.training.plan.shapes import shapes


def require_mode(experiment: Experiment) -> None:
    """Raise ConfigError if the optimizer does not suit the exchange mode."""
    check_mode = {"shards": _unshardable, "allreduce": explain_irreducible}.get(experiment.mode)
    if check_mode and (why := check_mode(experiment)):
        asked, leave = support.spelled(experiment.config, experiment.mode)
        raise ConfigError(f"{asked} optimizer={experiment.spec.recipe.optimizer.name}: {why} {leave}")


def _unshardable(experiment: Experiment) -> str | None:
    if experiment.spec.execution.servers > experiment.problem.parameters:
        return f"the model has {experiment.problem.parameters:,} parameters, and each server needs one; set"
    if why := _explain_need_of_order(experiment):
        return f"{why}; set launcher.consistency=snapshot, or"
    return (words := inseparable(experiment)) and f"{words}; set"


def find_obstacle_to_shards(experiment: Experiment) -> str | None:
    """Return why Ray cannot shard the single server of an experiment; None if it can."""
    if obstacles := support.list_obstacles(experiment.config, "shards"):
        return obstacles[0]
    why = _explain_need_of_order(experiment) or inseparable(experiment)
    return why and f"{experiment.spec.recipe.optimizer.label}: {why}"


def _explain_need_of_order(experiment: Experiment) -> str | None:
    synchrony, workers = experiment.method.optimizer.synchrony, experiment.workers
    partial = any(1 < size < workers for size in synchrony.quorums(workers)) or synchrony.max_staleness is not None
    ordered = partial or synchrony.grace or synchrony.overlap or experiment.guarded
    if not ordered or experiment.spec.execution.shards_share_order:
        return None
    why = "with launcher.consistency=per_shard each server would leave out commits of others"
    return f"{why}, and quorums, overlap and skipped commits need one order"


def explain_irreducible(experiment: Experiment) -> str | None:
    """Return why workers cannot all-reduce their commits, and the way out; None if they can."""
    synchrony = experiment.method.optimizer.synchrony
    if not synchrony.barrier(experiment.workers) or synchrony.period > 1 or synchrony.start_after:
        return "all-reduce needs a barrier over all workers; choose a synchronous optimizer, or"
    # Fragments tell a server more than their commits do, so the rule is also probed without them.
    why = apart(experiment) or apart(experiment.with_method(optimizer=experiment.unwrapped))
    return why and f"{why}, or"


def _select_inner_rules(experiment: Experiment) -> DistributedOptimizer:
    """Return the rules without the weights that commits carry, which every exchange mode passes on."""
    rules = experiment.method.optimizer
    return rules.visits.rules if rules.visits and not experiment.spec.recipe.clients.are_sampled else rules


def apart(experiment: Experiment) -> str | None:
    """Return why a server must see the commits of a barrier one by one, and the way out; None if it need not."""
    rules, q = _select_inner_rules(experiment), experiment.workers
    if rules.worker.pull:
        return "its workers fetch the center before each commit, and no server has it; choose another optimizer"
    if isinstance(rules.worker.steps.until, WhenFree):
        return "its windows end when the server is free, and there is none; choose another optimizer"
    if q == 1 or (not experiment.spec.recipe.is_robust and sends_codes(experiment)):
        return None
    if _is_wrongly_summable(experiment):
        name = plugins.short(experiment.spec.recipe.compression.name)
        return f"the codes of compression={name} do not add up to a code of their sum; leave out summable=True"
    if rules.carried or gathers(experiment) or _encoded(rules):  # these wrappers pass the rule's messages on
        rules = experiment.unwrapped
    declared = rules.server.mean_only
    if declared and not is_own(experiment.spec.recipe.optimizer):
        return None  # the tests verify packaged declarations, and each trial would compile a probe
    try:
        if declared is False or refutes_mean_only(rules, experiment.problem.model.initial[0], q):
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
    spec = experiment.spec
    if spec.recipe.is_robust or spec.recipe.is_attacked or sends_codes(experiment):
        return True
    in_step = not spec.execution.faults.resets_refused_workers  # else a worker may have another mask than the others
    return _encoded(experiment.method.optimizer) and not (in_step and compression.summable(spec.recipe.compression))


def sends_codes(experiment: Experiment) -> bool:
    """Return whether the optimizer's own messages cannot be summed: it says so, or they hold more than floats.

    Integers are indices, seeds or quantized values, and the floats beside them mean nothing without them.
    """
    rules = experiment.unwrapped
    if _encoded(rules):
        return True

    def trace() -> tuple[Any]:
        params, _ = experiment.problem.model.initial
        return (find_shapes(experiment.spec.recipe, partial(trial_commit, rules), params)[0],)

    (message,) = shared(experiment, "unwrapped message", trace, on=(experiment.problem.model, rules))
    return not all(jnp.issubdtype(leaf.dtype, jnp.floating) for leaf in jax.tree.leaves(message))


def _is_wrongly_summable(experiment: Experiment) -> bool:
    """Return whether a compressor of the user's would be all-reduced, and random messages show that it must not."""
    settings = experiment.spec.recipe.compression
    if not (is_own(settings) and _encoded(experiment.method.optimizer)) or gathers(experiment):
        return False
    method = encode_by_layer(compression.build(settings), experiment.problem.layout)
    params = experiment.problem.model.initial[0]
    return bool(shared(experiment, "summable", lambda: (refutes_summable(method, params),))[0])


def _encoded(rules: DistributedOptimizer) -> bool:
    return (rules.worker.sends or "").startswith("encoded")


def require_aggregation(experiment: Experiment) -> None:
    """Check that the optimizer takes the mean of its messages, if a robust fold is to take its place.

    Raises:
        ConfigError: it needs more than that.
    """
    recipe = experiment.spec.recipe
    if not recipe.is_robust:
        return
    if words := apart(experiment.with_method(optimizer=experiment.unwrapped)):
        raise ConfigError(f"fold={recipe.fold.name} optimizer={recipe.optimizer.name}: {words}")


def inseparable(experiment: Experiment) -> str | None:
    """Return why an update cannot be made part by part; None: it can. See `ServerRule.declare`."""
    if name := compression.find_unshardable(experiment.spec.recipe.compression):
        return f"{plugins.short(name)} compresses its messages as a whole, and shards take {' or '.join(SHARDABLE)}"
    if experiment.spec.recipe.is_compressed:
        experiment = experiment.with_settings({"compression": {"name": "none"}})
    rules = _select_inner_rules(experiment)
    if rules.worker.pull:
        return "its workers fetch the center before each commit, which only one server can answer"
    if isinstance(rules.worker.steps.until, WhenFree):
        return "its windows end when the server is free, and there are several"
    if rules.synchrony.start_after:
        return "its workers start one after the other from the center, which only one server can give them"
    if rules.result is not None:
        return "it evaluates more than the center"
    if rules.worker.sends == "periodic":
        return "its messages have parts that are sent only in some rounds, and cannot be sharded"
    layout = shapes(experiment)
    message = layout.message.rule if experiment.method.optimizer.visits else layout.message
    message = message.rule if rules.carried else message
    if not all(_alike(tree, layout.params) for tree in (message, layout.reply)):
        return "its messages lack the structure of the parameters, so they cannot be sharded"
    declared = rules.server.elementwise
    if not declared and rules.worker.sends == "gradient" and (setting := local.coupling(experiment.spec.recipe.local)):
        return f"{setting} needs whole arrays at the server, and each has only a shard"
    try:
        if declared is False or refutes_elementwise(rules, layout.params, experiment.workers):
            fold = experiment.spec.recipe.fold.name
            return f"its update{f' with fold={fold}' * (fold != 'mean')} needs all parameters at once, as for a norm"
    except (TypeError, ValueError, LookupError) as error:
        return f"its update cannot be tried in parts ({reason(error)})"
    return None


def _alike(tree: Any, params: Params) -> bool:
    one, other = ([(leaf.shape, leaf.dtype) for leaf in jax.tree.leaves(each)] for each in (tree, params))
    return one == other
