"""Every test and interval keeps its level under the null hypothesis, with few seeds and a discrete metric."""

import numpy as np
import pytest

from distopt.metrics import statistics
from distopt.metrics.convergence import Curve
from distopt.metrics.efficiency import matrix
from distopt.metrics.momentum import implicit_momentum

DRAWS = 2000
LEVEL = 0.05 + 3 * np.sqrt(0.05 * 0.95 / DRAWS)  # with the error of the simulation
SEEDS = pytest.mark.parametrize("seeds", [2, 3, 5, 6])


def misses(intervals, truth):
    """Return the share of intervals that exclude the truth; one that is not printed claims nothing."""
    return np.mean([low > truth or high < truth for _, low, high in intervals])


def accuracies(samples, chance, *shape):
    return np.random.default_rng(0).binomial(samples, chance, (DRAWS, *shape)).astype(np.float32) / samples


@pytest.mark.slow
@SEEDS
@pytest.mark.parametrize(("samples", "chance"), [(359, 0.9), (359, 0.99), (30, 0.98)])
def test_means_and_paired_differences_of_accuracies(seeds, samples, chance):
    drawn = accuracies(samples, chance, 2, seeds)
    differences = [statistics.paired_difference(a, b) for a, b in drawn]
    assert misses(map(statistics.mean_interval, drawn[:, 0]), chance) <= LEVEL
    assert misses(differences, 0) <= LEVEL
    assert np.isfinite([difference.low for difference in differences]).mean() > 0.4


@pytest.mark.slow
@SEEDS
def test_medians_and_ratios_of_times_on_a_grid(seeds):
    drawn = np.random.default_rng(0).integers(1, 42, (DRAWS, 2, seeds)).astype(float)
    drawn[drawn > 38] = np.inf
    medians = [statistics.median_interval(a) for a, _ in drawn]
    assert {bool(np.isnan(each.low)) for each in medians} == {seeds < 6}
    assert misses(medians, 21) <= LEVEL
    assert misses((statistics.median_ratio_interval(a, b) for a, b in drawn), 1) <= LEVEL


@pytest.mark.slow
@SEEDS
def test_temporal_efficiency(seeds):
    def efficiency(pair):
        curves = [[Curve(np.array([0.0, 1.0]), np.array([0.1, final])) for final in each] for each in pair]
        return matrix(curves, [range(seeds)] * 2)[:, 0, 1]

    assert misses(map(efficiency, accuracies(359, 0.97, 2, seeds)), 1) <= LEVEL


@pytest.mark.slow
@SEEDS
def test_implicit_momentum_of_sgd(seeds):
    noise, curvature = np.random.default_rng(0).choice([-0.03, 0.03], (DRAWS, seeds, 41, 2)), np.array([1.0, 3.0])
    x = np.ones(noise.shape)
    for t in range(40):
        x[:, :, t + 1] = (1 - 0.05 * curvature) * x[:, :, t] + noise[:, :, t]
    assert misses((implicit_momentum(each, curvature * each).momentum for each in x), 0) <= LEVEL


@pytest.mark.parametrize("dtype", [np.float32, np.float64])
def test_seeds_that_differ_by_the_same_samples_give_no_interval(dtype):
    difference = statistics.paired_difference(dtype([340, 331]) / 359, dtype([336, 327]) / 359)
    assert difference.value == pytest.approx(4 / 359, rel=1e-4)
    assert np.isnan([difference.low, difference.high]).all()
