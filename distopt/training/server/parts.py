"""What each of several servers gets of the center, of a commit and of a reply, and which rules it runs."""

from collections.abc import Sequence
from typing import Any

import jax
import numpy as np

from distopt.optimizers.compression.exchange import Keyed
from distopt.optimizers.compression.replies import Told
from distopt.optimizers.compression.sharding import ShardCodes
from distopt.optimizers.parts.carried import Sent
from distopt.rules import Evaluated
from distopt.rules.parts import Part, cut_leaves, divide, join_leaves
from distopt.training.pipeline.visits import Visit
from distopt.training.plan.experiment import Experiment
from distopt.training.plan.shapes import Shapes

__all__ = ["ENVELOPES", "Part", "cut", "divide", "join", "part_of", "view_from_shard"]

ENVELOPES = (Sent, Told, Keyed, Visit)  # of a commit; every shard gets their fields besides `rule`


def cut(tree: Any, part: Part) -> Any:
    """Return a shard's part of parameters or of a message: views where its leaves are NumPy arrays."""
    if isinstance(tree, ENVELOPES):
        return tree._replace(rule=cut(tree.rule, part))
    if isinstance(tree, ShardCodes):
        return tree.by_rank[part.rank]
    return cut_leaves(tree, part)


def join(pieces: Sequence[Any], like: Any) -> Any:
    """Return the tree, on the host, of which `cut` made all its parts, in order; also of what is evaluated."""
    if isinstance(first := pieces[0], Evaluated):
        params, _, averages = zip(*pieces, strict=True)
        return Evaluated(join(params, like), first.statistics, first.average and join(averages, like))
    on_host = jax.tree.map(np.asarray, tuple(pieces))
    return ShardCodes(on_host) if isinstance(like, ShardCodes) else join_leaves(on_host, like, np.concatenate)


def part_of(layout: Shapes, part: Part) -> Shapes:
    """Return the shapes of what one server of several gets and sends."""
    trees = layout.params, layout.message, layout.reply, layout.center
    return Shapes(*(jax.eval_shape(lambda tree: cut(tree, part), tree) for tree in trees))


def view_from_shard(experiment: Experiment) -> Experiment:
    """Return the experiment with the rules that a shard runs on its part: those of a single server."""
    if experiment.spec.recipe.coded_shards == 1:
        return experiment
    return experiment.with_settings({"launcher.servers": 1, "cluster.server.count": 1})
