"""The comparison with peers computes its ratios the right way round, and only of equal work."""

import json
import shutil
from pathlib import Path

import pytest

from distopt.config import compose, validate
from distopt.training.building import build
from scripts.bench import __main__ as bench
from scripts.bench import publish
from scripts.bench.peers.compare import measures, overrides
from scripts.bench.peers.work import ROWS, TRAIN, Result, steady_rate, write_data
from scripts.bench.tools import Measure

WORK = ROWS["local-thesis"]


def test_the_rate_leaves_out_the_first_quarter():
    times = [100.0, 200.0, 300.0, *(300 + 0.5 * i for i in range(1, 10))]
    assert steady_rate(WORK, times) == pytest.approx(2 * 10 / 0.5)
    with pytest.raises(ValueError, match="11 rounds instead of 12"):
        steady_rate(WORK, times[1:])


def test_the_ratio_is_that_of_the_figures_beside_it():
    ours = [(20.0, Result(rate, 5, 1.0)) for rate in (50.0, 60.04, 400.0)]
    theirs = [(10.0, Result(rate, 5, 1.1)) for rate in (10.0, 80.0, 40.0)]
    rate, _ = measures(WORK, ours, "PyTorch", theirs)
    assert publish.row(rate).endswith("| 60.0 steps/s (50.0 to 400) | PyTorch | 40.0 steps/s (10.0 to 80.0) | 1.50 |")


def test_the_pages_show_what_was_measured():
    for file, text in publish.pages(json.loads(publish.MEASURED.read_text())).items():
        assert file.read_text(encoding="utf-8") == text, "run `python -m scripts.bench.publish`"


@pytest.mark.slow
def test_rows_are_saved_one_by_one_and_a_second_call_measures_what_failed(tmp_path, monkeypatch):
    monkeypatch.setattr(publish, "MEASURED", Path(shutil.copy(publish.MEASURED, tmp_path)))
    divisors = iter([0, 4, 2])
    rows = {key: lambda data, key=key: [Measure(key, "s", [1 / next(divisors)])] for key in ("sim/a", "sim/b")}
    monkeypatch.setattr(bench, "ROWS", rows)
    assert bench.main(["--publish"]) == 1
    assert json.loads(publish.MEASURED.read_text())["pending"] == ["sim/a"]
    assert bench.main(["--publish"]) == 0
    assert "| sim/a | 0.500 s |  |  |  |\n| sim/b | 0.250 s |" in (tmp_path / "table.md").read_text()


@pytest.mark.parametrize("theirs", [Result(1.0, 6, 1.0), Result(1.0, 5, 2.3), Result(1.0, 5, float("nan"))])
def test_unequal_work_is_refused(theirs):
    with pytest.raises(SystemExit, match="did not do the same work"):
        [*measures(WORK, [(1.0, Result(1.0, 5, 1.0))], "PyTorch", [(1.0, theirs)])]


@pytest.mark.slow
def test_both_sides_have_the_same_models_and_samples(tmp_path, monkeypatch):
    pytest.importorskip("torch")
    from scripts.bench.peers.networks import NETWORKS

    write_data(tmp_path)
    monkeypatch.chdir(tmp_path)
    for work in ROWS.values():
        ours = build(validate(compose(overrides(work))))
        assert ours.problem.parameters == sum(each.numel() for each in NETWORKS[work.model]().parameters())
        assert ours.problem.dataset.size == pytest.approx(TRAIN, abs=1)
