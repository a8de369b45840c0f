"""Attackers and robust folds in every launcher: the same bits, and no run that hides them."""

from pathlib import Path

import numpy as np
import pytest

import distopt
from distopt.report.comparison.compare import compare_runs
from distopt.report.figures.attackers import attackers_figure
from distopt.runs.results import Run
from tests.launchers.records import assert_same

pytestmark = pytest.mark.slow

SMALL = ["optimizer=averaging", "workers=5", "epochs=2", "evaluate.points=2", "dataset=digits", "model=logistic"]
LIARS = ["fold=trimmed_mean", "attack=noise", "attack.attackers=1"]


def run(folder: Path, *overrides: str) -> Run:
    return distopt.run([*SMALL, f"output={folder}", *overrides])


def center(finished: Run) -> dict[str, np.ndarray]:
    with np.load(finished.folder / "model.npz") as model:
        return {name: model[name] for name in model.files}


def assert_equal(a: Run, b: Run) -> None:
    assert {name: array.tobytes() for name, array in center(a).items()} == {
        name: array.tobytes() for name, array in center(b).items()
    }
    assert_same(a.commits, b.commits, ["worker", "update", "attacker", "fold_distance", "commit_norm"])


def test_virtual_time_gives_the_same_with_both_engines_and_in_a_replay(tmp_path: Path) -> None:
    one, many = (run(tmp_path, *LIARS, "launcher=sim", f"launcher.width={width}") for width in (1, 16))
    assert one.commits["attacker"].tolist() == [1, 0, 0, 0, 0] * (len(one.commits) // 5)
    assert one.info["attackers"] == [0]
    for name, array in center(one).items():
        np.testing.assert_allclose(array, center(many)[name], atol=1e-5)
    assert_equal(one, run(tmp_path, *LIARS, "launcher=replay", f"launcher.trace={one.folder}"))


def test_the_figure_has_a_line_per_fold(tmp_path: Path) -> None:
    learning = ["launcher=sim", "epochs=5", "local.learning_rate=0.03"]
    runs = [
        run(tmp_path, *learning, f"fold={fold}", "attack=sign_flip", f"attack.attackers={count}")
        for fold in ("mean", "median")
        for count in (0, 1)
    ]
    ((group, rows),) = compare_runs(runs).parts
    labels = [configuration.label for configuration in group.configurations]
    assert "averaging attackers=1 fold=median" in labels
    figure = attackers_figure(group, rows)
    assert figure is not None
    (axes,) = figure.axes
    lines = {container.get_label(): container[0].get_ydata() for container in axes.containers}
    assert lines["mean"][1] < lines["mean"][0] - 0.2
    assert lines["median"][1] > lines["median"][0] - 0.2
