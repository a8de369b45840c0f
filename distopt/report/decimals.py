"""Numbers that stand in one table, with the same number of decimals."""

import math
from collections.abc import Sequence
from statistics import median

from distopt.metrics.statistics import Interval
from distopt.schema.costs import COSTS, TIME, Axis

MOST_DECIMALS = 6  # numbers that need more all get an exponent
OUTLIER = 1e6  # from here on a number gets an exponent, as that of an unstable run does
BYTES = {1000**power: unit for power, unit in enumerate(("B", "kB", "MB", "GB", "TB", "PB"))}
COUNTS = {10**6: "million", 10**9: "billion"}
TIED = "a mean has no interval if most of its seeds end at the same value"


def is_tied(mean: Interval, seeds: int) -> bool:
    """Return whether a mean lacks an interval although it has the seeds for one."""
    return seeds > 1 and math.isfinite(mean.value) and math.isnan(mean.low)


def format_means(means: Sequence[Interval]) -> list[str]:
    """Return each mean as `0.975 ± 0.003`, to two digits of the typical interval or else four of the typical mean."""
    halves = [(mean.high - mean.low) / 2 for mean in means]
    decimals = _count_decimals([mean.value for mean in means], halves, digits=4)
    cells = []
    for mean, half in zip(means, halves, strict=True):
        cell = _format_number(mean.value, decimals)
        has_interval = math.isfinite(mean.value) and not math.isnan(half)
        cells.append(f"{cell} ± {_format_number(half, decimals)}" if has_interval else cell)
    return cells


def format_costs(costs: Sequence[Interval], axis: Axis) -> list[str]:
    """Return medians in one unit that suits the least of them, as in `15.0 [14.1, 16.2] MB`."""
    least = min((cost.value for cost in costs if 1 <= cost.value < math.inf), default=1)
    units = {} if axis == TIME else BYTES if COSTS[axis].is_traffic else COUNTS
    size = max((size for size in units if size <= least), default=1)
    scaled = [Interval(*(end / size for end in cost)) for cost in costs]
    cells = format_medians(scaled, is_count=size == 1 and axis != TIME)
    pairs = zip(cells, costs, strict=True)
    return [f"{cell} {units[size]}" if size in units and cost.value < math.inf else cell for cell, cost in pairs]


def format_medians(medians: Sequence[Interval], *, is_count: bool = False) -> list[str]:
    """Return each median as `1.31 [0.89, 2.11]`, to three digits of the typical one. A whole count has no decimals."""
    decimals = _count_decimals([each.value for each in medians], [math.nan] * len(medians), digits=3)

    def spell(number: float) -> str:
        if is_count and number % 1 == 0:
            return _format_number(number, 0)
        if is_count and number % 1 == 0.5:  # the median of an even number of counts
            return _format_number(number, 1)
        return _format_number(number, decimals)

    cells = []
    for each in medians:
        value, low, high = map(spell, each)
        has_interval = math.isfinite(each.low) and not math.isnan(each.high)
        cells.append(f"{value} [{low}, {high}]" if has_interval else value)
    return cells


def _count_decimals(values: Sequence[float], halves: Sequence[float], digits: int) -> int:
    """Return the decimals for some values, which leave two digits to each that its interval tells from 0."""
    ordinary = [(abs(value), half) for value, half in zip(values, halves, strict=True) if 0 < abs(value) < OUTLIER]
    if not ordinary:
        return 0
    decimals = _find_decimal(median(size for size, _ in ordinary), digits)
    if spreads := [half for _, half in ordinary if 0 < half < math.inf]:
        decimals = min(decimals, _find_decimal(median(spreads), 2))
    needed = [_find_decimal(size, 2) for size, half in ordinary if not size <= half]
    return max(0, decimals, *needed)


def _find_decimal(size: float, digit: int) -> int:
    """Return the decimal place of a number's n-th significant digit."""
    return digit - 1 - math.floor(math.log10(size))


def _format_number(number: float, decimals: int) -> str:
    if math.isnan(number):
        return "–"
    if math.isinf(number):
        return "∞" if number > 0 else "-∞"
    if decimals > MOST_DECIMALS or abs(number) >= OUTLIER:
        return f"{number:.2e}"
    return f"{number:,.{decimals}f}"
