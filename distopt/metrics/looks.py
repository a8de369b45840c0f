"""A test of paired differences that may be repeated while pairs are added.

It is Wilcoxon's signed-rank test. Unlike a t-test it is monotonic: a worse run never strengthens its method's lead.
Each look has the same level, as in Pocock's design, and all four together err in less than 5 % of the cases.
That assumes differences that are symmetric around their median, which many misses or collapses of one method are not.

Sources: F. Wilcoxon, "Individual Comparisons by Ranking Methods", 1945. S. Pocock, "Group Sequential Methods in the
Design and Analysis of Clinical Trials", 1977.
"""

import numpy as np
import scipy

from distopt.metrics.statistics import FEWEST, Array

LOOKS = (FEWEST, 12, 24, 48)  # numbers of seeds
LEVEL = 2.0**-FEWEST  # one-sided; the chance that all differences of the first look exceed their median
EARLY, EARLY_LEVEL = 3, 0.005  # the fewest seeds of Student's test before the first look, and its one-sided level


def compute_early_p_value(differences: Array, limit: float, least_noise: float) -> float:
    """Return the p-value of Student's test of a mean above a limit; few values may agree by chance, hence the floor."""
    if differences.size < EARLY or not np.isfinite(differences).all():
        return float("nan")
    noise = max(differences.std(ddof=1), least_noise, np.finfo(float).tiny)
    statistic = (differences.mean() - limit) / noise * np.sqrt(differences.size)
    return float(scipy.special.stdtr(differences.size - 1, -statistic))


def compute_p_value(differences: Array, limit: float) -> float:
    """Return the one-sided p-value of a center above a limit: exact if all are above it, and else slightly too high."""
    excess = np.sort(differences - limit)
    count = excess.size
    ordered_pairs = np.searchsorted(excess, -excess, side="right").sum()  # whose sum is not above the limit
    statistic = (ordered_pairs + (excess <= 0).sum()) / 2
    mean, variance = count * (count + 1) / 4, count * (count + 1) * (2 * count + 1) / 24
    return float(scipy.special.ndtr((statistic + 0.5 - mean) / np.sqrt(variance))) if statistic else 2.0**-count


def exceeds(differences: Array, limit: float) -> bool:
    """Return whether the center of differences is significantly above a limit."""
    return compute_p_value(differences, limit) <= LEVEL


def find_limit(differences: Array) -> float:
    """Return the limit up to which `exceeds` holds, for `FEWEST` differences or more."""

    def sign(limit: float) -> int:
        return -1 if exceeds(differences, limit) else 1

    return float(scipy.optimize.bisect(sign, differences.min() - 1, differences.max() + 1))
