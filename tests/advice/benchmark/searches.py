"""A benchmark's searches with given curves."""

from distopt.advice.benchmark_analysis.searches import Problem, Result, Searched
from distopt.advice.curves import LearningCurve
from distopt.advice.result import RETIMED

PROBLEM, RATIOS = Problem("loss", "lower", 1.0, 4, 10, None), (1.0, 30.0)


def make_result(window, paces, crossings, easy=None, basis=RETIMED):
    """Curves that reach 2.0 at `easy`, by default half way, and 1.0 at a crossing; None: never."""
    curves = [
        LearningCurve(seed, [easy or x / 2, x, 2 * x], [2.0, 1.0, 0.9]) if x else LearningCurve(seed, [9], [3.0])
        for seed, x in enumerate(crossings)
    ]
    return Result(window, f"optimizer.window={window}", basis, {"equal": paces}, curves, 2)


def make_search(label, search, *results):
    return Searched("toy", label, search, PROBLEM, 0, (), results)
