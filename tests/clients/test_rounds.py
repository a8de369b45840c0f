"""Who takes part in a round, for how long, with what memory; and what is refused."""

import jax
import numpy as np
import pytest

from distopt.cluster import predict, schedule
from distopt.config import compose, fingerprint, validate
from distopt.datasets.sampler import RoundSampler
from distopt.errors import ConfigError
from distopt.launchers.workload import cluster, workload, workload_from_config
from distopt.runner.preparation import check
from distopt.system.files import memory
from distopt.training.building import build
from distopt.training.checks.capacity import client_bytes
from distopt.training.checks.warnings import warnings_of
from distopt.training.plan.cohorts import Cohorts
from distopt.training.worker.batches import Itinerary
from tests.clients.tools import SIZES, built, configured, users

MODEL_BYTES = 18 * 4


def test_every_client_is_drawn_equally_often_and_the_seed_decides():
    drawn = np.concatenate([Cohorts(20, 5, seed=0).block(block) for block in range(125)])
    assert (np.diff(drawn) > 0).all()
    assert np.abs(np.bincount(drawn.ravel(), minlength=20) - 1000).max() < 110  # four standard deviations
    assert len({*map(tuple, drawn)}) > 3400  # of 15,504 cohorts, 4,000 draws give about 3,525
    assert Cohorts(20, 5, seed=0).client(3, 70) == drawn[70, 3]
    assert not np.array_equal(Cohorts(20, 5, seed=1).block(0), drawn[:32])


def test_a_local_epoch_takes_each_sample_once_and_each_round_shuffles_anew():
    shard, sampler = np.arange(100, 112, dtype=np.int32), RoundSampler(4, seed=0)
    first, second = sampler.batches(shard, 7, 0, 6), sampler.batches(shard, 7, 1, 6)
    assert np.array_equal(np.sort(first.reshape(2, 12)), [shard, shard])
    assert not np.array_equal(first, second)
    assert len({*sampler.batches(shard, 7, 0, 2).ravel()}) == 8
    assert np.array_equal(first, RoundSampler(4, seed=0).batches(shard, 7, 0, 6))


@pytest.mark.slow
@pytest.mark.parametrize(
    ("words", "rounds"),
    [
        ("clients.share=0.25 clients.epochs=2 epochs=20", 40),
        ("clients.epochs=2 epochs=6", 3),
        ("clients.share=0.25 optimizer.window=5 steps=10", 8),
        ("optimizer.window=5 steps=10", 2),
    ],
)
def test_all_workers_take_all_rounds_of_the_budget(words, rounds):
    experiment = built(f"optimizer=fedavg stop.updates=null {words}")
    updates = list(schedule(cluster(experiment), workload(experiment)))
    assert [len(update.commits) for update in updates] == [experiment.workers] * rounds
    assert experiment.budget.expected_updates == rounds
    for worker in range(experiment.workers):
        itinerary = Itinerary(experiment, worker)
        for update in updates:
            batches = itinerary.next()
            assert batches.steps == update.commits[worker].steps
            assert {*users().keys[batches.indices[: batches.steps]].ravel()} == {10 * batches.client.number}
        assert itinerary.remaining == 0


def test_a_slow_client_delays_the_rounds_that_it_is_in():
    slow = "cluster.stragglers.workers=[11] cluster.stragglers.factor=10 cluster.step.law=deterministic"
    experiment = built(f"optimizer=fedavg clients.share=0.25 steps=100 stop.updates=null {slow}")
    seconds = np.diff([0, *(update.time_s for update in schedule(cluster(experiment), workload(experiment)))])
    present = np.array([experiment.budget.cohorts.client(2, number) == 11 for number in range(len(seconds))])
    assert seconds[present].min() > 5 * seconds[~present].max()


@pytest.mark.slow
@pytest.mark.parametrize("partition", ["iid", "dirichlet", "key"])
def test_a_prediction_has_the_rounds_of_the_run(partition):
    words = f"optimizer=fedavg workers=30 clients.share=0.2 clients.epochs=2 epochs=4 dataset.partition={partition}"
    config = configured(f"{words} stop.updates=null")
    experiment = build(config)
    foreseen = predict(cluster(experiment), workload_from_config(config))
    assert foreseen == predict(cluster(experiment), workload(experiment))
    assert (foreseen["updates"], foreseen["steps"]) == (10, experiment.budget.steps.sum())


@pytest.mark.slow
@pytest.mark.parametrize(
    ("words", "copies"),
    [
        ("optimizer=fedavg", 0),
        ("optimizer=fedadam", 0),
        ("optimizer=synchronous local=adam", 0),
        ("optimizer=averaging local=adam local.on_pull=reset", 0),
        ("optimizer=averaging local=momentum", 1),
        ("optimizer=scaffold local=sgd", 1),
        ("optimizer=easgd local=sgd", 1),
        ("optimizer=fedavg compression=topk", 1),
    ],
)
def test_only_the_state_of_a_method_is_kept_of_absent_clients(words, copies):
    experiment = built(f"{words} clients.share=0.25")
    assert (experiment.workers, experiment.budget.clients) == (3, 12)
    assert client_bytes(experiment) == copies * len(SIZES) * MODEL_BYTES


ROUND_BASED = ["synchronous", "averaging", "post_local", "diloco", "slowmo", "fedopt", "fedprox", "fednova"]
ROUND_BASED += ["scaffold", "easgd", "eamsgd optimizer.synchronous=true", "fedavg", "fedadam", "fedyogi", "fedadagrad"]


@pytest.mark.slow
@pytest.mark.parametrize("name", ROUND_BASED)
def test_every_method_with_rounds_takes_a_share(name):
    experiment = built(f"optimizer={name} clients.share=0.5 clients.epochs=1")
    check([experiment])
    state = jax.eval_shape(
        lambda params: experiment.method.optimizer.server.init(params, 6), experiment.problem.model.initial[0]
    )
    assert experiment.budget.quorum == 6
    assert {len(leaf) for leaf in jax.tree.leaves(state.table)} <= {12}


@pytest.mark.slow
def test_presets_set_sgd_and_weights_unless_the_user_does():
    for name in ("fedavg", "fedadam", "fedyogi", "fedadagrad"):
        config = compose([f"optimizer={name}"])
        assert (config.optimizer.name, config.local.name, config.clients.weighting) == (name, "sgd", "samples")
    config = compose(["optimizer=fedavg", "local=adam", "clients.weighting=equal"])
    assert (config.local.name, config.clients.weighting) == ("adam", "equal")
    assert compose(["optimizer=slowmo"]).clients == {"share": 1, "weighting": "auto", "epochs": None}


def test_a_run_by_key_is_found_again_by_its_command():
    asked, experiment = configured("optimizer=fedavg"), built("optimizer=fedavg")
    assert (asked["workers"], experiment.config["workers"]) == (4, 12)
    assert fingerprint(asked) == fingerprint(experiment.config)


@pytest.mark.slow
@pytest.mark.parametrize(
    ("words", "warning"),
    [
        ("optimizer=averaging", None),
        ("optimizer=fedavg workers=7", "workers=7 is not used"),
        ("optimizer=fednova clients.share=0.5 clients.weighting=samples", "slower clients do not get shorter windows"),
        ("optimizer=fedavg clients.share=0.5 attack=sign_flip attack.attackers=[11]", None),
        ("optimizer=fedavg clients.share=0.5", None),
        ("optimizer=averaging dataset.partition=iid", None),
        ("optimizer=downpour", None),
    ],
)
def test_warnings(words, warning):
    found = warnings_of(built(f"{words} batch_size=2"))
    assert [warning in each for each in found] == ([True] if warning else [])


@pytest.mark.slow
@pytest.mark.parametrize(
    ("words", "message"),
    [
        ("optimizer=fedavg clients.share=0", "clients.share=0 must be a number > 0 and <= 1"),
        ("optimizer=fedavg clients.share=0.05", "selects none of 12 clients; set clients.share=0.083334 or more"),
        ("optimizer=adag clients.share=0.5", "clients.share=0.5 optimizer=adag: its clients have a state"),
        ("optimizer=zealous clients.epochs=1", "its windows may end after any step; set clients.epochs=null"),
        ("optimizer=fedavg clients.epochs=1e9", "set fewer epochs"),
        ("optimizer=fedavg dataset.partition=iid workers=200", "workers=200: more shards than the 162 training"),
        ("optimizer=fedavg dataset.partition=pathological workers=90", "take at most 81 workers"),
        ("optimizer=scaffold clients.share=0.5 on_bad_commit=drop", "would lose the state of its client"),
        ("optimizer=ensemble evaluate.clients=true", "trains no common model; set evaluate.clients=null"),
    ],
)
def test_bad_input_gets_one_message(words, message):
    with pytest.raises(ConfigError, match=message) as refused:
        built(words)
    assert len(refused.value.problems) == 1


def test_a_share_of_nobody_is_refused_before_the_data_are_read():
    with pytest.raises(ConfigError, match="selects none of 4 clients"):
        validate(compose(["optimizer=fedavg", "clients.share=0.1"]))


@pytest.mark.slow
def test_data_that_cannot_be_read_are_the_only_problem_of_a_run_by_key(tmp_path):
    with pytest.raises(ConfigError) as refused:
        build(configured(f"optimizer=fedavg clients.share=0.1 dataset=npz dataset.file={tmp_path}/none.npz"))
    (problem,) = refused.value.problems
    assert "none.npz" in problem


@pytest.mark.slow
def test_too_much_state_is_refused_with_the_way_out(monkeypatch):
    monkeypatch.setattr(memory, "free", lambda: 2000)
    with pytest.raises(ConfigError, match=r"workers=12: the state of all clients .* local.on_pull=reset"):
        check([built("optimizer=averaging clients.share=0.1")])
    check([built("optimizer=averaging clients.share=0.1 local.on_pull=reset")])
