"""Brackets every number that may set the size of the steps, and finds the one that does.

It need not be the inner learning rate: a server that normalizes commits, as an outer Adam does, leaves that no effect.
Names only decide the order, since the number that is bracketed first makes up for a wrong default of the others.
"""

from collections.abc import Generator

import numpy as np

from distopt.schema.overrides import Overrides
from distopt.search.tuning.refine import FIRST, RATE, find_span
from distopt.search.tuning.ridges import follow_ridge, lies_on_ridge, restore_rate
from distopt.search.tuning.starts import STRIDE, WINDOW
from distopt.search.tuning.walk import Proposal, Stage, Walk
from distopt.settings import MOMENTA, is_step_size
from distopt.tasks.metric_names import is_score

BRACKET, SCAN, PROBE = "bracket", "scan", "probe"  # origins
SCANNED = 4  # strides to each side of a bracket in which no trial succeeds
FALL = STRIDE**3  # factor by which a number is lowered, to see whether it is the step size
PREFERENCE = 2.0  # factor by which a number must matter more than those of the group before it, to be the step size
#: shares of a run's error by which another last value differs clearly; a score such as the accuracy is noisy at chance
CLEAR_LOSS, CLEAR_SCORE = 0.01, 0.05


def bracket_step_sizes(walk: Walk, best: Overrides) -> Generator[Proposal, None, tuple[Overrides, str]]:
    """Return the best setting, and the key of its step size."""
    if known := walk.domain.step_size:
        return (yield from scan_number(walk, best, known)), known
    start = best = yield from walk.visit(best, BRACKET)
    groups = group_step_sizes(walk, best)
    for group in groups:
        for key in (yield from _order_by_gain(walk, best, group)):
            if key != RATE and RATE in groups[0] and lies_on_ridge(walk, best, key) and not _is_lost(walk):
                best = yield from _bracket_on_ridge(walk, start, best, key)
            else:
                best = yield from scan_number(walk, best, key)
    for key in _list_numbers(walk, best):
        if _is_lost(walk) and not any(key in group for group in groups):  # a linear range is the last resort
            best = yield from scan_number(walk, best, key)
            if not _is_lost(walk):
                return best, key
    return best, (yield from _choose_step_size(walk, best, groups))


def _bracket_on_ridge(walk: Walk, start: Overrides, best: Overrides, key: str) -> Stage:
    best = yield from restore_rate(walk, start, best, key)
    lowered = yield from follow_ridge(walk, best, key, 1 / STRIDE, RATE)
    return lowered if lowered != best else (yield from follow_ridge(walk, best, key, STRIDE, RATE))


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
    """Bracket a number. While nothing has succeeded, look further out on each side until a trial is clearly worse."""
    start = yield from walk.bracket(start, key, walk.domain.stride, BRACKET)
    if not (_is_lost(walk) or _has_diverged(walk, start)):
        return (yield from _look_below(walk, start, key))
    for factor, steps in ((STRIDE, SCANNED), (1 / STRIDE, SCANNED), (FIRST, 1), (1 / FIRST, 1)):
        reached = start
        for _ in range(steps):
            is_too_high = factor > 1 and _has_diverged(walk, reached)
            is_too_far = _is_clearly_worse(walk, reached, start)
            if is_too_high or is_too_far or not (moved := walk.scale(reached, key, factor)):
                break
            reached = yield from walk.visit(moved, SCAN)
            if _is_clearly_worse(walk, start, reached) and walk.rank(reached) < walk.rank(start):
                return (yield from scan_number(walk, reached, key))
    return start


def _look_below(walk: Walk, best: Overrides, key: str) -> Stage:
    """Lower the learning rate for a final value until two strides in a row are clearly worse or hopeless.

    At far too high rates, models learn the frequencies of the targets, and chance decides which of them ends best.
    """
    if walk.goal.target is not None or key != RATE or walk.domain.step_size or _has_no_effect(walk, best, key):
        return best
    reached, rises = best, 0
    for _ in range(SCANNED):
        if rises == 2 or not (lowered := walk.scale(reached, key, 1 / STRIDE)):
            break
        lowered = yield from walk.visit(lowered, SCAN)
        if walk.rank(lowered) < walk.rank(best):
            return (yield from scan_number(walk, lowered, key))
        is_rise = _is_clearly_worse(walk, lowered, reached) or not _is_scored(walk, lowered)
        rises = rises + 1 if is_rise else 0
        reached = lowered
    return best


def _is_lost(walk: Walk) -> bool:
    """Return whether no trial holds the target, or if there is none, whether none has learnt."""
    if walk.domain.step_size:
        return False
    has_succeeded = _has_learnt if walk.goal.target is None else _is_scored
    return not has_succeeded(walk, walk.history.leader)


def _is_scored(walk: Walk, setting: Overrides) -> bool:
    return all(score.ending == "scored" for score in walk.read_scores(setting))


def _has_diverged(walk: Walk, setting: Overrides) -> bool:
    return any(score.ending == "failed" for score in walk.read_scores(setting))


def _has_learnt(walk: Walk, setting: Overrides) -> bool:
    untrained = walk.goal.sign * float(np.mean([score.first for score in walk.read_scores(setting)]))
    return _exceeds_clearly(walk, untrained, walk.read_cost(setting)[-1])


def _is_clearly_worse(walk: Walk, setting: Overrides, other: Overrides) -> bool:
    if _is_scored(walk, setting) != _is_scored(walk, other):
        return _is_scored(walk, other)
    return _exceeds_clearly(walk, walk.read_cost(setting)[-1], walk.read_cost(other)[-1])


def _exceeds_clearly(walk: Walk, cost: float, other: float) -> bool:
    """Compare last values, which are signed so that less is better."""
    least = CLEAR_SCORE * (1 + other) if is_score(walk.goal.metric.name) else CLEAR_LOSS * abs(other)
    return cost > other + least


def _choose_step_size(walk: Walk, center: Overrides, groups: list[list[str]]) -> Generator[Proposal, None, str]:
    """Return the number whose fall slows training most. Near a bracket's center, last values hardly differ."""
    weights: dict[str, float] = {}
    for place, group in enumerate(groups):
        weights |= {key: 1 / PREFERENCE**place for key in group if not _has_no_effect(walk, center, key)}
    if len(weights) < 2 or walk.goal.target is None:  # where the probes would be whole runs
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
    if not tried or not _has_learnt(walk, tried):
        return False
    return walk.read_cost(tried) == walk.read_cost(center)
