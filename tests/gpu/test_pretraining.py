"""The recipe for pretraining, by count, and its tutorial for a few steps."""

import runpy
from pathlib import Path

import jax
import numpy as np
import pandas as pd
import pytest

import distopt
from distopt import models
from distopt.cli import main
from distopt.config import compose, validate
from distopt.datasets import Dataset
from distopt.errors import ConfigError
from distopt.optimizers.local.names import Matrices, mask
from distopt.training.building import build, outline
from distopt.training.checks.runnable import require_runnable
from distopt.training.plan.division import steps_of
from distopt.training.spec.limits import Length
from distopt.trees import named
from scripts.tools.manual import DOCS, commands, write_sources

pytestmark = pytest.mark.slow

PAGE = DOCS / "tutorials" / "pretrain.md"
SHORT = ["launcher=sim", "tokens=20480", "evaluate.points=1", "dataset.vocabulary=257"]  # it writes no sample text


@pytest.fixture(autouse=True)
def in_readers_folder(tmp_path, monkeypatch):
    monkeypatch.chdir(tmp_path)
    write_sources(PAGE)
    runpy.run_path("shards.py")


def test_the_tutorial_compares_three_methods_on_equal_tokens(capsys):
    standard, own, tune, _, _, _, predict, full_size, _ = commands(PAGE)
    assert main([*standard, "--cost"]) == 0
    assert capsys.readouterr().out.startswith("at most 120 runs"), "as the tutorial says"
    assert main([*own, *SHORT]) == 0
    (run,) = [distopt.load(file.parent) for file in Path("results").glob("*/run.json")]
    assert (run.summary["updates"], 32 * run.commits["samples"].sum()) == (2, 20480)
    assert run.summary["validation_loss_final"] < np.log(256) - 1

    assert main([*tune, *SHORT, "trials=1", "final_seeds=1", "processes=1"]) == 0
    assert len(pd.read_csv("signed/table.csv")) == 6
    assert Path("signed/plots/gap.png").is_file()
    assert predict[-1] == full_size[2] == "experiment=pretrain"


def test_the_tutorial_trains_with_muon_and_exports():
    muon, export = commands(PAGE)[4:6]
    assert main([*muon, *SHORT]) == main(export) == 0
    assert distopt.load("muon/first").summary["validation_loss_final"] < np.log(256) - 1
    assert Path("muon/first/huggingface/config.json").is_file()


def test_the_norms_of_the_tutorials_llama_do_not_decay():
    pytest.importorskip("transformers")
    experiment = outline(validate(compose(commands(PAGE)[3][1:])))
    decays = mask(Matrices(experiment.problem.layout))(experiment.problem.model.initial[0])
    assert decays == {name: "norm" not in name for name in decays}
    assert sum(decays.values()) == 9


def test_its_own_optimizer_can_all_reduce():
    experiment = build(validate(compose(commands(PAGE)[1][1:])))
    assert experiment.all_reduces
    require_runnable(experiment)


@pytest.mark.parametrize("optimizer", ["synchronous", "diloco"])
def test_at_full_size_evaluation_costs_under_a_tenth_of_one_workers_training(optimizer):
    shard = (np.broadcast_to(np.uint16(0), (10**8 // 1024, 1025)),)
    data = Dataset("tokens", shard, shard, (1024,), 50304, "tokens")
    experiment = build(validate(compose(f"experiment=pretrain optimizer={optimizer}")), data)
    assert round(experiment.problem.parameters / 1e6) == 124
    assert experiment.budget.steps.tolist() == [5000] * 8
    bounds = experiment.evaluation_bounds
    evaluations = 1 + -(-experiment.budget.expected_updates // experiment.evaluation.every)
    assert evaluations * (bounds.train + bounds.validation) < 0.1 * 3 * 5000 * 64, "a gradient takes three passes"
    assert (evaluations, round(bounds.validation * 1024 / 1e6, 1)) == (21, 3.3), "as the tutorial says"


def test_more_tokens_than_a_worker_can_count_in_steps_are_refused():
    with pytest.raises(ConfigError, match="tokens=4294967296: that is 2,147,483,648 steps of each worker"):
        steps_of(Length("tokens", 2**32), 1, 2, [10])


@pytest.mark.parametrize("inner", ["adamw", "sgd", "muon", "lamb"])
def test_matrices_decay_and_stacked_norms_do_not(inner):
    overrides = f"experiment=pretrain/small model.layers=6 optimizer=diloco schedule=constant local={inner}"
    experiment = outline(validate(compose(overrides + " ~local.b2" * (inner == "sgd"))))
    method = experiment.method.local
    ones = jax.tree.map(lambda leaf: np.ones(leaf.shape, np.float32), experiment.problem.model.initial[0])
    step = jax.jit(lambda gradient, params: method.update(gradient, method.init(params), params)[0])
    updates = named(step(jax.tree.map(np.zeros_like, ones), ones))
    spared = {name: update.ndim for name, update in updates.items() if not np.any(update)}
    assert spared == {"LayerNorm_0/scale": 1, "layers/LayerNorm_0/scale": 2, "layers/LayerNorm_1/scale": 2}


def test_another_packaged_model_gets_the_settings_that_it_takes(capsys):
    model = compose("experiment=pretrain/small model=hf model.id=folder").model
    assert (model.precision, {"width", "layers", "heads"} & {*model}) == ("bf16", set())
    assert "model.width=32 is left out" in capsys.readouterr().err
    assert compose("experiment=pretrain/small model=gpt").model.width == 32
    with pytest.raises(ConfigError, match=r"model\.width"):
        validate(compose("experiment=pretrain/small model=hf model.id=folder model.width=8"))


def read_item(cfg):
    return cfg["depth"]


def read_attribute(cfg):
    return cfg.depth


@pytest.mark.parametrize("how", ["item", "attribute"])
def test_a_missing_entry_of_a_configuration_names_its_override(how):
    with pytest.raises(ConfigError, match=r"has no depth; add it, as with model\.depth=VALUE"):
        models.build({"name": f"{__name__}:read_{how}", "width": 8}, (8,), 10)
