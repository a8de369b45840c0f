"""FedOpt, adaptive federated optimization: the mean of the workers' updates is a gradient for Adam, Yogi or Adagrad.

    Δ = (1/n) Σₖ Δθᵏ
    m ← β₁ m + (1 − β₁) Δ
    θ̃ ← θ̃ + ηₛ m / (√v + ε)
    θᵏ ← θ̃

    adam:     v ← β₂ v + (1 − β₂) Δ²
    yogi:     v ← v − (1 − β₂) Δ² sign(v − Δ²)
    adagrad:  v ← v + Δ²

As in the paper, there is no bias correction by default. With `bias_correction`, round t = 1, 2, … of FedAdam has

    adam:     ηₛ √(1 − β₂ᵗ) / (1 − β₁ᵗ)   in place of ηₛ
    flower:   the same with t + 1 for t, as Flower 1.42 computes it

The paper starts at v ≥ ε². Flower's strategies start at v = 0 (`initial_accumulator_value=0`), and call ηₛ `eta` and ε
`tau`. Its FedAdam is `bias_correction=flower`, its FedYogi `name=yogi`, and its FedAdagrad `name=adagrad b1=0`.

Family: federated.
Use: Adaptive server optimizers, chosen by a setting. `fedadam`, `fedyogi` and `fedadagrad` are its presets.
Source: S. Reddi et al., "Adaptive Federated Optimization", 2021 (arXiv:2003.00295), algorithm 2.
Differences: sampling and weights are those of the group `clients`, by default all workers, by their samples.
"""

from collections.abc import Callable, Mapping
from typing import Any, NamedTuple

import jax
import jax.numpy as jnp
import optax

from distopt.declarations import elementwise
from distopt.optimizers.parts import DELTA, additive, mean
from distopt.rules import BARRIER, DistributedOptimizer, Params
from distopt.settings import require_choice, require_number

#: v, Δ², β₂ → new v
SECOND_MOMENTS: dict[str, Callable[[jax.Array, jax.Array, float], jax.Array]] = {
    "adam": lambda v, square, b2: b2 * v + (1 - b2) * square,
    "yogi": lambda v, square, b2: v - (1 - b2) * square * jnp.sign(v - square),
    "adagrad": lambda v, square, b2: v + square,
}
#: what is added to the round in the exponents of the bias correction
OFFSETS = {"none": None, "adam": 0, "flower": 1}


class Moments(NamedTuple):
    """State of the server's optimizer."""

    first: Params  # m
    second: Params  # v
    rounds: Any = None  # t, int32 of shape (), if the bias is corrected


def fedopt(*, server: Mapping[str, Any]) -> DistributedOptimizer:
    """Build FedOpt.

    Args:
        server: `name` (adam, yogi or adagrad), `learning_rate` ηₛ, `b1`, `b2` (not used by adagrad), `eps`,
            `initial_accumulator_value` (the first v) and `bias_correction` (none, adam or flower).
    """
    return DistributedOptimizer(DELTA, additive(adaptive(**server), mean), BARRIER)


def adaptive(
    *,
    name: str,
    learning_rate: float,
    b1: float,
    b2: float,
    eps: float,
    initial_accumulator_value: float,
    bias_correction: str = "none",
) -> optax.GradientTransformation:
    """Return the server's optimizer, which turns Δ into the step of the center; settings as in `fedopt`."""
    moment = require_choice("server.name", name, SECOND_MOMENTS)
    require_number("server.learning_rate", learning_rate)
    require_number("server.b1", b1, positive=False, most=1, below=True)
    require_number("server.b2", b2, positive=False, most=1)
    require_number("server.eps", eps)
    require_number("server.initial_accumulator_value", initial_accumulator_value, positive=False)
    offset = require_choice("server.bias_correction", bias_correction, OFFSETS)
    if offset is not None:
        if name != "adam":
            raise ValueError(f"server.bias_correction={bias_correction} is for server.name=adam; set it to none")
        require_number("server.b2", b2, positive=False, most=1, below=True)

    def init(params: Params) -> Moments:
        first = jax.tree.map(jnp.zeros_like, params)
        second = jax.tree.map(lambda p: jnp.full_like(p, initial_accumulator_value), params)
        return Moments(first, second, None if offset is None else jnp.zeros((), jnp.int32))

    def update(delta: Params, state: Moments, params: Params | None = None) -> tuple[Params, Moments]:
        del params
        first = jax.tree.map(lambda m, d: b1 * m + (1 - b1) * d, state.first, delta)
        second = jax.tree.map(lambda v, d: moment(v, d**2, b2), state.second, delta)
        rate: Any = learning_rate
        rounds = None
        if offset is not None:
            rounds = state.rounds + 1
            rate = rate * jnp.sqrt(1 - b2 ** (rounds + offset)) / (1 - b1 ** (rounds + offset))
        step = jax.tree.map(lambda m, v: rate * m / (jnp.sqrt(v) + eps), first, second)
        return step, Moments(first, second, rounds)

    return elementwise(optax.GradientTransformation(init, update))
