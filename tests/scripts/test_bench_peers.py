"""The comparison with peers computes its ratios the right way round, and only of equal work."""

import pytest

from distopt.config import compose, validate
from distopt.training.building import build
from scripts.bench.peers.compare import lines, overrides
from scripts.bench.peers.work import ROWS, TRAIN, Result, steady_rate, write_data
from scripts.bench.publish import peers_table

WORK = ROWS["local-thesis"]


def test_the_rate_leaves_out_the_first_quarter():
    times = [100.0, 200.0, 300.0, *(300 + 0.5 * i for i in range(1, 10))]
    assert steady_rate(WORK, times) == pytest.approx(2 * 10 / 0.5)
    with pytest.raises(ValueError, match="11 rounds instead of 12"):
        steady_rate(WORK, times[1:])


def test_above_one_distopt_is_faster_and_losses_are_bold():
    pairs = [((20.0, Result(rate, 5, 1.0)), (10.0, Result(40.0, 5, 1.1))) for rate in (50.0, 60.0, 400.0)]
    found = [*lines(WORK, pairs)]
    assert [line.value for line in found] == [1.5, 0.5]
    row = peers_table([line._asdict() for line in found]).splitlines()[-1]
    assert row.startswith(f"| {WORK.title} | PyTorch | 1.50 | 60.0 against 40.0; 1.25 to 10.00 | **0.50** |")


@pytest.mark.parametrize("theirs", [Result(1.0, 6, 1.0), Result(1.0, 5, 2.3), Result(1.0, 5, float("nan"))])
def test_unequal_work_is_refused(theirs):
    with pytest.raises(SystemExit, match="did not do the same work"):
        [*lines(WORK, [((1.0, Result(1.0, 5, 1.0)), (1.0, theirs))])]


@pytest.mark.thorough
def test_both_sides_have_the_same_models_and_samples(tmp_path, monkeypatch):
    pytest.importorskip("torch")
    from scripts.bench.peers.networks import NETWORKS

    write_data(tmp_path)
    monkeypatch.chdir(tmp_path)
    for work in ROWS.values():
        ours = build(validate(compose(overrides(work))))
        assert ours.parameters == sum(each.numel() for each in NETWORKS[work.model]().parameters())
        assert ours.dataset.size == pytest.approx(TRAIN, abs=1)
