"""The scan over all packaged methods."""

from itertools import count

import pytest

from distopt.config import compose, validate
from distopt.optimizers.robust.folds import FOLDS
from distopt.training.building import outline
from distopt.training.plan.shapes import shapes
from scripts.bench import scan


def test_the_methods_come_from_the_registries():
    assert scan.list_methods("fold") == [f"fold={name}" for name in sorted(FOLDS)]
    assert "topology=ring optimizer=dpsgd" in scan.list_methods("topology")


@pytest.mark.slow
@pytest.mark.parametrize(
    ("size", "parameters", "arrays"), [("base", 1e5, 6), ("parameters", 1e6, 6), ("arrays", 1e5, 60)]
)
def test_a_size_is_what_its_title_says(size, parameters, arrays):
    experiment = outline(validate(compose(scan.list_overrides(scan.SIZES[size][1]))))
    assert experiment.problem.parameters == pytest.approx(parameters, rel=0.02)
    assert sum(map(len, shapes(experiment).params.values())) == arrays


def test_each_slow_method_is_published_with_its_worst_size_or_else_the_slowest():
    times = [("a", "base", 12), ("a", "workers", 14), ("b", "base", 10), ("c", "arrays", 20), ("b", "arrays", 4)]
    rows = [{"method": method, "size": size, "ms": [ms], "plain_ms": [2]} for method, size, ms in times]
    assert [line.what for line in scan.select_worst(rows)] == ["`c`, 60 arrays", "`a`, 160 workers"]
    assert [line.values for line in scan.select_worst([rows[4], rows[2]])] == [[10]]
    watched = {"method": "optimizer=ace", "size": "base", "ms": [3], "plain_ms": [2]}
    assert [line.values for line in scan.select_worst([*rows, watched])] == [[20], [14], [3]]


@pytest.mark.slow
def test_a_round_has_a_step_of_every_worker_also_without_a_barrier():
    overrides = "optimizer=downpour workers=3 model.hidden=[4] optimizer.window=2"
    assert next(scan.time_rounds(overrides, count().__next__)) == 1e3 * 3 / 4  # one tick for two commits of two steps
