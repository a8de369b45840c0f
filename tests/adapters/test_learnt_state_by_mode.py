"""Learnt state reaches evaluations and the saved model where no single server hears every worker."""

import flax.linen as nn
import jax
import jax.numpy as jnp
import numpy as np
import pytest

import distopt
from distopt.migrations.checkpoints import UPGRADED
from distopt.runner.kept import SHOWN
from distopt.training.pipeline import statistics
from tests.launchers import checkpointed
from tests.launchers.ray.interrupts import interrupt_at
from tests.launchers.ray.thread_nodes import spread_actors

pytestmark = pytest.mark.slow

STEP = np.arange(10, dtype=np.float32) / 50


class Counting(nn.Module):
    """Its logits are `STEP` times the number of steps that its worker has taken."""

    @nn.compact
    def __call__(self, x, train):
        shift = self.variable("own", "shift", jnp.zeros, 10)
        steps = self.variable("own", "steps", jnp.zeros, (), jnp.int32)
        if train:
            shift.value += STEP
            steps.value += 1
        return 0 * nn.Dense(10)(x.reshape(len(x), -1)) + shift.value + steps.value


MODEL = f"model={__name__}:Counting"
TASK = f"{MODEL} workers=4 local=sgd optimizer.window=2 evaluate.every=1 evaluate.samples=8 budget=per_worker"
UNEQUAL = "epochs=1 batch_size=64 dataset.partition=dirichlet"  # so that the workers' states differ
ROUNDS = f"optimizer=dpsgd {UNEQUAL}"
MEETINGS = f"optimizer=adpsgd {UNEQUAL}"
SAMPLED = "optimizer=fedavg workers=8 clients.share=0.25 steps=4"
BUFFERED = "optimizer=fedbuff optimizer.buffer=2 workers=6 clients.share=0.5 steps=6 cluster.step.law=exponential"
REGIONS = f"optimizer=hierarchical optimizer.period=2 {UNEQUAL} epochs=3 clients.epochs=1 clients.weighting=equal"
ASYNCHRONOUS_REGIONS = f"optimizer=halos optimizer.period=3 {UNEQUAL}"


def count_steps(run, update):
    """Return the mean of the steps that the workers had taken at an update, from the table of commits alone."""
    commits = run.commits[run.commits["update"] <= update]
    taken = commits.groupby("worker")["steps"].cumsum()
    if run.config["clients"]["share"] < 1:
        return taken.tail(run.commits["worker"].nunique()).mean()
    return taken.groupby(commits["worker"]).last().mean()


def compute_loss(run, steps):
    labels = np.asarray(distopt.datasets.load(run.config["dataset"]).validation[1])
    return -float(jax.nn.log_softmax(STEP * steps)[labels].mean())


def assert_learnt(run):
    assert run.status == "done"
    steps = count_steps(run, np.inf)
    np.testing.assert_allclose(run.state["own/shift"], STEP * steps, rtol=1e-5)
    assert run.state["own/steps"] == np.round(steps)
    evals = run.evals[run.evals["split"] == "validation"]
    evals = evals[-1:] if "region" in run.commits else evals[1:]  # the global server hears of regions later
    expected = [compute_loss(run, count_steps(run, update)) for update in evals["update"]]
    assert evals["loss"].tolist() == pytest.approx(expected, rel=1e-4)


@pytest.mark.parametrize("width", [1, 4])
@pytest.mark.parametrize("method", [ROUNDS, MEETINGS, SAMPLED, BUFFERED])
def test_simulations_have_the_workers_mean_at_every_update(tmp_path, method, width):
    run = distopt.run(f"launcher=sim launcher.width={width} {TASK} {method}", output=tmp_path)
    assert_learnt(run)
    if method in (ROUNDS, MEETINGS):  # each replica has its own, and more steps are worse here
        most = run.commits.groupby("worker")["steps"].sum().max()
        assert most > count_steps(run, np.inf)
        assert run.evals["worst_replica_loss"].iloc[-1] == pytest.approx(compute_loss(run, most), rel=1e-4)


@pytest.mark.parametrize("method", [REGIONS, ASYNCHRONOUS_REGIONS])
def test_the_global_server_has_the_mean_of_the_regions(tmp_path, method):
    assert_learnt(distopt.run(f"launcher=sim {TASK} {method}", output=tmp_path))


def test_weighted_regions_count_by_their_samples(tmp_path):
    run = distopt.run(f"launcher=sim {TASK} {REGIONS} clients.weighting=samples", output=tmp_path)
    experiment = distopt.training.building.build(run.config)
    steps = run.commits.groupby("worker")["steps"].sum()
    expected = np.average(steps, weights=[len(shard) for shard in experiment.problem.shards])
    assert expected != pytest.approx(steps.mean(), rel=0.01)
    np.testing.assert_allclose(run.state["own/shift"], STEP * expected, rtol=1e-5)


@pytest.mark.threads
@pytest.mark.parametrize(
    ("method", "nodes"), [(ROUNDS, (0, 0)), (ROUNDS, (1, 2)), (MEETINGS, (0, 0)), (SAMPLED, (0,)), (REGIONS, (0, 0))]
)
def test_real_workers_bring_it_across_a_checkpoint(tmp_path, monkeypatch, method, nodes):
    spread_actors(monkeypatch, *nodes)
    words = f"launcher=ray launcher.workers_per_actor=2 {TASK} {method} checkpoint.seconds=600 name=run"
    if method in (ROUNDS, MEETINGS):
        words += " epochs=6"
        with monkeypatch.context() as patch:
            interrupt_at(patch, 56 if method == MEETINGS else 14)
            stopped = distopt.run(words, output=tmp_path)
        assert stopped.status == "interrupted"
    assert_learnt(distopt.run(words, output=tmp_path))


@pytest.mark.parametrize(
    "method",
    [
        "optimizer=adpsgd launcher.width=4",
        "optimizer=fedbuff clients.share=0.8 optimizer.buffer=2 evaluate.average=ema launcher.width=1",
        "optimizer=halos optimizer.period=2",
    ],
)
def test_a_checkpoint_from_before_it_was_sent_resumes(monkeypatch, method):
    words = [MODEL, *method.split(), "local=sgd", "stop.updates=21", "epochs=null"]
    *_, expected = checkpointed.train(words)
    with monkeypatch.context() as patch:
        patch.setattr(statistics, "list_carried", lambda *_: [])
        _, _, [(_, _, old), *_], _ = checkpointed.train(words)
    *_, resumed = checkpointed.train(words, old._replace(arrays={**old.arrays, UPGRADED: np.zeros(0)}))
    assert expected.center["state/own/steps"] > 0
    for name, array in expected.center.items():
        np.testing.assert_allclose(resumed.center[name], array, rtol=1e-6)


class Favouring(nn.Module):
    """Writes nothing but `a`, once it has trained."""

    vocab_size: int

    @nn.compact
    def __call__(self, x, train):
        favour = self.variable("own", "favour", jnp.zeros, self.vocab_size)
        if train:
            favour.value = 50 * jax.nn.one_hot(ord("a"), self.vocab_size)
        return nn.Embed(self.vocab_size, self.vocab_size)(x) + favour.value


def test_the_sample_text_is_written_with_it(tmp_path):
    words = "launcher=sim dataset=pydoc dataset.context=4 optimizer=dpsgd workers=2 steps=1 evaluate.samples=8"
    run = distopt.run(f"{words} model={__name__}:Favouring evaluate.points=1", output=tmp_path)
    assert "a" * 20 in (run.folder / SHOWN).read_text()
