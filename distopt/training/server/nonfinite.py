"""Keeps the center finite: an update leaves out commits that are not finite.

Such a commit keeps its place: versions, quorums and staleness count it as applied, so it does not change the order of
commits. An update with no commit left adds nothing to the center.
"""

from collections.abc import Callable, Sequence
from typing import Any, NamedTuple

import jax
import jax.numpy as jnp
import numpy as np

from distopt.rules import Message, Params, State
from distopt.training.server.messages import CommitOrigins, is_finite_commit
from distopt.training.server.update import Folded


class Sifted(NamedTuple):
    """An update without its commits that are not finite."""

    folded: Folded | None  # of the kept commits; None: no commit was kept
    kept: list[int]  # places of the kept commits among all of the update
    measured: dict[str, np.ndarray]  # of all commits, shape (q,); NaN where there is nothing to measure


def fold_finite(
    fold: Callable[..., Folded],
    center: Params,
    state: State,
    messages: Sequence[Message],
    loss: Sequence[Any],
    origins: CommitOrigins,
) -> Sifted:
    """Fold the finite commits of an update; fold none if the center would not be finite.

    Args:
        fold: the program of `distopt.training.server.update.compile_fold`.
        center: θ̃.
        state: of the server rule; it is copied, because `fold` donates it.
        messages: of the q committers; None for one that is left out in any case.
        loss: of their windows.
        origins: of the commits.
    """
    measured: dict[str, np.ndarray] = {"commit_norm": np.full(len(messages), np.nan)}
    losses = jax.device_get(list(loss))
    tried = [i for i, message in enumerate(messages) if message is not None]
    while tried:
        candidates = [messages[i] for i in tried]
        folded = fold(center, jax.tree.map(jnp.array, state), candidates, *origins.select(tried))
        for name, values in {"commit_norm": folded.norm, **folded.update.metrics}.items():
            measured.setdefault(name, np.full(len(messages), np.nan))[tried] = np.asarray(values)
        are_finite = [is_finite_commit(losses[i], measured["commit_norm"][i]) for i in tried]
        if all(are_finite) and is_finite(folded.update.center):
            return Sifted(folded, tried, measured)
        tried = select_retried(tried, are_finite)
    return Sifted(None, [], measured)


def select_retried(tried: Sequence[int], are_finite: Sequence[bool]) -> list[int]:
    """Return the commits to fold after an update that was not finite: the finite ones, unless all of them are."""
    if all(are_finite):
        return []
    return [place for place, is_kept in zip(tried, are_finite, strict=True) if is_kept]


@jax.jit
def all_finite(tree: Any) -> jax.Array:
    """Return whether all numbers of a pytree are finite, shape ().

    Do not check a center in the program that computes it: XLA would fuse the update otherwise, and change its bits.
    """
    # 0 · x is NaN unless x is finite, and a CPU sums floats twice as fast as it reduces booleans.
    return jnp.all(jnp.stack([jnp.sum(0 * leaf) == 0 for leaf in jax.tree.leaves(tree)]))


def is_finite(tree: Any) -> bool:
    """Return whether all numbers in the leaves of a pytree are finite."""
    return bool(all_finite(tree))
