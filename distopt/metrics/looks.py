"""A test of paired differences that may be repeated while pairs are added.

It is Wilcoxon's signed-rank test. Unlike a t-test it is monotonic: a worse run never strengthens its method's lead.
Each look has the same level, as in Pocock's design, and all four together err in less than 5 % of the cases.

Sources: F. Wilcoxon, "Individual Comparisons by Ranking Methods", 1945. S. Pocock, "Group Sequential Methods in the
Design and Analysis of Clinical Trials", 1977.
"""

import numpy as np
import scipy

from distopt.metrics.statistics import FEWEST, Array

LOOKS = (FEWEST, 12, 24, 48)  # numbers of seeds
LEVEL = 2.0**-FEWEST  # one-sided; the chance that all differences of the first look exceed their median


def exceeds(differences: Array, limit: float) -> bool:
    """Return whether the center of differences is significantly above a limit. Of few differences, all must be."""
    excess = np.sort(differences - limit)
    count = excess.size
    ordered_pairs = np.searchsorted(excess, -excess, side="right").sum()  # whose sum is not above the limit
    statistic = (ordered_pairs + (excess <= 0).sum()) / 2
    mean, variance = count * (count + 1) / 4, count * (count + 1) * (2 * count + 1) / 24
    critical = mean - 0.5 + scipy.special.ndtri(LEVEL) * np.sqrt(variance)
    return bool(statistic <= max(critical, 0))
