"""What a search for a final value could still gain: within its brackets, and where noise has hidden the way."""

import math
from collections.abc import Iterator, Sequence
from contextlib import suppress

import numpy as np

from distopt.analysis.goal import Goal
from distopt.analysis.tuning.tuned import Trial, ranked
from distopt.schema.overrides import Overrides

NOISY = 2.0  # standard deviations of the noise between trials, by which a search may miss its best setting
COMPARED = 4  # best trials, whose seeds tell that noise
Line = list[tuple[float, float]]  # the values of one number in trials that agree in all else, each with its cost


def estimate_remaining_gain(trials: Sequence[Trial], goal: Goal) -> float:
    """Return the allowance for noise, and for each number the gain within the bracket around its lowest cost."""
    gain = NOISY * _measure_noise(trials, goal)
    seeds = min((len(trial.scores) for trial in trials if math.isfinite(goal.value(trial.scores))), default=1)
    trials = [Trial(setting, scores[:seeds]) for setting, scores in trials]
    for key in dict.fromkeys(key for trial in trials for key in trial.setting):
        brackets = filter(None, map(_find_bracket, _list_lines(trials, key, goal)))
        if bracket := min(brackets, key=lambda points: points[1][1], default=None):
            gain += _estimate_gain(bracket)
    return gain


def _measure_noise(trials: Sequence[Trial], goal: Goal) -> float:
    """Return how much the best trials with most seeds vary, apart from what their settings and their seeds explain."""
    scored = [trial for trial in ranked(trials, goal) if math.isfinite(goal.value(trial.scores))]
    seeds = max((len(trial.scores) for trial in scored), default=0)
    repeated = [trial for trial in scored if len(trial.scores) == seeds][:COMPARED]
    if seeds < 2 or len(repeated) < 2:
        return 0.0
    values = np.zeros((len(repeated), seeds))
    for row, trial in zip(values, repeated, strict=True):
        row[:] = [score.value for score in trial.scores]
    residuals = values - values.mean(0) - values.mean(1, keepdims=True) + values.mean()
    return float(np.sqrt((residuals**2).sum() / ((len(repeated) - 1) * (seeds - 1))))


def _list_lines(trials: Sequence[Trial], key: str, goal: Goal) -> Iterator[Line]:
    lines: dict[Overrides, Line] = {}
    for setting, scores in trials:
        with suppress(KeyError, ValueError):  # the setting lacks the key, or its value is a word
            point = float(setting[key]), goal.sign * goal.value(scores)
            lines.setdefault(setting.filter(lambda other: other != key), []).append(point)
    return map(sorted, lines.values())


def _find_bracket(line: Line) -> Line | None:
    """Return the best point between its neighbours; None if it is at an end."""
    best = min(range(len(line)), key=lambda i: line[i][1])
    return line[best - 1 : best + 2] if 0 < best < len(line) - 1 and math.isfinite(line[best][1]) else None


def _estimate_gain(bracket: Line) -> float:
    """Return how far a parabola dips below the middle point.

    It is at most the rise to the better neighbour, so that a run beyond the edge of stability excuses nothing.
    """
    values, costs = np.array(bracket).T
    least_rise = float(min(costs[0], costs[2]) - costs[1])
    if not np.isfinite([*values, *costs]).all() or least_rise <= 0:
        return 0.0
    places = np.log(values) if values[0] > 0 else values
    curvature, slope, _ = np.polyfit(places - places[1], costs - costs[1], 2)
    return min(float(slope**2 / (4 * curvature)), least_rise)
