"""Brackets every number that may set the size of the steps, and finds the one that does.

It need not be the inner learning rate: a server that normalizes commits, as an outer Adam does, leaves that no effect.
Names only decide the order, since the number that is bracketed first makes up for a wrong default of the others.
"""

from collections.abc import Generator
from enum import IntEnum

import numpy as np

from distopt.schema.overrides import Overrides
from distopt.search.tuning.refine import FIRST, RATE, find_span
from distopt.search.tuning.starts import STRIDE, WINDOW
from distopt.search.tuning.walk import Proposal, Stage, Walk
from distopt.settings import MOMENTA, is_step_size
from distopt.tasks.metric_names import is_score

BRACKET, SCAN, PROBE = "bracket", "scan", "probe"  # origins
SCANNED = 4  # strides to each side of a bracket in which no trial succeeds
FALL = STRIDE**3  # factor by which a number is lowered, to see whether it is the step size
PREFERENCE = 2.0  # factor by which a number must matter more than those of the group before it, to be the step size
PROGRESS = 0.1  # share of an untrained model's error that a run must remove, for its last value to be more than noise


class Grade(IntEnum):
    """How far a trial got. Within a grade below success, last values are too noisy to end a search."""

    DIVERGED = 0
    UNTRAINED = 1
    MISSED = 2  # it learns, but does not hold the target
    SUCCEEDED = 3  # it holds the target, or if there is none it learns


def bracket_step_sizes(walk: Walk, best: Overrides) -> Generator[Proposal, None, tuple[Overrides, str]]:
    """Return the best setting, and the key of its step size."""
    if known := walk.domain.step_size:
        return (yield from scan_number(walk, best, known)), known
    best = yield from walk.visit(best, BRACKET)
    groups = group_step_sizes(walk, best)
    for group in groups:
        for key in (yield from _order_by_gain(walk, best, group)):
            best = yield from scan_number(walk, best, key)
    for key in _list_numbers(walk, best):
        if _is_lost(walk) and not any(key in group for group in groups):  # a linear range is the last resort
            best = yield from scan_number(walk, best, key)
            if not _is_lost(walk):
                return best, key
    return best, (yield from _choose_step_size(walk, best, groups))


def group_step_sizes(walk: Walk, setting: Overrides) -> list[list[str]]:
    """Return the inner learning rate, the numbers that are named like a step size, and the other logarithmic ones."""
    space = walk.domain.select_space(setting)
    rates, named, others = [], [], []
    for key in _list_numbers(walk, setting):
        span = find_span(space[key])
        if key == RATE:
            rates.append(key)
        elif is_step_size(key):
            named.append(key)
        elif span and span.log:
            others.append(key)
    return [group for group in (rates, named, others) if group]


def _list_numbers(walk: Walk, setting: Overrides) -> list[str]:
    """Return the keys of the positive numbers, without the window and the momenta."""
    keys = []
    for key, dimension in walk.domain.select_space(setting).items():
        span = find_span(dimension)
        if span is None or key == WINDOW or float(setting[key]) <= 0:
            continue
        if span.log or not MOMENTA.search(key.rpartition(".")[2]):
            keys.append(key)
    return keys


def _order_by_gain(walk: Walk, start: Overrides, keys: list[str]) -> Generator[Proposal, None, list[str]]:
    """Return some keys, first the one of which a single stride gains most."""
    if len(keys) == 1:
        return keys
    reached = dict.fromkeys(keys, start)
    for key in keys:
        for factor in (walk.domain.stride, 1 / walk.domain.stride):
            if reached[key] == start and (moved := walk.scale(start, key, factor)):
                reached[key] = min(start, (yield from walk.visit(moved, BRACKET)), key=walk.rank)
    return sorted(keys, key=lambda key: walk.rank(reached[key]))


def scan_number(walk: Walk, start: Overrides, key: str) -> Stage:
    """Bracket a number. While no trial has succeeded, look further out and then in between for a higher grade."""
    start = yield from walk.bracket(start, key, walk.domain.stride, BRACKET)
    grade = _grade(walk, start)
    for factor, steps in ((STRIDE, SCANNED), (1 / STRIDE, SCANNED), (FIRST, 1), (1 / FIRST, 1)):
        reached = start
        for _ in range(steps):
            is_needed = _is_lost(walk) or grade is Grade.DIVERGED
            is_too_high = factor > 1 and _grade(walk, reached) is Grade.DIVERGED
            is_too_far = _grade(walk, reached) < grade
            if not is_needed or is_too_high or is_too_far or not (moved := walk.scale(reached, key, factor)):
                break
            reached = yield from walk.visit(moved, SCAN)
            if _grade(walk, reached) > grade and walk.rank(reached) < walk.rank(start):
                return (yield from scan_number(walk, reached, key))
    return start


def _is_lost(walk: Walk) -> bool:
    return not walk.domain.step_size and _grade(walk, walk.history.leader) is not Grade.SUCCEEDED


def _grade(walk: Walk, setting: Overrides) -> Grade:
    goal, scores = walk.goal, walk.read_scores(setting)
    if goal.target is not None and all(score.ending == "scored" for score in scores):
        return Grade.SUCCEEDED
    if any(score.ending == "failed" for score in scores):
        return Grade.DIVERGED
    untrained = goal.sign * float(np.mean([score.first for score in scores]))
    if goal.trivial:
        untrained = min(untrained, goal.sign * goal.trivial[0])
    last = goal.sign * float(np.mean([score.last for score in scores]))
    error = 1 + untrained if is_score(goal.metric.name) else abs(untrained)
    if not untrained - last > PROGRESS * error:
        return Grade.UNTRAINED
    return Grade.SUCCEEDED if goal.target is None else Grade.MISSED


def _choose_step_size(walk: Walk, center: Overrides, groups: list[list[str]]) -> Generator[Proposal, None, str]:
    """Return the number whose fall slows training most. Near a bracket's center, last values hardly differ."""
    weights: dict[str, float] = {}
    for place, group in enumerate(groups):
        weights |= {key: 1 / PREFERENCE**place for key in group if not _has_no_effect(walk, center, key)}
    if len(weights) < 2:
        return next(iter(weights), groups[0][0] if groups else RATE)
    effects = dict.fromkeys(weights, 0.0)
    for key, weight in weights.items():
        if lowered := walk.scale(center, key, 1 / FALL):
            lowered = yield from walk.visit(lowered, PROBE)
            loss = walk.read_cost(lowered)[-1] - walk.read_cost(center)[-1]
            effects[key] = weight * max(loss, 0.0) if np.isfinite(loss) else 0.0
    return max(effects, key=effects.__getitem__)


def _has_no_effect(walk: Walk, center: Overrides, key: str) -> bool:
    """Return whether a stride up has changed nothing, as for a limit that is never reached."""
    raised = walk.scale(center, key, walk.domain.stride)
    tried = raised and walk.find_tried(raised)
    if not tried or _grade(walk, tried) <= Grade.UNTRAINED:
        return False
    return walk.read_cost(tried) == walk.read_cost(center)
