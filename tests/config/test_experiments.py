"""The packaged experiments: each composes with all it sweeps, and its smallest version runs."""

import re
from pathlib import Path

import pytest

import distopt
from distopt import config as configuration
from distopt import datasets
from distopt.config import choices, combine, compose, validate
from distopt.config.combinations import _values
from distopt.config.overrides import base, parse
from distopt.config.resolvers import first_found
from distopt.errors import ConfigError
from distopt.settings import flat

EXPERIMENTS = choices("experiment")
OFFLINE = [name for name in EXPERIMENTS if not name.startswith(("finetune", "pretrain"))]  # these have own tests
TINY = ["epochs=0.1", "evaluate.points=1"]
SMALL_DATA = ["dataset=digits", "model=logistic", "batch_size=32"]


def smallest(name: str) -> list[str]:
    data = compose([f"experiment={name}"]).dataset
    analytic = data.name == "none"
    if "context" in data:  # a text
        return [f"experiment={name}", "tokens=20000", "evaluate.points=1"]
    if name.startswith("study/"):  # their models need their data
        installed = ["dataset.name=fashion_mnist"] if data.name == "mnist" else []  # the same shapes, and no download
        return [f"experiment={name}", *installed, "steps=10", "evaluate.points=1"]
    if name == "mcmahan":  # it sets the layers of its model
        return [f"experiment={name}", "dataset=digits", *TINY]
    if name.startswith("distillation"):
        return [f"experiment={name}", "teacher=null", *TINY]
    return [f"experiment={name}", *(["stop.updates=2"] if analytic else [*SMALL_DATA, *TINY])]


def test_there_are_the_experiments_that_the_documentation_names() -> None:
    assert {"compare", "scaling", "grid", "stragglers", "bandwidth"} <= set(EXPERIMENTS)
    assert sum(name.startswith("thesis/") for name in EXPERIMENTS) >= 13


@pytest.mark.slow
@pytest.mark.parametrize("name", OFFLINE)
def test_the_smallest_version_runs(name: str, tmp_path: Path) -> None:
    run = distopt.run([*smallest(name), f"output={tmp_path}"])
    assert run.finished
    assert run.info["clock"] == "virtual"
    assert run.summary["updates"] > 0


@pytest.mark.parametrize("name", [name for name in EXPERIMENTS if not name.startswith("study/")])  # problems of a study
def test_every_experiment_says_what_it_answers_and_how_long_it_takes(name: str) -> None:
    text = (Path(configuration.__file__).parents[2] / "conf" / "experiment" / f"{name}.yaml").read_text()
    comments = [line for line in text.splitlines() if line.startswith("#")]
    assert any(word in " ".join(comments) for word in ("second", "minute", " s per "))
    assert "?" in comments[1] or name == "thesis/setup"


@pytest.mark.slow
@pytest.mark.parametrize("name", ["bandwidth", "stragglers", "thesis/grid", "thesis/learning_rate"])
def test_what_an_experiment_sweeps_is_valid_at_both_ends(name: str) -> None:
    swept = combine([f"experiment={name}", "seed=0,1"])
    assert len(swept) >= 42
    for combination in (swept[0], swept[-1]):
        assert validate(combination.config)["launcher"]["name"] == "sim"
    assert [swept[0].config.seed, swept[-1].config.seed] == [0, 1]


@pytest.mark.slow
def test_compare_takes_every_optimizer() -> None:
    swept = combine(["experiment=compare", "seed=0,1"])
    assert [c.config.optimizer.name for c in swept[::2]] == list(choices("optimizer"))


@pytest.mark.slow
def test_the_command_line_wins_over_what_an_experiment_sweeps() -> None:
    swept = combine(["experiment=grid", "workers=3", "optimizer=agn", "optimizer.window=5,7"])
    assert [(c.config.workers, c.config.optimizer.name, c.config.optimizer.window) for c in swept] == [
        (3, "agn", 5),
        (3, "agn", 7),
    ]


def test_the_first_data_set_that_is_there_is_taken(monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.setattr(datasets, "found", lambda: {"mnist": "/data", "fashion_mnist": "/usr"})
    assert first_found("mnist", "fashion_mnist") == "mnist"
    assert validate(compose(["dataset=mnist_or_fashion"]))["dataset"]["name"] == "mnist"
    monkeypatch.setattr(datasets, "found", lambda: {"mnist": None, "fashion_mnist": "/usr"})
    assert validate(compose(["dataset=mnist_or_fashion"]))["dataset"]["name"] == "fashion_mnist"
    monkeypatch.setattr(datasets, "found", lambda: {"mnist": None, "fashion_mnist": None})
    assert first_found("mnist", "fashion_mnist") == "fashion_mnist"


def test_an_experiment_of_experiments_begins_with_the_teachers() -> None:
    swept = combine(["experiment=distillation", "seed=0,1", "output=here"])
    parts = [(c.config.optimizer.name, c.config.name, c.config.teacher) for c in swept[::2]]
    teacher = "ensemble-mlp-digits-s0"
    assert parts == [("ensemble", teacher, None), ("synchronous", None, f"here/{teacher}"), ("synchronous", None, None)]
    assert [c.config.seed for c in swept] == [0, 1] * 3


@pytest.mark.slow
def test_an_experiment_of_ones_own_must_say_that_it_is_about_everything(tmp_path: Path) -> None:
    (tmp_path / "experiment").mkdir()
    file = tmp_path / "experiment" / "mine.yaml"
    file.write_text("workers: 64\n")
    with pytest.raises(ConfigError, match="the first line of its file must be `# @package _global_`"):
        compose(["experiment=mine"], str(tmp_path))
    file.write_text("# @package _global_\nworkers: 64\n")
    assert compose(["experiment=mine"], str(tmp_path)).workers == 64


@pytest.mark.parametrize("name", EXPERIMENTS)
def test_with_and_without_multirun_an_experiment_is_what_it_describes(name):
    text = (Path(configuration.__file__).parents[2] / "conf" / "experiment" / f"{name}.yaml").read_text()
    single = validate(compose([f"experiment={name}"]))
    swept = parse([f"{key}={values}" for key, values in (base([f"experiment={name}"])[0].sweeper.params or {}).items()])
    runs = 1
    for override in swept:
        key, values = override.key_or_group, [each.value() for each in parse(_values(override))]
        runs *= len(values)
        if key != "experiment":
            value = flat(single)[f"{key}.name" if key in configuration.GROUPS else key]
            assert value in values if isinstance(value, str) else min(values) <= value <= max(values), key
    assert {int(count) for count in re.findall(r"(\d+) runs", text)} <= {runs}


@pytest.mark.slow
@pytest.mark.parametrize(
    ("name", "fragments"), [("streaming", (4, 4, 0.5)), ("decoupled", (4, 4, 0)), ("fragments", (1, 15, 0))]
)
def test_experiments_on_overlap_have_one_without_multirun(name, fragments):
    found = compose([f"experiment={name}"]).fragments
    assert (found["count"], found.overlap, found.blend) == fragments
