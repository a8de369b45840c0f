"""The labels of logarithmic axes: at least three, whatever the range."""

import math
from collections.abc import Sequence

from matplotlib.axis import Axis
from matplotlib.ticker import LogLocator, MaxNLocator, NullFormatter, NullLocator

FEWEST, MOST = 3, 5  # round values; more would touch in a narrow panel
DIGITS = ((1, 2, 5), (1, 3), (1,))  # times the powers of ten, from the finest ticks to the coarsest


def label_logarithmic(axis: Axis, marks: Sequence[float] = ()) -> None:
    """Label a logarithmic axis at `marks`, such as the values of a setting, or at round values if these are few."""
    axis.set_major_locator(RoundLocator(marks))
    axis.set_major_formatter("{x:g}")
    axis.set_minor_formatter(NullFormatter())
    if len(marks) >= FEWEST:
        axis.set_minor_locator(NullLocator())


class RoundLocator(LogLocator):
    """Places ticks for the range that an axis has when it is drawn."""

    def __init__(self, marks: Sequence[float]) -> None:
        super().__init__()
        self._marks = marks

    def tick_values(self, vmin: float, vmax: float) -> Sequence[float]:
        """Return the ticks within a range."""
        low, high = sorted((vmin, vmax))
        for ticks in (self._marks, _list_round_values(low, high)):
            shown = [tick for tick in ticks if low <= tick <= high]
            if len(shown) >= FEWEST:
                return shown
        evenly = MaxNLocator(MOST - 1, steps=[1, 2, 2.5, 5, 10], min_n_ticks=FEWEST).tick_values(low, high)
        return [tick for tick in evenly if tick > 0]


def _list_round_values(low: float, high: float) -> list[float]:
    """Return the finest round values in a range of which there are at most `MOST`."""
    powers = range(math.floor(math.log10(low)), math.floor(math.log10(high)) + 1)
    for digits in DIGITS:
        values = [float(f"{digit}e{power}") for power in powers for digit in digits]
        values = [value for value in values if low <= value <= high]
        if len(values) <= MOST:
            return values
    return values[:: math.ceil(len(values) / MOST)]
