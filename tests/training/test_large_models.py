"""What bounds the evaluations and the memory of large models, and what `model=hf` refuses without its extra."""

import importlib.util
import weakref

import jax
import numpy as np
import pytest

import distopt
from distopt.config import compose, validate
from distopt.errors import ConfigError
from distopt.runner.preparation import check
from distopt.system.files import memory
from distopt.training.building import build
from distopt.training.checks import capacity
from distopt.training.evaluation import evaluation_budget
from distopt.training.worker.worker_programs import Replica

GPT = ["launcher=sim", "model=gpt", "dataset=pydoc", "workers=4", "batch_size=8"]
LARGE = [*GPT, "model.width=256"]
HF = ["model=hf", "model.id=some/model", "dataset=pydoc"]


def built(*words):
    return build(validate(compose(words)))


@pytest.mark.slow
@pytest.mark.parametrize(
    "budget", ["steps=20", "steps=500", "epochs=1", "epochs=null stop.seconds=5 cluster.step.seconds=0.01"]
)
def test_evaluations_take_at_most_a_fifth_and_all_optimizers_get_the_same_samples(budget):
    server, gossip = (built(*LARGE, *budget.split(), f"optimizer={name}") for name in ("adag", "dpsgd"))
    steps = 2000 if "seconds" in budget else server.budget.steps.sum()
    points, train, validation = server.evaluation_bounds
    evaluated, trained = (points + 1) * (train + validation), 3 * 8 * steps  # in forward passes of a sample
    assert 0.15 < evaluated / (evaluated + trained) <= 0.2
    assert gossip.evaluation_bounds[1:] == (train, validation)
    assert gossip.evaluation.points < points


@pytest.mark.slow
def test_small_models_and_runs_without_the_bound_evaluate_everything():
    assert built("steps=20").evaluation_bounds is None
    assert built(*LARGE, "steps=20", "evaluate.share=null").evaluation_bounds is None


@pytest.mark.slow
def test_a_bounded_run_says_so_and_evaluates_as_planned(monkeypatch, tmp_path):
    monkeypatch.setattr(evaluation_budget, "LARGE", 0)
    words = ["launcher=sim", "workers=2", "steps=30", "optimizer.window=1", f"output={tmp_path}"]
    run, plan = distopt.run(words), built(*words).evaluation_bounds
    accuracies = run.evals.query("split == 'validation'")["accuracy"]
    assert len(accuracies) == plan.points + 1
    assert (accuracies * ([plan.validation] * plan.points + [359])).round(4).mod(1).eq(0).all()
    (note,) = evaluation_budget.describe_bounds(built(*words))
    assert f"{plan.validation} validation and {plan.train} training samples are evaluated" in note


@pytest.mark.slow
@pytest.mark.parametrize("launcher", ["sim", "ray"])
def test_a_model_that_cannot_fit_is_refused_with_a_remedy(launcher):
    with pytest.raises(ConfigError, match=r"workers=4: with [\d,]+ trained parameters .* take fewer workers"):
        check([built(*GPT, "model.width=131072", f"launcher={launcher}")])


@pytest.mark.slow
def test_large_initial_parameters_are_freed_and_made_again():
    replica = Replica(built("model.hidden=[1500,1500]"))
    first = jax.tree.map(np.array, replica.params)
    leaf = weakref.ref(jax.tree.leaves(replica.params)[0])
    replica.release()
    assert leaf() is None
    again = replica.params
    jax.tree.map(np.testing.assert_array_equal, again, first)
    assert jax.tree.leaves(replica.params)[0] is jax.tree.leaves(again)[0]


@pytest.mark.slow
def test_activations_that_cannot_fit_ask_for_accumulation(monkeypatch):
    monkeypatch.setattr(capacity, "COSTLY", 0)
    monkeypatch.setattr(memory, "free", lambda: 30_000_000)
    with pytest.raises(ConfigError, match=r"batch_size=256: .* smaller micro_batch_size"):
        check([built(*GPT, "batch_size=256")])
    check([built(*GPT, "batch_size=256", "micro_batch_size=4")])


@pytest.mark.slow
@pytest.mark.parametrize(
    ("words", "told"),
    [
        ("model.id=null", "model.id.* distilbert/distilgpt2"),
        ("dataset=digits", "dataset=digits: model=hf reads text"),
        ("model.lora.rank=0", "model.lora.rank=0"),
        ("model.lora.alpha=16", "add model.lora.rank"),
        ("+model.trust_remote_code=true", "model.trust_remote_code: no such key"),
    ],
)
def test_settings_of_a_pretrained_model_are_checked_without_the_hub(words, told):
    with pytest.raises(ConfigError, match=told):
        validate(compose([*HF, words]))


def test_a_missing_extra_is_named(monkeypatch):
    find = importlib.util.find_spec
    monkeypatch.setattr(importlib.util, "find_spec", lambda name, *rest: None if name == "peft" else find(name, *rest))
    with pytest.raises(ConfigError, match=r"needs .*peft.*pip install -c constraints.txt '.\[hf\]'"):
        distopt.run(HF)
