"""The configurations of a sweep are those that Hydra would compose one by one."""

from pathlib import Path

import pytest

from distopt.config import combine, compose
from distopt.config.combinations import labels
from distopt.errors import ConfigError

EXPERIMENT = """# @package _global_
# a question of one's own
defaults:
  - override /launcher: sim
workers: 3
hydra:
  sweeper:
    params:
      optimizer: agn,adag
      seed: 0,1
"""


@pytest.fixture
def folder(tmp_path: Path) -> str:
    """A folder with an experiment and a cluster of one's own."""
    (tmp_path / "experiment").mkdir()
    (tmp_path / "experiment" / "mine.yaml").write_text(EXPERIMENT)
    return str(tmp_path)


@pytest.mark.slow
def test_each_combination_is_composed_as_if_it_were_alone() -> None:
    given = [
        "optimizer=easgd,agn",
        "seed=range(2)",
        "local.learning_rate=0.1",
        "model.hidden=[8],[4,4]",
        "output='a,b'",
    ]
    found = combine([*given, "launcher=sim"])
    assert len(found) == 8
    assert [run.config.seed for run in found[:4]] == [0, 0, 1, 1]
    for run in found:
        assert run.config == compose(run.words)


def test_the_words_of_a_combination_have_one_value_each() -> None:
    found = combine(["workers=3", "optimizer=agn,adag", "optimizer.window=choice(5,9)"])
    words = [
        ("workers=3", f"optimizer={name}", f"optimizer.window={window}")
        for name in ("agn", "adag")
        for window in (5, 9)
    ]
    assert [run.words for run in found] == words


@pytest.mark.slow
def test_seeds_are_combinations_too() -> None:
    found = combine(["optimizer=agn,adag", "seeds=[4,7]"])
    assert [(run.config.optimizer.name, run.config.seed) for run in found] == [
        *(("agn", 4), ("agn", 7), ("adag", 4), ("adag", 7))
    ]
    assert found[0].words[-1] == "seed=4"
    assert len(combine(["seeds=[4,7]"], multirun=False)) == 2
    assert [run.config.seed for run in combine(["seeds=[3]"])] == [3]


@pytest.mark.slow
@pytest.mark.parametrize(
    ("overrides", "expected"),
    [
        ("optimizer=adag,agn optimizer.gamma=1,2", ["adag optimizer.gamma=1", "adag optimizer.gamma=2", "agn"]),
        ("optimizer=agn,adag optimizer.gamma=1,2", ["agn", "adag optimizer.gamma=1", "adag optimizer.gamma=2"]),
        ("optimizer=agn,adag ++optimizer.gamma=1 hydra.mode=MULTIRUN", ["agn", "adag optimizer.gamma=1"]),
        (
            "compression=none,topk compression.share=0.1,0.2",
            ["compression=none", "compression=topk compression.share=0.1", "compression=topk compression.share=0.2"],
        ),
    ],
)
def test_a_setting_goes_to_the_methods_that_have_it(overrides: str, expected: list[str]) -> None:
    runs = combine(overrides.split(), multirun="MULTIRUN" not in overrides)
    assert [label.removeprefix("optimizer=") for label in labels(runs)] == expected
    assert all(run.config == compose(run.words) for run in runs)


@pytest.mark.slow
def test_a_method_without_a_swept_setting_keeps_its_other_values_and_seeds(folder: str) -> None:
    runs = combine(["experiment=mine", "optimizer.gamma=1,2", "optimizer.window=3,5"], folder)
    agn = [(run.config.seed, run.config.optimizer.window) for run in runs if run.config.optimizer.name == "agn"]
    assert (agn, len(runs)) == ([(0, 3), (0, 5), (1, 3), (1, 5)], 12)


@pytest.mark.slow
@pytest.mark.parametrize(
    ("overrides", "problem"),
    [
        ("optimizer=agn,diloco optimizer.gamma=1,2", r"optimizer\.gamma: no such key; it belongs to optimizer=adag"),
        ("optimizer=agn,adag optimizer.gamma=1 optimizer.windw=1", r"^optimizer\.windw: no such key; did you mean"),
        ("model=mlp,logistic model.hidden=[8]", r"model\.hidden=\[8\] with model=logistic"),
    ],
)
def test_a_setting_that_no_method_has_is_refused_before_anything_runs(overrides: str, problem: str) -> None:
    with pytest.raises(ConfigError, match=problem):
        combine(overrides.split())


def test_a_runs_folder_is_no_folder_of_configuration_files(tmp_path: Path) -> None:
    (tmp_path / "run.json").write_text("{}")
    with pytest.raises(ConfigError, match="is a run's folder"):
        combine([], str(tmp_path), multirun=False)


def test_one_run_is_refused_a_setting_that_its_method_lacks() -> None:
    with pytest.raises(ConfigError, match=r"optimizer\.gamma: no such key"):
        combine(["optimizer=agn", "optimizer.gamma=1"], multirun=False)


@pytest.mark.slow
def test_a_budget_takes_the_place_of_the_one_that_an_experiment_sets() -> None:
    assert compose(["experiment=language"]).tokens
    found = compose(["experiment=language", "epochs=2"])
    assert (found.epochs, found.steps, found.tokens) == (2, None, None)
    found = compose(["experiment=language", "steps=7"])
    assert (found.steps, found.tokens) == (7, None)


@pytest.mark.slow
def test_of_a_choice_that_is_made_twice_the_last_one_counts() -> None:
    assert compose(["local=sgd", "local=momentum", "local.momentum=0.5"]).local.momentum == 0.5


def test_several_values_need_a_sweep() -> None:
    with pytest.raises(ConfigError, match="several values are several runs"):
        combine(["seed=0,1"], multirun=False)
    assert len(combine(["seed=0,1", "hydra.mode=MULTIRUN"], multirun=False)) == 2


@pytest.mark.slow
def test_an_experiment_says_what_is_swept_and_the_command_line_goes_first(folder: str) -> None:
    found = combine(["experiment=mine", "seed=5,6,7"], folder)
    assert [run.config.seed for run in found] == [5, 6, 7] * 2
    assert {(run.config.workers, run.config.launcher.name) for run in found} == {(3, "sim")}
    assert len(combine(["experiment=mine"], folder)) == 4


@pytest.mark.slow
def test_a_folder_of_ones_own_is_checked_as_the_packaged_files_are(folder: str) -> None:
    with pytest.raises(ConfigError, match=r"minee: no such choice; did you mean mine\?"):
        combine(["experiment=minee"], folder)
    with pytest.raises(ConfigError, match="no such folder"):
        combine([], f"{folder}/nowhere")


@pytest.mark.parametrize(
    "overrides",
    [
        ["workers=range(1000000)"],
        ["seed=shuffle(range(100000000000))"],
        ["workers=range(1,1000)", "seed=range(100)"],
        ["optimizer.window=range(0,1e6,1e-4)"],
    ],
)
def test_sweeps_that_nobody_can_mean_are_refused_at_once(overrides: list[str]) -> None:
    with pytest.raises(ConfigError, match=r"more than 10,000 runs"):
        combine(overrides)


@pytest.mark.parametrize(
    ("overrides", "told"),
    [
        (["local.learning_rate=interval(0.001,0.1)"], r"is a range for `distopt tune`; give values"),
        (["seed=range(0)"], "seed: the sweep holds no value"),
        (["name=mine", "seed=0,1"], "name=mine: several runs cannot have one name"),
    ],
)
def test_sweeps_that_cannot_be_carried_out_are_refused(overrides: list[str], told: str) -> None:
    with pytest.raises(ConfigError, match=told):
        combine(overrides)


def test_seeds_of_one_run_cannot_share_its_name() -> None:
    with pytest.raises(ConfigError, match="name=mine: several runs cannot have one name"):
        combine(["name=mine", "seeds=[0,1]"], multirun=False)


@pytest.mark.slow
def test_each_value_may_be_below_the_home_folder(monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.setenv("HOME", "/home/me")
    runs = combine(["dataset=csv", "dataset.file=~/a.csv,/b.csv,~/c.csv"])
    assert [run.config.dataset.file for run in runs] == ["/home/me/a.csv", "/b.csv", "/home/me/c.csv"]


def test_an_unknown_key_lists_only_keys_that_users_set():
    with pytest.raises(ConfigError, match="refit_preprocessing, resume"):
        compose(["foo=1"])
