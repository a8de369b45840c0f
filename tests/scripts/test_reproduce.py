"""The reproductions of published results: the deterministic ones run, and the page follows from the summaries."""

import math

import pytest

from scripts.reproduce.measuring import make_runs
from scripts.reproduce.page import PAGE, render_page
from scripts.reproduce.published import CONFIG_DIR, NAMES, PLAN, REPRODUCTIONS, ROOT, Cell, Result
from scripts.reproduce.verdicts import (
    MISSED,
    REPRODUCED,
    UNFINISHED,
    Comparison,
    compare_results,
    read_value,
)
from scripts.tools.store import Store

RESULTS = ROOT / "results" / "published" / "reproductions"
CURVE = {"updates": [0, 5, 10, 15, 20], "values": [0.5, 0.9, 0.2, None, 0.1]}


@pytest.fixture(autouse=True)
def in_the_repository(monkeypatch):
    monkeypatch.chdir(ROOT)


def test_every_experiment_file_is_planned_and_says_how_to_read_each_result():
    files = {path.stem for path in (ROOT / CONFIG_DIR / "experiment").iterdir()}
    assert files == {*NAMES, "long_training", "fedavg_synthetic"}
    for reproduction in REPRODUCTIONS.values():
        for result in (result for cell in reproduction.cells for result in cell.results):
            readings = [result.at, result.first_below, result.first_above]
            assert sum(reading is not None for reading in readings) == 1
            assert result.tolerance > 0
    assert sum(run.seconds for run in PLAN) / 2 < 45 * 60


@pytest.mark.parametrize(
    ("reading", "expected"),
    [
        ({"at": 0}, 0.5),
        ({"at": 10}, 0.2),
        ({"at": 15}, math.nan),
        ({"at": 7}, math.nan),
        ({"first_below": 0.3}, 10),
        ({"first_below": 0.1}, math.nan),
        ({"first_above": 0.9}, 5),
    ],
)
def test_values_are_read_from_the_curve(reading, expected):
    assert read_value(Result("", 0, 1, **reading), CURVE) == pytest.approx(expected, nan_ok=True)


@pytest.mark.parametrize(
    ("published", "values", "verdict"),
    [
        (46, [40, 50, 60], REPRODUCED),
        (46, [51, 50, 50], MISSED),
        (46, [41, 42, 42], MISSED),
        (46, [46, 46, math.nan], MISSED),
        (46, [46, 46], UNFINISHED),
    ],
)
def test_the_mean_of_all_seeds_decides(published, values, verdict):
    result = Result("", published, 4)
    assert Comparison(REPRODUCTIONS["fedavg_rounds"], Cell("", (), (result,)), result, values).verdict == verdict


@pytest.mark.slow
def test_the_page_follows_from_the_committed_summaries():
    pytest.importorskip("torch")
    store = Store(PLAN, RESULTS / "runs")
    lines = sum(len(path.read_text("utf-8").splitlines()) for path in (RESULTS / "runs").iterdir())
    assert len(store.made) == lines, "a summary's configuration has changed"
    assert (RESULTS / PAGE).read_text("utf-8") == render_page(store), "run `python -m scripts.reproduce --only`"


@pytest.mark.slow
@pytest.mark.parametrize(("name", "cells"), [("relaysgd", (0, 1, 3, 4, 6)), ("powersgd", (0, 1, 2))])
def test_deterministic_results_are_reproduced(tmp_path, name, cells):
    pytest.importorskip("torch")
    reproduction = REPRODUCTIONS[name]
    reproduction = reproduction._replace(cells=tuple(reproduction.cells[index] for index in cells))
    store = Store(reproduction.plan(), tmp_path / "kept")
    assert make_runs(store.missing, store, tmp_path / "runs", 1) == []
    comparisons = compare_results(reproduction, store)
    assert [row.verdict for row in comparisons] == [REPRODUCED] * len(cells), [row.values for row in comparisons]
