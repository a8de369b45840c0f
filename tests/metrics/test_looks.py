"""The repeated signed-rank test, against SciPy and against simulated errors."""

import numpy as np
import pytest
from scipy.stats import wilcoxon

from distopt.metrics.looks import LEVEL, LOOKS, exceeds


@pytest.mark.parametrize("count", LOOKS)
def test_it_decides_as_the_exact_test_does(count):
    rng = np.random.default_rng(count)
    samples = rng.normal(1 + 2.3 / count**0.5, 1, (200, count))
    p_values = wilcoxon(samples - 1, alternative="greater", method="exact", axis=1).pvalue
    decided = np.array([exceeds(sample, 1) for sample in samples])
    assert 30 < decided.sum() < 170
    assert p_values[decided].max() <= LEVEL
    assert p_values[~decided].min() > 0.75 * LEVEL


@pytest.mark.slow
@pytest.mark.parametrize("law", ["normal", "laplace"])
def test_all_looks_together_err_in_less_than_five_percent(law):
    samples = getattr(np.random.default_rng(0), law)(size=(2500, LOOKS[-1]))
    errors = [any(exceeds(sample[:count], 0) for count in LOOKS) for sample in samples]
    assert 0.03 < np.mean(errors) < 0.05


def test_a_difference_at_the_limit_does_not_exceed_it():
    assert not exceeds(np.zeros(12), 0)
    assert not exceeds(np.array([0.0, 1, 1, 1, 1, 1]), 0)
