"""The parameters in contiguous parts, one for each of several servers, and which optimizers can be cut like that.

Laid out flat, leaf after leaf, the d numbers of a tree are cut into parts of equal size. A part is a tuple of the
pieces of leaves that lie in it, each with one axis.
"""

from collections.abc import Sequence
from itertools import pairwise
from typing import Any, NamedTuple

import jax
import numpy as np

from distopt import local
from distopt.files.untrusted import reason
from distopt.optimizers.parts.carried import Sent
from distopt.rules import Evaluated, Params, WhenFree
from distopt.training.experiment import Experiment
from distopt.training.shapes import Shapes, shapes
from distopt.training.verification import refutes_elementwise


class Part(NamedTuple):
    """The numbers `start` to `stop` of a tree."""

    start: int
    stop: int


def divide(like: Any, count: int) -> list[Part]:
    """Return the parts of a tree for `count` servers; their sizes differ by one at most."""
    size = sum(leaf.size for leaf in jax.tree.leaves(like))
    ends = [size * i // count for i in range(count + 1)]
    return [Part(*pair) for pair in pairwise(ends)]


def cut(tree: Any, part: Part) -> tuple[Any, ...]:
    """Return a part of a tree: views where its leaves are NumPy arrays. Every shard gets a commit's statistics."""
    if isinstance(tree, Sent):
        return tree._replace(rule=cut(tree.rule, part))
    pieces, first = [], 0
    for leaf in jax.tree.leaves(tree):
        start, stop = max(part.start - first, 0), min(part.stop - first, leaf.size)
        if start < stop:
            pieces.append(leaf.reshape(-1)[start:stop])
        first += leaf.size
    return tuple(pieces)


def join(pieces: Sequence[tuple[Any, ...]], like: Any) -> Any:
    """Return the tree, on the host, of which `cut` made all its parts, in order; also of what is evaluated."""
    if isinstance(first := pieces[0], Evaluated):
        params, _, averages = zip(*pieces, strict=True)
        return Evaluated(join(params, like), first.statistics, first.average and join(averages, like))
    rest, leaves = [np.asarray(piece) for part in pieces for piece in part], []
    shapes, structure = jax.tree.flatten(like)
    for leaf in shapes:
        found, size = [], 0
        while size < leaf.size:
            found.append(rest.pop(0))
            size += found[-1].size
        flat = found[0] if len(found) == 1 else np.concatenate([*found, np.empty(0, leaf.dtype)])
        leaves.append(flat.reshape(leaf.shape))
    return jax.tree.unflatten(structure, leaves)


def part_of(layout: Shapes, part: Part) -> Shapes:
    """Return the shapes of what one server of several gets and sends."""
    return Shapes(*(jax.eval_shape(lambda tree: cut(tree, part), tree) for tree in layout))


def inseparable(experiment: Experiment) -> str | None:
    """Return why an update cannot be made part by part; None: it can. See `ServerRule.declare`."""
    rules = experiment.optimizer
    if rules.worker.pull:
        return "its workers fetch the center before each commit, which only one server can answer"
    if isinstance(rules.worker.steps.until, WhenFree):
        return "its windows end when the server is free, and there are several"
    if rules.synchrony.start_after:
        return "its workers start one after the other from the center, which only one server can give them"
    if rules.result is not None:
        return "it evaluates more than the center"
    layout = shapes(experiment)
    message = layout.message.rule if rules.carried else layout.message
    if not all(_alike(tree, layout.params) for tree in (message, layout.reply)):
        return "its messages lack the structure of the parameters, so they cannot be sharded"
    declared = rules.server.elementwise
    if not declared and rules.worker.sends == "gradient" and (setting := local.coupling(experiment.config["local"])):
        return f"{setting} needs whole arrays at the server, and each has only a shard"
    try:
        if declared is False or refutes_elementwise(rules, layout.params, experiment.workers):
            fold = experiment.config["fold"]["name"]
            return f"its update{f' with fold={fold}' * (fold != 'mean')} needs all parameters at once, as for a norm"
    except (TypeError, ValueError, LookupError) as error:
        return f"its update cannot be tried in parts ({reason(error)})"
    return None


def _alike(tree: Any, params: Params) -> bool:
    one, other = ([(leaf.shape, leaf.dtype) for leaf in jax.tree.leaves(each)] for each in (tree, params))
    return one == other
