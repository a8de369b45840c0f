"""A user's files, and a problem that trains in a moment."""

from pathlib import Path

import numpy as np

MINE = """\
import jax
from distopt.optimizers.parts import MEAN_DELTA
from distopt.rules import DistributedOptimizer, ServerRule, Update
from constants import GAIN

def total(leaf):
    return leaf.sum(0)

def scaled(*, factor=0.5, clip=None, dtype=float):
    def update(commits, state, center):
        moved = jax.tree.map(lambda c, m: c + GAIN * factor * total(m), center, commits.message)
        return Update(moved, state)

    return DistributedOptimizer(MEAN_DELTA, ServerRule(lambda center, workers: (), update))
"""
INNER = """\
import optax
from constants import GAIN

def descent(lr=0.01, decay=2.0):
    return optax.scale(-GAIN * lr * decay / 2)

fixed = optax.sgd(0.01)
"""
WHOLE = """\
import optax
from distopt.optimizers.parts import MEAN_DELTA, additive
from distopt.rules import DistributedOptimizer

def whole(own=True):
    return DistributedOptimizer(MEAN_DELTA, additive(), local=optax.sgd(0.01) if own else None)
"""
FILES = {"mine.py": MINE, "inner.py": INNER, "whole.py": WHOLE, "constants.py": "GAIN = 1\n"}
BOOTH = "launcher=sim model=booth dataset=none workers=2 steps=40 evaluate.points=2"
SGD = "local=sgd local.learning_rate=0.01"


def center(run):
    return np.load(run.folder / "model.npz")["x"]


def edit(name, old, new):
    text = Path(name).read_text()
    assert old in text
    Path(name).write_text(text.replace(old, new))
