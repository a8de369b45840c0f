"""The moves of a search for a final value, which cannot afford to adapt the learning rate after each one.

Learning rates and momenta multiply to the length of a step, so good settings lie on a ridge. A move stays near it by
changing the step size too, by the square root of what the moved number does to that length.
"""

from distopt.config.spaces import Range
from distopt.schema.overrides import Overrides
from distopt.search.tuning.refine import RATE
from distopt.search.tuning.starts import STRIDE
from distopt.search.tuning.walk import Stage, Walk
from distopt.settings import MOMENTA, is_step_size


def lies_on_ridge(walk: Walk, setting: Overrides, key: str) -> bool:
    """Return whether a number is a step size or a momentum with a range, in a search for a final value."""
    if walk.goal.target is not None or not isinstance(walk.domain.select_space(setting).get(key), Range):
        return False
    value = float(setting[key])
    return (is_step_size(key) and value > 0) or (_is_momentum(key) and 0 <= value < 1)


def _is_momentum(key: str) -> bool:
    return bool(MOMENTA.search(key.rpartition(".")[2]))


def follow_ridge(walk: Walk, best: Overrides, key: str, factor: float, step_size: str) -> Stage:
    """Move a number by a factor for as long as that gains; of a momentum m, the factor is that of 1 / (1 - m)."""
    while moved := _move(walk, best, key, factor):
        is_average = _is_momentum(key) and "momentum" not in key  # as Adam's b1, which leaves a step's length alone
        if not is_average:
            growth = _read_gain(moved, key) / _read_gain(best, key)
            moved = walk.scale(moved, step_size, growth**-0.5) or moved
        moved = yield from walk.visit(moved, "ridge")
        if walk.rank(moved) >= walk.rank(best):
            break
        best = moved
    return best


def _read_gain(setting: Overrides, key: str) -> float:
    return 1 / (1 - float(setting[key])) if _is_momentum(key) else float(setting[key])


def _move(walk: Walk, setting: Overrides, key: str, factor: float) -> Overrides | None:
    if not _is_momentum(key):
        return walk.scale(setting, key, factor)
    momentum = max(0.0, 1 - 1 / (factor * _read_gain(setting, key)))
    moved = setting.merge({key: f"{momentum:.3g}"})
    return moved if float(moved[key]) not in (float(setting[key]), 1) and walk.domain.accepts(moved) else None


def restore_rate(walk: Walk, start: Overrides, best: Overrides, key: str) -> Stage:
    """Raise the inner learning rate at the cost of another step size, if it has not risen from its start.

    That may have made up for a far too high one. Where inner steps are short, only the product of the two counts, so
    no small move would show the way back.
    """
    growth = STRIDE * float(start[RATE]) / float(best[RATE])
    raised = walk.scale(best, RATE, growth) if growth >= STRIDE else None
    if not (raised and (moved := walk.scale(raised, key, 1 / growth))):
        return best
    moved = yield from walk.visit(moved, "ridge")
    return min(best, (yield from walk.follow(moved, RATE, STRIDE, "ridge")), key=walk.rank)
