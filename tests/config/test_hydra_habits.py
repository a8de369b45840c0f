"""A primary configuration of one's own, and sweeps over experiments."""

import pytest

from distopt.config import combine
from distopt.errors import ConfigError

pytestmark = pytest.mark.slow


@pytest.mark.parametrize("multirun", [False, True])
@pytest.mark.parametrize("overrides", ["", "launcher=sim", "+launcher=sim", "seed=1"])
def test_a_small_primary_configuration_is_told_to_include_the_defaults(tmp_path, overrides, multirun):
    (tmp_path / "mine.yaml").write_text("workers: 2\n")
    with pytest.raises(ConfigError, match=r"--config-name=mine: has no optimizer.*`defaults: \[config, _self_\]`"):
        combine(overrides, str(tmp_path), "mine", multirun=multirun)


def test_that_remedy_works(tmp_path):
    (tmp_path / "mine.yaml").write_text("defaults: [config, _self_]\nworkers: 2\n")
    (run,) = combine("launcher=sim", str(tmp_path), "mine")
    assert (run.config.workers, run.config.launcher.name) == (2, "sim")


@pytest.mark.parametrize(
    ("overrides", "expected"),
    [
        ("experiment=one,two", [(2, 1), (2, 2), (3, 5), (3, 6)]),
        ("experiment=one,plain", [(2, 1), (2, 2), (8, 0)]),
        ("experiment=one,two seed=9", [(2, 9), (3, 9)]),
        ("seed=1,2 experiment=plain,other", [(8, 1), (9, 1), (8, 2), (9, 2)]),
    ],
)
def test_swept_experiments_keep_their_sweeps(tmp_path, overrides, expected):
    (tmp_path / "experiment").mkdir()
    for name, workers, seeds in (("one", 2, "1,2"), ("two", 3, "5,6"), ("plain", 8, ""), ("other", 9, "")):
        sweep = seeds and f"hydra:\n  sweeper:\n    params:\n      seed: {seeds}\n"
        (tmp_path / "experiment" / f"{name}.yaml").write_text(f"# @package _global_\nworkers: {workers}\n{sweep}")
    assert [(run.config.workers, run.config.seed) for run in combine(overrides, str(tmp_path))] == expected
