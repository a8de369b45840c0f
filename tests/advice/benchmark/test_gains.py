"""The gain over a rival: against the rule of all searches, against SciPy, and by simulation."""

import numpy as np
import pytest
from scipy import stats

from distopt.advice.benchmark_analysis.verdict import FASTER, SLOWER, UNDECIDED, pool_gains
from distopt.analysis.evidence import Times

#: searches, seeds, and the standard deviation of a logarithm within a search, as on the packaged workloads
MNIST, TEXT = (2, 6, 0.2), (2, 3, 0.06)


def simulate(workloads, search_spread, factor=1.0, times=500):
    """Return the share of experiments that call a method faster."""
    rng = np.random.default_rng(0)

    def draw(searches, seeds, spread):
        return np.ravel(
            rng.normal(np.log(factor), search_spread, (searches, 1)) + rng.normal(0, spread, (searches, seeds))
        )

    return np.mean([pool_gains([draw(*each) for each in workloads]).verdict == FASTER for _ in range(times)])


@pytest.mark.slow
@pytest.mark.parametrize("workloads", [[MNIST, TEXT], [MNIST], [TEXT], [(1, 6, 0.2)], [(1, 6, 0.2), (1, 3, 0.06)]])
def test_an_equal_method_is_rarely_called_faster_also_if_searches_disagree(workloads):
    assert simulate(workloads, search_spread=0.2) <= 0.05


@pytest.mark.slow
def test_a_method_that_is_half_as_fast_again_is_called_faster():
    assert simulate([MNIST, TEXT], search_spread=0.1, factor=1.5) >= 0.9


def test_a_method_is_faster_or_slower_exactly_where_a_tuning_calls_one_side_behind():
    rng, seen = np.random.default_rng(0), set()
    for _ in range(100):
        logarithms = rng.normal(rng.uniform(-0.6, 0.6), 0.2, rng.integers(4, 19))
        rival, method = (
            Times([dict(enumerate(np.exp(logarithms)))]),
            Times([dict.fromkeys(range(logarithms.size), 1.0)]),
        )
        verdict = pool_gains([logarithms]).verdict
        assert (verdict == FASTER) == (rival.compare(method).verdict == "behind")
        assert (verdict == SLOWER) == (method.compare(rival).verdict == "behind")
        seen.add(verdict)
    assert seen == {FASTER, SLOWER, UNDECIDED}


def test_the_interval_ends_where_wilcoxons_test_does_beyond_the_allowance():
    logarithms = np.random.default_rng(1).normal(0.3, 0.2, 18)
    _, low, high = pool_gains([logarithms]).interval

    def rejects(ratio, side):
        return (
            stats.wilcoxon(logarithms - np.log(ratio), alternative=side, method="approx", correction=True).pvalue
            <= 1 / 64
        )

    assert [rejects(low * 1.24 * step, "greater") for step in (0.9999, 1.0001)] == [True, False]
    assert [rejects(high / 1.24 * step, "less") for step in (0.9999, 1.0001)] == [False, True]


def test_the_detectable_gain_is_where_the_verdict_turns():
    logarithms = np.log([0.7, 0.9, 1, 1.1, 1.2, 1.5])
    gain = pool_gains([logarithms])
    needed = logarithms + np.log(gain.detectable / gain.interval.value)
    assert [pool_gains([needed + step]).verdict for step in (-1e-6, 1e-6)] == [UNDECIDED, FASTER]


def test_workloads_with_unlike_gains_weigh_the_same_and_add_no_spread():
    gain = pool_gains([np.log([8.0] * 6), np.log([0.5] * 3)])
    np.testing.assert_allclose(gain.interval, [2, 2 / 1.24, 2 * 1.24])
