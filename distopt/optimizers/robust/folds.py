"""Folds of q messages of which f may be arbitrary: what takes the place of their mean.

| `fold=` | result | withstands |
|---|---|---|
| `median` | the median of each number; of an even q the mean of the two in the middle | f < q/2 |
| `trimmed_mean` | the mean of each number without its f largest and f smallest values | f < q/2 |
| `krum` | the message with the smallest score | f < q/2 − 1 |
| `multi_krum` | the mean of the m messages with the smallest scores | f < q/2 − 1 |
| `geometric_median` | nearly argmin Σₖ ‖z − xᵏ‖ | f < q/2 |
| `centered_clipping` | v ← v + (1/q) Σₖ (xᵏ − v) min(1, R / ‖xᵏ − v‖), from the v of the last update | f < q/2 |
| `radial_directional` | the mean length in the mean direction, of each array | 0 |

    score of xᵏ:         Σ ‖xᵏ − xʲ‖² over the q − f − 2 nearest others
    geometric median:    z ← Σ βₖ xᵏ / Σ βₖ with βₖ = 1 / max(ν, ‖z − xᵏ‖), some steps
    radial_directional:  (1/q) Σ ‖xᵏ‖ · φ((1/q) Σ φ(xᵏ)) with φ(x) = x / ‖x‖

Norms and distances are over all parameters together. Without arbitrary messages the result is near their mean. It is
the mean for `trimmed_mean` with f = 0, `multi_krum` with m = q and `centered_clipping` with R = ∞.

`radial_directional` is for honest workers, and takes each array by itself; a fragment is one array. The mean of q
messages with little in common is up to √q times shorter than they are; this one is as long.

Sources: D. Yin et al., "Byzantine-Robust Distributed Learning", 2018 (arXiv:1803.01498), for median and trimmed mean;
P. Blanchard et al., "Machine Learning with Adversaries", 2017 (arXiv:1703.02757), for Krum; K. Pillutla et al., "Robust
Aggregation for Federated Learning", 2022 (arXiv:1912.13445), for the geometric median; S. P. Karimireddy et al.,
"Learning from History for Byzantine Robust Optimization", 2021 (arXiv:2012.10333), for clipping; for
`radial_directional` descriptions by others of Decoupled DiLoCo (arXiv:2604.21428).
Differences: the steps towards the geometric median begin at the median of each number, not at the mean: a single huge
message moves the mean so far that a few steps do not lead back. R is the median of the distances ‖xᵏ − v‖ unless it is
set, so that it suits gradients and updates of any size. The paper on clipping lets workers send momentum; here they
send what their optimizer sends. Decoupled DiLoCo is said to weigh messages by the tokens and steps behind them, and to
take the mean of embeddings; here all weigh the same, and all arrays are folded alike.
"""

from collections.abc import Callable, Mapping
from functools import partial
from typing import Any, Literal, NamedTuple

import jax
import jax.numpy as jnp

from distopt.optimizers.robust.sorting import trim_and_average
from distopt.plugins.parts import build_part, is_own
from distopt.rules import Message, Params, State
from distopt.settings import require_choice, require_number, require_whole
from distopt.trees import norms

BLOCK = 4096  # numbers of each message whose products are taken at a time
OPPOSED = 1e-5  # length of a mean direction that is hardly more than rounding
AUTO = "auto"
Faulty = int | Literal["auto"] | None


def _nothing(like: Params) -> State:
    """Return the state of a fold that remembers nothing."""
    del like
    return ()


class Fold(NamedTuple):
    """A fold: `of` maps q messages (every leaf has a leading axis q) and a state to one message and the next state."""

    of: Callable[[Message, State], tuple[Message, State]]
    least: int = 3  # the fewest messages in which it can tell whom to leave out
    init: Callable[[Params], State] = _nothing
    elementwise: bool = False  # it folds every coordinate by itself


def minority(q: int) -> int:
    """Return the largest f < q/2."""
    return max(0, (q - 1) // 2)


def median() -> Fold:
    """Build the median of each number."""

    def of(messages: Message, state: State) -> tuple[Message, State]:
        return jax.tree.map(middle, messages), state

    return Fold(of, elementwise=True)


def trimmed_mean(*, faulty: Faulty, attackers: int = 0) -> Fold:
    """Build the trimmed mean.

    Args:
        faulty: f; None: a quarter of the messages, at least one; `auto`: that, or the attackers if they are more.
        attackers: how many the run has.
    """
    count = _count(faulty, attackers, minority)

    def of(messages: Message, state: State) -> tuple[Message, State]:
        return jax.tree.map(lambda leaf: trim_and_average(leaf, count(len(leaf))), messages), state

    return Fold(of, least=_twice(faulty) + 1, elementwise=True)


def krum(*, faulty: Faulty, attackers: int = 0) -> Fold:
    """Build Krum; settings as in `trimmed_mean`."""
    return multi_krum(faulty=faulty, chosen=1, attackers=attackers)


def multi_krum(*, faulty: Faulty, chosen: int | None, attackers: int = 0) -> Fold:
    """Build Multi-Krum.

    Args:
        faulty: f, as in `trimmed_mean`.
        chosen: m, at most q; None: q − f − 2, as many as are surely no farther out than honest ones.
        attackers: how many the run has.
    """
    require_whole("fold.chosen", chosen, optional=True)
    count = _count(faulty, attackers, lambda q: max(0, (q - 3) // 2))

    def of(messages: Message, state: State) -> tuple[Message, State]:
        q = len(jax.tree.leaves(messages)[0])
        near = max(1, q - count(q) - 2)
        best = jnp.argsort(scores(messages, near))[: min(q, chosen or near)]
        weight = jnp.zeros(q).at[best].set(1 / len(best))
        return jax.tree.map(partial(_weighted, weight), messages), state

    return Fold(of, least=max(_twice(faulty) + 3, chosen or 0))


def geometric_median(*, rounds: int, smoothing: float) -> Fold:
    """Build the geometric median.

    Args:
        rounds: steps towards it in each update.
        smoothing: ν > 0, the distance below which a message weighs no more.
    """
    require_whole("fold.rounds", rounds)
    require_number("fold.smoothing", smoothing)

    def of(messages: Message, state: State) -> tuple[Message, State]:
        products = _products(messages, jax.tree.map(middle, messages))

        def step(_: Any, weight: jax.Array) -> jax.Array:
            near = 1 / jnp.maximum(smoothing, _distances(products, weight))
            return near / jnp.sum(near)

        weight = jax.lax.fori_loop(0, rounds, step, jnp.zeros(len(products)))
        return jax.tree.map(partial(_weighted, weight), messages), state

    return Fold(of)


def centered_clipping(*, radius: float | None, rounds: int) -> Fold:
    """Build centered clipping.

    Args:
        radius: R > 0; None: the median of the distances ‖xᵏ − v‖.
        rounds: steps of v in each update.
    """
    if radius is not None:
        require_number("fold.radius", radius)
    require_whole("fold.rounds", rounds)

    def of(messages: Message, state: State) -> tuple[Message, State]:
        products = _products(messages, state)

        def step(_: Any, weight: jax.Array) -> jax.Array:
            distance = _distances(products, weight)
            most = middle(distance) if radius is None else radius
            clipped = jnp.where(distance > most, most / distance, 1.0) / len(distance)
            return clipped + (1 - jnp.sum(clipped)) * weight

        weight = jax.lax.fori_loop(0, rounds, step, jnp.zeros(len(products)))
        # Not v + Σ w (x − v): a huge x would cost the digits of the others, and its w makes it small first.
        v = jax.tree.map(lambda leaf, c: _weighted(weight, leaf) + (1 - jnp.sum(weight)) * c, messages, state)
        return v, v

    return Fold(of, init=lambda like: jax.tree.map(jnp.zeros_like, like))


def radial_directional() -> Fold:
    """Build the mean of lengths and of directions, each by itself; the mean where directions cancel out."""

    def one(leaf: jax.Array) -> jax.Array:
        length = norms([leaf])
        total = _weighted(jnp.where(length > 0, 1 / length, 0.0) / len(leaf), leaf)
        common = norms([total[None]])[0]  # 1 if all messages have one direction
        found = (jnp.mean(length) / common).astype(leaf.dtype) * total
        return jnp.where(common > OPPOSED, found, jnp.mean(leaf, axis=0))

    def of(messages: Message, state: State) -> tuple[Message, State]:
        return jax.tree.map(one, messages), state

    return Fold(of, least=1)


FOLDS: Mapping[str, Callable[..., Fold]] = {
    "median": median,
    "trimmed_mean": trimmed_mean,
    "krum": krum,
    "multi_krum": multi_krum,
    "geometric_median": geometric_median,
    "centered_clipping": centered_clipping,
    "radial_directional": radial_directional,
}


def build(settings: Mapping[str, Any], attackers: int = 0) -> Fold:
    """Build the fold that the configuration group `fold` describes, for a run with so many attackers.

    Raises:
        ValueError: no such fold, or settings that are unknown to it, missing or refused.
    """
    if is_own(settings):
        own: Fold = build_part("fold", settings, Fold)
        return own
    make = require_choice("fold.name", settings["name"], FOLDS)
    arguments = {key: value for key, value in settings.items() if key != "name"}
    if arguments.get("faulty") == AUTO:
        arguments["attackers"] = attackers
    try:
        return make(**arguments)
    except TypeError as error:
        raise ValueError(str(error)) from None


def middle(leaf: jax.Array) -> jax.Array:
    """Return the median along the leading axis, of an even number the mean of the two in the middle."""
    return trim_and_average(leaf, minority(len(leaf)))


def scores(messages: Message, near: int) -> jax.Array:
    """Return Krum's scores, shape (q,): the sum of the squared distances to the `near` nearest other messages."""
    products = _products(messages, jax.tree.map(middle, messages))
    length = jnp.diagonal(products)
    square = jnp.maximum(0.0, length + length[:, None] - 2 * products)
    others = jnp.where(jnp.eye(len(length), dtype=bool), jnp.inf, square)
    return jnp.sum(jnp.sort(others, axis=1)[:, :near], axis=1)


def _count(faulty: Faulty, attackers: int, most: Callable[[int], int]) -> Callable[[int], int]:
    """Return f as a function of q: updates are smaller once workers are lost or commits refused."""
    if faulty == AUTO:
        return lambda q: min(max(1, q // 4, attackers), most(q))
    if isinstance(faulty, str):
        raise ValueError(f"fold.faulty={faulty} must be a whole number >= 0, {AUTO} or null")
    require_whole("fold.faulty", faulty, optional=True, least=0)
    return lambda q: min(faulty if isinstance(faulty, int) else max(1, q // 4), most(q))


def _twice(faulty: Faulty) -> int:
    """Return 2f, of the smallest f that is asked for."""
    return 2 * (faulty if isinstance(faulty, int) else 1)


def _weighted(weight: jax.Array, leaf: jax.Array) -> jax.Array:
    exact = jax.lax.Precision.HIGHEST  # otherwise GPUs round the messages to 10 bits
    return jnp.tensordot(weight.astype(leaf.dtype), leaf, axes=1, precision=exact)


def _products(messages: Message, z: Message) -> jax.Array:
    """Return ⟨xⁱ − z, xʲ − z⟩ of all pairs of messages, shape (q, q).

    With them distances to weighted sums of messages cost nothing. XLA takes long for products of a few long rows on a
    CPU, but not if they are blocks that its cache holds.
    """

    def product(rows: jax.Array) -> jax.Array:
        return jnp.matmul(rows, rows.T, precision=jax.lax.Precision.HIGHEST)

    def one(leaf: jax.Array, c: jax.Array) -> jax.Array:
        rows, c = leaf.reshape(len(leaf), -1).astype(jnp.float32), c.reshape(-1).astype(jnp.float32)
        whole = len(c) // BLOCK if jax.default_backend() == "cpu" else 0

        def add(i: jax.Array, total: jax.Array) -> jax.Array:
            part, center = (jax.lax.dynamic_slice_in_dim(x, i * BLOCK, BLOCK, axis=-1) for x in (rows, c))
            return total + product(part - center)

        rest = product(rows[:, whole * BLOCK :] - c[whole * BLOCK :])
        return jax.lax.fori_loop(0, whole, add, rest) if whole else rest

    return sum(jax.tree.leaves(jax.tree.map(one, messages, z)), start=jnp.zeros(()))


def _distances(products: jax.Array, weight: jax.Array) -> jax.Array:
    """Return ‖xᵏ − z − Σⱼ wⱼ (xʲ − z)‖₂ of each message, shape (q,), given the products of `_products`."""
    along = jnp.matmul(products, weight, precision=jax.lax.Precision.HIGHEST)
    return jnp.sqrt(jnp.maximum(0.0, jnp.diagonal(products) - 2 * along + jnp.sum(weight * along)))
