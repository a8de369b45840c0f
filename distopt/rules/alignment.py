"""The parts of a worker's state that follow the updates of the center, and that a returning worker must catch up on."""

from typing import Any

import jax

from distopt.rules.pytrees import State


def align_state(state: State, version: Any) -> State:
    """Return the state of a worker that starts from this version of the center; pure.

    A node of the state, at any depth, declares with a method `align_to_version` that it depends on the version.
    """

    def follows_updates(node: Any) -> bool:
        return hasattr(node, "align_to_version")

    return jax.tree.map(
        lambda node: node.align_to_version(version) if follows_updates(node) else node, state, is_leaf=follows_updates
    )


def restore_intact_state(rejoined: State, before: State) -> State:
    """Return the state of a worker that has only missed rounds, given that after its `rejoin` and that before; pure.

    `rejoin` must assume that a commit was lost. A node of the state, at any depth, declares with a method
    `restore_intact` what it keeps if none was.
    """

    def can_restore(node: Any) -> bool:
        return hasattr(node, "restore_intact")

    return jax.tree.map(
        lambda node, old: node.restore_intact(old) if can_restore(node) else node, rejoined, before, is_leaf=can_restore
    )
