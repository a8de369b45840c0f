"""The shards of a real run as one server, for a replay.

One program for the whole center would be fused and vectorized otherwise than the shards were, and round differently.
"""

from collections.abc import Callable
from typing import Any

import jax
import numpy as np

from distopt.optimizers.parts import probes
from distopt.rules import Evaluated, Message, Params, State, Update
from distopt.training.plan.experiment import Experiment
from distopt.training.plan.shapes import shapes
from distopt.training.server.messages import CommitOrigins
from distopt.training.server.parts import Part, cut, divide, join, view_from_shard
from distopt.training.server.server import Server
from distopt.training.server.update import Folded, fold_program, idle
from distopt.trees import owned


class LockstepShards(Server):
    """Makes each update shard by shard. Its center is whole, and its state is the list of the shards' states."""

    def __init__(self, experiment: Experiment, center: Params, shards: int) -> None:
        shard = view_from_shard(experiment)
        self._shapes = shapes(experiment)
        self._parts = divide(center, shards)
        self._fold_shard = fold_program(shard)
        rules = shard.method.optimizer
        super().__init__(rules, center, experiment.workers, self._fold_shards, guarded=experiment.guarded)

    def _reset_state(self, workers: int) -> None:
        self.state = owned(lambda: [self.optimizer.server.init(center, workers) for center in self._cut_center()])

    def _cut_center(self) -> list[Params]:
        return jax.device_put([_cut_on_host(self.center, part) for part in self._parts])

    def _join_center(self, parts: list[Params]) -> Params:
        return jax.device_put(join(parts, self._shapes.params))

    def _fold_shards(self, center: Params, states: list[State], messages: list[Message], *fields: Any) -> Folded:
        origins = CommitOrigins(*fields)
        folds = []
        for part, state in zip(self._parts, states, strict=True):
            own_messages = [_cut_on_host(message, part) for message in messages]
            pulled = origins.pulled and [_cut_on_host(each, part) for each in origins.pulled]
            own_origins = origins._replace(pulled=pulled)
            folds.append(self._fold_shard(_cut_on_host(center, part), state, own_messages, *own_origins))
        norm: Any = np.linalg.norm([folded.norm for folded in folds], axis=0)
        return Folded(self._join_updates([folded.update for folded in folds]), norm)

    def _join_updates(self, updates: list[Update]) -> Update:
        replies = None
        if updates[0].replies is not None:
            by_worker = zip(*(update.replies or () for update in updates), strict=True)
            replies = [join(parts, self._shapes.reply) for parts in by_worker]
        metrics = {name: value for name, value in updates[0].metrics.items() if name not in probes.COLUMNS}
        center = self._join_center([update.center for update in updates])
        return Update(center, [update.state for update in updates], replies, metrics)

    def _idle(self, updates: int, make: Callable[..., tuple[Params, State]] = idle) -> None:
        shards = zip(self._cut_center(), self.state, strict=True)
        results = [self._idle_program(make, center, state, np.int32(updates)) for center, state in shards]
        self.center = self._join_center([center for center, _ in results])
        self.state = [state for _, state in results]

    @property
    def result(self) -> Params | Evaluated:
        """Return what is evaluated and kept, as a copy, because the states get donated."""
        parts = [*map(self.optimizer.evaluated, self._cut_center(), self.state, strict=True)]
        return self._join_center(jax.tree.map(np.array, parts))


def _cut_on_host(tree: Any, part: Part) -> Any:
    """Return a part of a tree; on a device, each slice would be a program to compile."""
    return cut(jax.tree.map(np.asarray, tree), part)
