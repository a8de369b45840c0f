"""What a worker returns with: its state, and the learning rate and the window of its round."""

import json

import numpy as np
import pytest

import distopt
from distopt.cli import main
from distopt.config import compose, validate
from distopt.errors import ConfigError
from distopt.launchers.inprocess import engine_plan
from distopt.training.building import build
from distopt.training.checks.fidelity import require_faithful
from tests.absences.tools import (
    CONTINUE,
    COSINE,
    ENGINES,
    HALF_ABSENT,
    RATE,
    ROUNDS,
    WINDOW,
    build_task,
    list_overrides,
    write_trace,
)
from tests.clients.tools import built, trained

pytestmark = [pytest.mark.slow, pytest.mark.vectorized]


@pytest.fixture(autouse=True)
def chain_short_runs(monkeypatch):
    monkeypatch.setattr(engine_plan, "MANY", 1)


def compute_cosine(position, length):
    return RATE * (1 + np.cos(np.pi * np.asarray(position) / length)) / 2


@pytest.mark.parametrize("engine", ENGINES)
def test_a_member_of_an_ensemble_continues_from_its_last_commit(tmp_path, engine):
    overrides = f"optimizer=ensemble steps=12 budget=per_worker stop.updates=null {ENGINES[engine]}"
    disturbed = trained(build_task(f"{overrides} {write_trace(tmp_path, '0,0.08,0.1')}"))
    np.testing.assert_allclose(*disturbed.center.values(), *trained(build_task(overrides)).center.values(), atol=1e-6)


@pytest.mark.parametrize("engine", ENGINES)
@pytest.mark.parametrize("clock", ["null", "share"])
def test_behind_a_barrier_a_schedule_follows_the_steps_of_all_workers(tmp_path, engine, clock):
    trace = write_trace(tmp_path, "1,0.05,0.2 3,0,0.3")
    overrides = f"optimizer=averaging steps=42 {COSINE} schedule.clock={clock} {trace} {CONTINUE} {ENGINES[engine]}"
    commits = trained(build_task(overrides)).commits
    assert commits.groupby("update").size().nunique() == 3
    earlier_commits = np.searchsorted(commits["update"], commits["update"])
    np.testing.assert_allclose(commits["rate"], compute_cosine(earlier_commits, len(commits)), atol=1e-7)


def test_with_equally_many_absent_a_schedule_with_a_length_follows_the_rounds(tmp_path):
    trace = write_trace(tmp_path, HALF_ABSENT, ROUNDS)
    commits = trained(build_task(f"optimizer=averaging steps=99 {COSINE} schedule.length=42 {trace}")).commits
    np.testing.assert_allclose(commits["rate"], compute_cosine(WINDOW * (commits["update"] - 1), 42), atol=1e-7)


@pytest.mark.parametrize(
    ("overrides", "rows"),
    [
        ("optimizer=averaging", "1,2,30 2,0,9"),
        ("optimizer=averaging", "1,2, 2,3,6"),
        ("optimizer=averaging launcher.width=4", "1,2, 2,3,6"),
        ("optimizer=synchronous", "1,2,30 2,0,9"),
        ("optimizer=synchronous", "1,2, 2,3,6"),
        ("optimizer=fedavg clients.epochs=3", "1,2, 2,3,16"),
        ("optimizer=omnivore optimizer.groups=2", "0,0,12 2,0,12"),
    ],
)
def test_a_schedule_ends_with_the_run_whoever_is_absent(tmp_path, overrides, rows):
    overrides += f" steps=60 stop.updates=null {COSINE} {write_trace(tmp_path, rows, ROUNDS)}"
    rates = trained(build_task(overrides)).commits.groupby("update")["rate"].first()
    assert (rates.diff().dropna() < 0).all()
    assert 0 < rates.iloc[-1] < 0.01 * RATE


def test_unequal_budgets_keep_their_learning_rates_through_an_outage_that_is_waited_for(tmp_path):
    overrides = f"optimizer=averaging local=sgd optimizer.window=2 epochs=3 stop.updates=null {COSINE} launcher.width=1"
    overrides += " budget=per_worker clients.weighting=equal"
    plain = trained(built(overrides)).commits
    disturbed = trained(built(f"{overrides} {write_trace(tmp_path, '1,0.05,0.2')}")).commits
    assert plain.groupby("update").size().nunique() > 4
    assert disturbed[["rate", "loss"]].equals(plain[["rate", "loss"]])


@pytest.mark.parametrize("engine", ENGINES)
def test_a_late_joiner_takes_the_planned_window_of_the_round_in_its_time(tmp_path, engine):
    overrides = f"optimizer=post_local optimizer.warmup=4 {write_trace(tmp_path, '3,0,6 1,1,3', ROUNDS)}"
    commits = trained(build_task(f"{overrides} {ENGINES[engine]} cluster.step.law=deterministic")).commits
    assert commits["steps"].tolist() == np.where(commits["update"] <= 4, 1, WINDOW).tolist()
    np.testing.assert_allclose(commits["compute_s"], 0.01 * commits["steps"])


BY_RATE = """
from distopt.optimizers.averaging import averaging
from distopt.rules import Planned, Steps
def by_rate():
    plan = Planned.by_rate(lambda window, step, rate: 1 if rate(step) > 0.05 else window)
    return averaging()._replace(worker=averaging().worker._replace(steps=Steps(until=plan)))
"""


def test_windows_that_are_planned_by_the_rate_follow_the_rate_that_they_get(tmp_path):
    (path := tmp_path / "by_rate.py").write_text(BY_RATE)
    overrides = f"optimizer={path}:by_rate steps=21 {COSINE} {write_trace(tmp_path, '0,0,28 1,0,28', ROUNDS)}"
    commits = trained(build_task(f"{overrides} stop.updates=24 budget=per_worker")).commits
    length = 14  # counted with the plan for 21 steps: half of the workers take 22 windows of one step, and two of three
    np.testing.assert_allclose(commits["rate"], compute_cosine(commits["clock"].clip(upper=length), length), atol=1e-7)
    planned = np.where(commits["clock"] < length / 2, 1, WINDOW)
    remaining = 21 - commits.groupby("worker")["steps"].cumsum() + commits["steps"]
    assert commits["steps"].tolist() == np.minimum(planned, remaining).tolist()
    assert set(commits["steps"]) == {1, WINDOW}


@pytest.mark.parametrize("engine", ENGINES)
def test_without_a_barrier_the_clock_of_samples_is_that_of_the_pulled_center(tmp_path, engine):
    overrides = f"optimizer=downpour stop.updates=40 {COSINE} schedule.clock=samples schedule.length=120"
    commits = trained(build_task(f"{overrides} {write_trace(tmp_path, '1,0.05,0.2')} {ENGINES[engine]}")).commits
    np.testing.assert_array_equal(commits["clock"], WINDOW * (commits["update"] - 1 - commits["staleness"]))


@pytest.mark.parametrize(
    ("header", "rows", "keeps"), [(ROUNDS, "0,2,3", True), ("worker,start_s,end_s", "0,0.07,1", False)]
)
def test_a_crash_loses_the_momentum_and_a_missed_round_does_not(tmp_path, header, rows, keeps):
    overrides = "optimizer=averaging workers=1 local=momentum stop.updates=4"
    plain = trained(build_task(overrides)).commits["loss"]
    disturbed = trained(build_task(f"{overrides} {write_trace(tmp_path, rows, header)}")).commits["loss"]
    assert (plain == disturbed).tolist() == [True, True, keeps, keeps]


DATA = """
import numpy as np
def data():
    rows = [(x + 5, x.sum()) for x in np.random.default_rng(0).standard_normal((320, 2), "f")]
    return rows[:256], rows[256:]
"""
FLAX = """
import flax.linen as nn, jax.numpy as jnp
class Net(nn.Module):
    @nn.compact
    def __call__(self, x, train):
        mean = self.variable("learnt", "mean", jnp.zeros, 2)
        gain = self.variable("learnt", "gain", jnp.zeros, ())  # only training reads it
        if train:
            mean.value += 0.05 * (x.mean(0) - mean.value)
            gain.value += 0.05 * (1 - gain.value)
        return nn.Dense(1, use_bias=False)(gain.value * (x - 5) if train else x - mean.value)[:, 0]
def loss(model, batch, train):
    return ((model(batch[0], train) - batch[1]) ** 2).mean()
"""
TORCH = """
import torch
class Net(torch.nn.Module):
    def __init__(self):
        super().__init__()
        self.layer = torch.nn.Linear(2, 1, bias=False)
        self.register_buffer("mean", torch.zeros(2))
    def forward(self, x):
        if self.training:
            self.mean.add_(0.05 * (x.mean(0) - self.mean))
        return self.layer(x - 5 if self.training else x - self.mean)[:, 0]
def loss(model, batch):
    return ((model(batch[0]) - batch[1]) ** 2).mean()
"""


@pytest.mark.parametrize(
    ("package", "overrides", "rows"),
    [
        ("flax", "launcher.width=1", "1,1.41,1.42"),
        ("flax", "launcher.width=4", "1,1.41,1.42"),
        ("torch", f"launcher.width=1 {CONTINUE}", "1,0,1.41"),
        ("torch", f"launcher.width=4 {CONTINUE}", "1,0,1.41"),
        ("torch", "adapter.execution=eager", "1,1.41,1.42"),
    ],
)
def test_learnt_state_survives_an_outage_and_reaches_a_late_joiner(tmp_path, package, overrides, rows):
    pytest.importorskip(package)
    (path := tmp_path / "moving.py").write_text(DATA + (FLAX if package == "flax" else TORCH))
    overrides += f" launcher=sim model={path}:Net model.loss={path}:loss dataset={path}:data optimizer=averaging"
    overrides += " optimizer.window=5 workers=2 local=sgd local.learning_rate=0.1 epochs=null stop.updates=31"
    run = distopt.run(f"{overrides} evaluate.points=2 {write_trace(tmp_path, rows)} output={tmp_path}")
    assert (run.events["kind"] == "returned").sum() == 1
    assert run.summary["validation_loss_final"] < 0.05
    assert run.commits["loss"].iloc[-6:].max() < 0.01


@pytest.mark.parametrize("statistics", ["average", "local"])
def test_batch_statistics_survive_alike_in_both_engines(tmp_path, statistics):
    def train_statistics(overrides):
        overrides += f" launcher=sim optimizer=averaging local=sgd model.norm=batch model.statistics={statistics}"
        center = trained(build(validate(compose(f"{overrides} optimizer.window=2 steps=40".split())))).center
        return np.concatenate([array.ravel() for name, array in center.items() if name.startswith("state/")])

    trace = write_trace(tmp_path, "1,0.39,0.395")
    plain = train_statistics("launcher.width=1")
    for width in (1, 4):
        disturbed = train_statistics(f"launcher.width={width} {trace}")
        np.testing.assert_allclose(disturbed, plain, atol=1e-4 if statistics == "local" else 0.03)


@pytest.mark.parametrize(
    "overrides",
    [
        "optimizer=scaffold",
        "optimizer=scaffold launcher.width=4",
    ],
)
def test_a_run_with_missed_rounds_continues_and_replays(tmp_path, capsys, overrides):
    overrides += f" local=momentum {COSINE} schedule.length=60 {write_trace(tmp_path, f'{HALF_ABSENT} 0,1,2', ROUNDS)}"
    whole = distopt.run(list_overrides(f"{overrides} output={tmp_path}"))
    first = distopt.run(list_overrides(f"{overrides} checkpoint.every=8 output={tmp_path}"))
    (first.folder / "run.json").write_text(json.dumps({**first.info, "status": "interrupted"}))
    longer = distopt.run([f"resume={first.folder}"])
    assert longer.info["resumed"][0]["update"] == 8
    assert longer.commits.equals(whole.commits)
    assert whole.events["kept"].any()
    assert whole.commits.groupby("update")["rate"].nunique().max() == 1
    assert main(["replay", str(longer.folder)]) == 0
    assert "width=4" in overrides or capsys.readouterr().out.startswith("identical")


@pytest.mark.parametrize("failures", ["rounds", "cluster.failures.mean_time_s=0.1 cluster.failures.downtime_s=0.1"])
def test_a_replay_takes_the_failures_from_its_run(tmp_path, failures):
    overrides = list_overrides(f"optimizer=scaffold {COSINE} steps=42 output={tmp_path}")
    failures = write_trace(tmp_path, HALF_ABSENT, ROUNDS) if failures == "rounds" else failures
    run = distopt.run([*overrides, *failures.split(), CONTINUE])
    without_launcher = [override for override in overrides if not override.startswith("launcher")]
    replayed = distopt.run([*without_launcher, "launcher=replay", f"launcher.trace={run.folder}"])
    assert run.commits.groupby("update").size().min() < 4
    assert replayed.commits[["loss", "rate"]].equals(run.commits[["loss", "rate"]])


def test_scaffold_is_refused_when_it_cannot_use_its_rules_for_partial_participation(tmp_path):
    overrides = f"optimizer=scaffold {write_trace(tmp_path, HALF_ABSENT, ROUNDS)}"
    require_faithful(build_task(overrides))
    with pytest.raises(ConfigError, match="must lose no state or commit"):
        require_faithful(build_task(f"{overrides} cluster.failures.mean_time_s=1"))
    require_faithful(build_task(f"{overrides} cluster.failures.mean_time_s=1 resume={tmp_path}"))


def test_without_a_barrier_no_window_is_computed_ahead_for_a_worker_that_misses_rounds(tmp_path):
    overrides = f"optimizer=downpour local=momentum stop.updates=30 {write_trace(tmp_path, HALF_ABSENT, ROUNDS)}"
    single, batched = (trained(build_task(f"{overrides} {ENGINES[engine]}")) for engine in ("single", "batched"))
    np.testing.assert_allclose(batched.commits["loss"], single.commits["loss"], rtol=1e-4)
