"""Intervals over whole searches keep their level, and tiers follow from them."""

import numpy as np
import pytest

from distopt.analysis.evidence import PooledTimes, Times
from distopt.analysis.standings import Entry, Measure, rank
from distopt.metrics import tiers as module
from distopt.metrics.tiers import estimate


@pytest.mark.slow
@pytest.mark.parametrize("spreads", [[1], [1, 1, 1], [0.3, 1, 3]])
def test_the_interval_keeps_its_level_with_three_searches(spreads, monkeypatch):
    monkeypatch.setattr(module, "RESAMPLES", 500)
    rng = np.random.default_rng(1)
    found = [estimate([rng.normal(0, spread, 3) for spread in spreads]) for _ in range(600)]
    assert 0.92 <= np.mean([each.low <= 0 <= each.high for each in found]) <= 0.99


def test_one_search_has_no_interval():
    interval = estimate([np.array([1.0]), np.array([3.0])])
    assert interval.value == 2
    assert np.isnan([interval.low, interval.high]).all()


def test_a_tier_ends_before_the_first_that_is_a_tenth_slower():
    rng = np.random.default_rng(0)
    means = {"slow": 3.0, "best": 0.0, "close": 0.01, "slow too": 3.01, "last": 6.0}
    entries = []
    for name, mean in means.items():
        log_times = [mean + offset + rng.permutation([-0.1, 0, 0.1]) for offset in (0, 10, 20)]
        strata = [[Times([{0: time} for time in np.exp(workload)])] for workload in log_times]
        entries.append(Entry(name, PooledTimes(strata)))
    standings = rank(Measure("loss", "lower", 1), entries)
    found = {place.name: place for place in standings.places}
    assert {name: each.tier for name, each in found.items()} == {
        "best": 1,
        "close": 1,
        "slow": 2,
        "slow too": 2,
        "last": 3,
    }
    assert np.log(found["last"].gap.interval.value) == pytest.approx(6, abs=0.2)
