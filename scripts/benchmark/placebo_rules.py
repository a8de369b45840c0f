"""Methods that distribute nothing better than the baseline which they wrap, as a user would write them."""

from typing import Any

import jax
import jax.numpy as jnp
import optax

import distopt
from distopt.optimizers.parts import DELTA, additive, mean
from distopt.optimizers.synchronous import synchronous
from distopt.rules import BARRIER, DistributedOptimizer, Result, ServerRule, Steps, Update


@distopt.tunable(share="tag(log,interval(0.003,1))")
def averages(*, local: optax.GradientTransformation, share: float = 0.03) -> DistributedOptimizer:
    """Synchronous SGD that reports an exponential moving average of its weights."""
    plain = synchronous(local=local)

    def init(center: Any, workers: int) -> Any:
        return plain.server.init(center, workers), jax.tree.map(jnp.copy, center), jnp.zeros(())

    def update(commits: Any, state: Any, center: Any) -> Update:
        inner, average, count = state
        result = plain.server.update(commits, inner, center)
        weight = jnp.maximum(share, 1 / (count + 1))  # so that the initial weights do not linger
        average = jax.tree.map(lambda old, new: old + weight * (new - old), average, result.center)
        return result._replace(state=(result.state, average, count + 1))

    return plain._replace(server=ServerRule(init, update), result=Result(lambda state: state[1]))


@distopt.tunable(half_life="tag(log,interval(10,10000))")
def decays(*, local: optax.GradientTransformation, half_life: float = 200.0) -> DistributedOptimizer:
    """Synchronous SGD whose learning rate falls like 1 / t, and has halved after `half_life` updates."""
    return synchronous(local=optax.chain(local, optax.scale_by_schedule(lambda count: 1 / (1 + count / half_life))))


def twice() -> DistributedOptimizer:
    """Local SGD that takes two gradients in each step, at almost the same point."""

    def gradient(step: Any, state: Any) -> Any:
        first = step.gradient_at(step.params)
        return step.gradient_at(jax.tree.map(lambda value, slope: value - 1e-7 * slope, step.params, first))

    return DistributedOptimizer(DELTA._replace(steps=Steps(gradient=gradient)), additive(fold=mean), BARRIER)
