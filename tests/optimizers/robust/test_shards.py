"""Honest workers share all data, and attackers borrow from them."""

from functools import cache

import numpy as np
import pytest

from distopt.config import compose, validate
from distopt.datasets.partition import partition
from distopt.training import building
from distopt.training.checks.warnings import warnings_of
from distopt.training.plan import per_client
from distopt.training.plan.division import list_own_shards

COMMON = "launcher=sim model=logistic optimizer=synchronous workers=10"
ATTACK = "attack=sign_flip attack.attackers=[0,7]"
HONEST = (1, 2, 3, 4, 5, 6, 8, 9)


def configure(overrides):
    return validate(compose(f"{COMMON} {overrides}".split()))


@cache
def build(overrides):
    return building.build(configure(overrides))


@pytest.mark.slow
@pytest.mark.parametrize("scheme", ["iid", "label", "dirichlet", "pathological"])
def test_honest_workers_have_the_partition_and_attackers_draw_from_all(scheme):
    experiment = build(f"{ATTACK} dataset.partition={scheme}")
    data, shards = experiment.problem.dataset, experiment.problem.shards
    expected = partition(data.size, data.keys, 8, scheme, 0.5, 0)
    assert [shards[worker].tolist() for worker in HONEST] == [shard.tolist() for shard in expected]
    for attacker in (0, 7):
        assert len(set(shards[attacker])) == len(shards[attacker]) == data.size // 8
        assert len(set(data.keys[shards[attacker]])) == 10
    assert set(shards[0]) != set(shards[7])


@pytest.mark.slow
def test_attackers_change_neither_the_steps_nor_their_prediction():
    attacked = build(f"{ATTACK} dataset.partition=iid")
    assert attacked.budget.steps.tolist() == [build("").budget.steps.max()] * 10
    predicted = building.outline(attacked.config)
    assert predicted.budget.steps.tolist() == attacked.budget.steps.tolist()
    assert [*map(len, predicted.problem.shards)] == [*map(len, attacked.problem.shards)]


@pytest.mark.slow
@pytest.mark.parametrize(
    "overrides",
    ["attack=sign_flip attack.attackers=0", "attack=sign_flip attack.attackers=10"],
)
def test_without_attackers_or_honest_workers_all_share(overrides):
    assert [shard.tolist() for shard in build(overrides).problem.shards] == [
        shard.tolist() for shard in build("").problem.shards
    ]


def test_only_honest_clients_are_evaluated():
    experiment = build(f"{ATTACK} dataset.partition=label")
    owners = per_client.owners(
        experiment.problem.dataset, list_own_shards(experiment.spec, experiment.problem.shards), "label"
    )
    assert set(owners["train"]) == set(owners["validation"]) == set(HONEST)


def test_users_keep_their_samples_and_lost_classes_are_warned_of():
    experiment = build(f"{ATTACK} dataset.partition=key")
    assert np.unique(experiment.problem.dataset.keys[experiment.problem.shards[7]]).tolist() == [7]
    assert any("attackers hold all samples of 2 of the 10 classes" in words for words in warnings_of(experiment))
    assert not any("attackers hold" in words for words in warnings_of(build(f"{ATTACK} dataset.partition=label")))
