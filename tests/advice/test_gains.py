"""The interval of a gain: against Student's, and by simulation where the runs of a search are correlated."""

import numpy as np
import pytest
from scipy import stats

from distopt.advice import gains
from distopt.advice.gains import FASTER, SLOWER, UNDECIDED, estimate_gain

#: searches, seeds, and the standard deviation of a logarithm within a search, as on the packaged workloads
MNIST, TEXT = (2, 6, 0.2), (2, 3, 0.06)


def simulate(workloads, search_spread, factor=1.0, times=1000):
    """Return the share of experiments that call a method faster, and their median detectable gain."""
    rng = np.random.default_rng(0)
    results = [
        estimate_gain(
            [
                np.log(factor) + rng.normal(0, search_spread, (searches, 1)) + rng.normal(0, spread, (searches, seeds))
                for searches, seeds, spread in workloads
            ]
        )
        for _ in range(times)
    ]
    return np.mean([gain.verdict == FASTER for gain in results]), np.median([gain.detectable for gain in results])


@pytest.mark.slow
@pytest.mark.parametrize("workloads", [[MNIST, TEXT], [MNIST], [TEXT], [(1, 6, 0.2)], [(1, 3, 0.06)]])
def test_an_equal_method_is_rarely_called_faster(workloads):
    assert simulate(workloads, gains.SEARCH_SPREAD)[0] <= 0.05


@pytest.mark.slow
def test_searches_that_disagree_widen_the_interval():
    assert simulate([MNIST, TEXT], 1.5 * gains.SEARCH_SPREAD)[0] <= 0.05


def test_the_variance_between_searches_counts_if_it_exceeds_the_assumed_one():
    logarithms = np.array([[-0.1, 0.1], [0.9, 1.1]])
    of_seeds, of_searches = 1.04 / 3 / 4, (0.5 - 0.02 / 2) / 2
    variance = of_seeds + of_searches
    half = stats.t.ppf(0.975, 3 * (variance / of_seeds) ** 2) * variance**0.5
    np.testing.assert_allclose(np.log(estimate_gain([logarithms]).interval), [0.5, 0.5 - half, 0.5 + half])


@pytest.mark.slow
def test_the_detectable_gain_is_detected():
    _, detectable = simulate([MNIST, TEXT], gains.SEARCH_SPREAD)
    assert simulate([MNIST, TEXT], gains.SEARCH_SPREAD, 1.25)[0] >= gains.POWER
    # Somewhat less than `POWER`, since the width of the interval varies from one experiment to the next.
    assert simulate([MNIST, TEXT], gains.SEARCH_SPREAD, detectable)[0] == pytest.approx(gains.POWER, abs=0.1)


def test_without_an_effect_of_searches_the_interval_is_students(monkeypatch):
    monkeypatch.setattr(gains, "SEARCH_SPREAD", 0.0)
    logarithms = np.log([[1.2, 1.5, 0.9, 1.1, 1.4]])
    student = stats.ttest_1samp(logarithms[0], 0).confidence_interval()
    np.testing.assert_allclose(estimate_gain([logarithms]).interval, np.exp([logarithms.mean(), *student]))


@pytest.mark.parametrize(
    ("ratios", "verdict"),
    [([2, 2], FASTER), ([0.5, 0.5], SLOWER), ([1, 1], UNDECIDED), ([1.1, 1.1], UNDECIDED), ([9], UNDECIDED)],
)
def test_the_verdict_follows_from_the_interval(ratios, verdict):
    assert estimate_gain([np.log([ratios])]).verdict == verdict
