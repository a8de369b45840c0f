"""From a configuration to an experiment: budgets, shards, warnings, and mistakes that only the parts together show."""

from typing import Any

import numpy as np
import pytest

from distopt.config import compose, validate
from distopt.errors import ConfigError
from distopt.training.building import build
from distopt.training.checks.warnings import warnings_of
from distopt.training.plan.budget import UNLIMITED
from distopt.training.plan.experiment import Experiment


def experiment(*overrides: str) -> Experiment:
    return build(validate(compose(["launcher=sim", *overrides])))


def test_every_sample_belongs_to_one_worker() -> None:
    made = experiment("workers=7")
    assert sorted(np.concatenate(made.problem.shards)) == list(range(made.problem.train_samples or 0))


@pytest.mark.parametrize("workers", [1, 3, 16])
def test_epochs_count_over_all_workers(workers: int) -> None:
    made = experiment(f"workers={workers}", "epochs=3", "batch_size=10")
    assert made.problem.train_samples is not None
    drawn = made.budget.steps.sum() * 10
    assert 3 * made.problem.train_samples <= drawn < 3 * made.problem.train_samples + 10 * workers
    assert made.budget.limited


@pytest.mark.slow
def test_updates_are_foreseen() -> None:
    alone = experiment("optimizer=agn", "workers=4", "epochs=10", "budget=per_worker")
    assert alone.budget.expected_updates == int(np.ceil(alone.budget.steps / alone.budget.window).sum())
    together = experiment("optimizer=easgd", "workers=4", "epochs=10")
    assert together.budget.expected_updates == int(np.ceil(together.budget.steps / together.budget.window).max())
    unequal = "dataset.partition=dirichlet", "dataset.alpha=0.2", "budget=per_worker", "clients.weighting=equal"
    whole = experiment("optimizer=backup", "workers=4", "epochs=10", *unequal)
    assert (
        whole.budget.expected_updates == sorted(whole.budget.windows)[1]
    )  # then 2 of 4 workers are left, and no quorum of 3
    assert experiment("optimizer=agn", "stop.updates=5").budget.expected_updates == 5
    assert experiment("epochs=null", "stop.seconds=1").budget.expected_updates is None
    assert experiment("optimizer=zealous", "stop.updates=500").budget.expected_updates == 500
    early = experiment("optimizer=zealous", "epochs=40", "evaluate.points=10")
    assert (early.budget.expected_updates, early.evaluation.every) == (None, 100)


@pytest.mark.parametrize(("points", "every", "expected"), [(4, "null", 2), (1000, "null", 1), (4, "7", 7)])
def test_evaluations_are_spread_over_the_run(points: int, every: str, expected: int) -> None:
    made = experiment("stop.updates=8", f"evaluate.points={points}", f"evaluate.every={every}")
    assert made.evaluation.every == expected


def test_without_data_only_a_criterion_ends_the_run() -> None:
    made = experiment("model=beale", "dataset=none", "stop.updates=5")
    assert not made.budget.limited
    assert (made.budget.steps == UNLIMITED).all()
    assert made.problem.parameters == 2
    assert made.problem.train_samples is None


@pytest.mark.slow
def test_the_sequential_baseline_uses_one_worker() -> None:
    made = experiment("optimizer=sequential", "workers=4")
    assert made.workers == 1


@pytest.mark.slow
def test_what_distorts_results_is_said() -> None:
    assert warnings_of(experiment("workers=2", "epochs=20")) == []
    uneven = ["workers=4", "epochs=8", "dataset.partition=dirichlet", "dataset.alpha=0.2"]
    assert warnings_of(experiment("optimizer=averaging", *uneven)) == []
    assert warnings_of(experiment("optimizer=averaging", "workers=4", "epochs=200")) == []
    assert warnings_of(experiment("optimizer=adag", *uneven)) == []
    assert warnings_of(experiment("workers=2", "batch_size=1000")) == warnings_of(experiment("epochs=0.1")) == []
    regions = ["optimizer=hierarchical", "workers=4", "epochs=null", "stop.updates=20"]
    assert warnings_of(experiment(*regions, "optimizer.period=10")) == []
    assert "only when training ends" in warnings_of(experiment(*regions, "optimizer.period=11"))[0]


@pytest.mark.slow
def test_random_k_warns_if_most_parameters_are_never_sent() -> None:
    sparse = ["optimizer=diloco", "workers=2", "epochs=null", "steps=400", "optimizer.window=10", "compression=randomk"]
    (warning,) = warnings_of(experiment(*sparse))
    assert "compression.share=0.01: in its 40 commits a worker never sends about 67% of the parameters" in warning
    assert warnings_of(experiment(*sparse, "compression.share=0.02")) == []
    assert "compression.count=1:" in warnings_of(experiment(*sparse, "compression.count=1"))[0]


def test_percent_are_no_accuracy() -> None:
    with pytest.raises(ConfigError, match=r"stop\.target=95: an accuracy is at most 1"):
        experiment("stop.metric=accuracy", "stop.target=95")


@pytest.mark.slow
@pytest.mark.parametrize(
    ("overrides", "said"),
    [
        (["workers=1439"], "workers=1439"),
        (["model=mlp_thesis"], "28x28"),
        (["model=cnn", "dataset=none", "stop.updates=1"], "cnn"),
        (["model=beale"], "beale"),
        (["model.hidden=[0]"], "hidden"),
        (["model.dropout=1"], "dropout"),
        (["model=quadratic", "dataset=none", "stop.updates=1", "model.start=[1]"], "start"),
    ],
)
def test_parts_that_do_not_fit_are_refused(overrides: list[str], said: str) -> None:
    with pytest.raises(ConfigError, match=said):
        experiment(*overrides)


def test_mistakes_of_several_parts_are_reported_together() -> None:
    with pytest.raises(ConfigError) as caught:
        experiment("model=mlp_thesis", "workers=1439")
    assert len(caught.value.problems) == 2


@pytest.mark.slow
def test_the_same_configuration_gives_the_same_shards_everywhere() -> None:
    def shards(*overrides: str) -> list[Any]:
        return [shard.tolist() for shard in experiment("dataset.partition=dirichlet", *overrides).problem.shards]

    assert shards() == shards()
    assert shards() != shards("seed=1")


@pytest.mark.slow
def test_budgets_in_steps_and_tokens_take_the_place_of_epochs() -> None:
    assert experiment("workers=3", "steps=17").budget.steps.tolist() == [17, 17, 17]
    text = ["model=gpt", "dataset=pydoc", "dataset.context=64", "batch_size=16", "workers=3"]
    assert experiment(*text, "tokens=10000").budget.steps.tolist() == [4, 4, 4]  # of 64 · 16 tokens each
    with pytest.raises(ConfigError, match="tokens=10: the data are no text; set epochs or steps"):
        experiment("tokens=10")


@pytest.mark.slow
def test_labels_of_numbers_cannot_be_smoothed() -> None:
    with pytest.raises(ConfigError, match=r"label_smoothing=0\.1: the data have no classes"):
        experiment("model=booth", "dataset=none", "steps=3", "label_smoothing=0.1")
