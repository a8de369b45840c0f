"""DES-LOC, FedSAM and QSR of docs/examples follow their equations, in every engine and with other features."""

import math
from pathlib import Path

import numpy as np
import pytest

import distopt
from distopt import testing
from distopt.cluster import predict, schedule
from distopt.config import compose, validate
from distopt.errors import ConfigError
from distopt.launchers.inprocess import engine_plan
from distopt.launchers.saved_state import EngineKind
from distopt.launchers.workload import cluster, workload
from distopt.runner.preparation import check
from distopt.runs import checkpoints
from distopt.training.building import build
from scripts.tools.manual import DOCS
from tests.launchers.ray.threads import command

SAMPLES, FEATURES, WORKERS, STEPS, WINDOW, RATE = 16, 3, 4, 26, 2, 0.05
MODEL = f"""
import jax.numpy as jnp
from distopt.adapters.plain import plain_task


def net(*, shape, classes, kind):
    return plain_task(lambda key: {{"w": jnp.full(({FEATURES}, 1), 0.5)}}, lambda p, x: x @ p["w"], shape, kind)
"""
# A batch is a worker's whole shard, so that its gradient does not depend on the order of samples.
TASK = "model=net.py:net dataset=npz dataset.file=data.npz dataset.kind=numbers evaluate.points=1"
TASK += f" workers={WORKERS} batch_size={SAMPLES // WORKERS} steps={STEPS} local.learning_rate={RATE}"
TASK += " dataset.validation_x=train_x dataset.validation_y=train_y"
METHODS = {
    "desloc": f"local=adam optimizer.window={WINDOW} optimizer.first_period=2 optimizer.second_period=3",
    "fedsam": f"local=sgd optimizer.window={WINDOW} optimizer.radius=0.3",
    "qsr": "local=sgd optimizer.window=9 optimizer.shortest=2 optimizer.alpha=0.06 schedule=cosine schedule.warmup=3",
}
ONE_BY_ONE = "launcher=sim launcher.width=1"
each_method = pytest.mark.parametrize("method", METHODS)


@pytest.fixture(autouse=True)
def files(project):
    rng = np.random.default_rng(0)
    x, y = rng.normal(size=(SAMPLES, FEATURES)).astype(np.float32), rng.normal(size=SAMPLES).astype(np.float32)
    np.savez("data.npz", train_x=x, train_y=y)
    Path("net.py").write_text(MODEL)


def choose(method, *overrides):
    return " ".join([TASK, f"optimizer='{DOCS}/examples/{method}.py'", METHODS[method], *overrides])


def build_experiment(method, *overrides):
    return build(validate(compose(choose(method, *overrides))))


def weights(run):
    return run.params["w"].ravel()


def make_gradients(experiment):
    """Return the gradients of all workers' least-squares losses, as a function of their parameters, shape (n, d)."""
    x, y = (
        np.asarray(array, np.float64)[np.array(experiment.problem.shards)]
        for array in experiment.problem.dataset.train[:2]
    )
    return lambda w: np.einsum("kbd,kb->kd", x, np.einsum("kbd,kd->kb", x, w) - y.reshape(len(x), -1)) / x.shape[1]


def averaged(rows):
    return np.broadcast_to(rows.mean(axis=0), rows.shape)


def desloc(gradients, w):
    first, second = np.zeros_like(w), np.zeros_like(w)
    for t in range(1, STEPS + 1):
        g = gradients(w)
        first, second = 0.9 * first + 0.1 * g, 0.999 * second + 0.001 * g**2
        w = w - RATE * first / (1 - 0.9**t) / (np.sqrt(second / (1 - 0.999**t)) + 1e-8)
        w = w if t % WINDOW else averaged(w)
        first = first if t % (2 * WINDOW) else averaged(first)
        second = second if t % (3 * WINDOW) else averaged(second)
    return w[0]


def fedsam(gradients, w):
    for t in range(1, STEPS + 1):
        g = gradients(w)
        w = w - RATE * gradients(w + 0.3 * g / np.linalg.norm(g, axis=1, keepdims=True))
        w = w if t % WINDOW else averaged(w)
    return w[0]


def cosine(t):
    return RATE * ((t + 1) / 3 if t < 3 else 0.1 + 0.9 * (1 + math.cos(math.pi * (t - 3) / (STEPS - 3))) / 2)


def list_qsr_windows():
    lengths = []
    while (t := sum(lengths)) < STEPS:
        lengths.append(min(max(2, math.floor((0.06 / cosine(max(t, 3))) ** 2)), 9, STEPS - t))
    return lengths


def qsr(gradients, w):
    ends = set(np.cumsum(list_qsr_windows()))
    for t in range(STEPS):
        w = w - cosine(t) * gradients(w)
        w = averaged(w) if t + 1 in ends else w
    return w[0]


def solve(method):
    gradients = make_gradients(build_experiment(method, ONE_BY_ONE))
    return {"desloc": desloc, "fedsam": fedsam, "qsr": qsr}[method](gradients, np.full((WORKERS, FEATURES), 0.5))


DESLOC_BYTES = [4 * FEATURES * (1 + (i % 2 == 0) + (i % 3 == 0)) for i in range(1, STEPS // WINDOW + 1)]


def assert_follows_equations(run, method):
    assert run.status == "done", run.info["reason"]
    np.testing.assert_allclose(weights(run), solve(method), atol=2e-5)
    own = run.commits[run.commits["worker"] == 1]
    if method == "desloc" and run.info["mode"] == "server":
        assert own["bytes_up"].tolist() == own["bytes_down"].tolist() == DESLOC_BYTES
    if method == "qsr":
        assert own["steps"].tolist() == list_qsr_windows()
        assert set(own["steps"]) == {2, 4, 8}


def resume_from_checkpoint(run, update=None):
    (run.folder / "summary.json").unlink()
    checkpoints.forget(run.folder, after=update or min(int(f.stem) for f in run.folder.glob("checkpoints/*.json")))
    resumed = distopt.run(f"resume='{run.folder}'")
    assert 0 < resumed.info["resumed"][0]["update"] < resumed.summary["updates"]
    return resumed


@each_method
def test_an_example_has_at_most_40_lines(method):
    assert len((DOCS / "examples" / f"{method}.py").read_text().splitlines()) <= 40


@pytest.mark.slow
@pytest.mark.parametrize("engine", ["one by one", "vectorized", "chained"])
@each_method
def test_a_simulation_follows_the_equations_and_resumes(monkeypatch, method, engine):
    width = {"one by one": 1, "vectorized": 4, "chained": "null"}[engine]
    monkeypatch.setattr(engine_plan, "MANY", 1)
    settings = f"launcher=sim launcher.width={width} checkpoint.every=2"
    plan = engine_plan.plan_engine([build_experiment(method, settings)])
    assert (plan.kind is EngineKind.CHAINED) == (engine == "chained")
    run = distopt.run(choose(method, settings))
    assert run.info["vectorized"] == (engine != "one by one")
    assert_follows_equations(run, method)
    expected = weights(run).tobytes()
    resumed = resume_from_checkpoint(run)
    assert weights(resumed).tobytes() == expected
    assert_follows_equations(resumed, method)


@pytest.mark.slow
@pytest.mark.threads
@each_method
def test_real_workers_follow_the_equations_and_resume(method):
    run = distopt.run(choose(method, "launcher.chaos={latency:0.03} checkpoint.every=1"))
    assert_follows_equations(run, method)
    steps_and_bytes = run.commits[["steps", "bytes_up"]]
    resumed = resume_from_checkpoint(run)
    assert resumed.commits[["steps", "bytes_up"]].equals(steps_and_bytes)
    assert command("replay", str(run.folder), cwd=run.folder).stdout.startswith("identical")


@pytest.mark.slow
@pytest.mark.ray
@pytest.mark.parametrize("method", METHODS)
def test_real_processes_that_all_reduce_agree_with_the_simulation(method):
    settings = choose(method, "workers=2 batch_size=8 launcher.exchange=allreduce")
    real, simulated = distopt.run(settings), distopt.run(settings, ONE_BY_ONE)
    np.testing.assert_allclose(weights(real), weights(simulated), atol=2e-5)
    assert real.commits["bytes_up"].tolist() == simulated.commits["bytes_up"].tolist()


@pytest.mark.slow
@pytest.mark.parametrize("method", ["desloc", "fedsam", "qsr"])
def test_an_example_keeps_the_contract(monkeypatch, method):
    monkeypatch.syspath_prepend(DOCS / "examples")
    testing.check(getattr(__import__(method), method), window=4)


@pytest.mark.slow
@pytest.mark.parametrize(
    ("method", "feature"),
    [
        *((method, "launcher.exchange=allreduce") for method in METHODS),
        *((method, "launcher.servers=2") for method in METHODS),
        *((method, "compression=topk compression.share=1") for method in ("fedsam", "qsr")),
        *((method, "clients.weighting=samples") for method in METHODS),
        ("desloc", "debug=true"),
        ("fedsam", "debug=true"),
    ],
)
def test_features_that_change_no_number_leave_the_equations(method, feature):
    assert_follows_equations(distopt.run(choose(method, ONE_BY_ONE, feature)), method)


@pytest.mark.slow
@pytest.mark.parametrize("width", [1, 4])
def test_sampled_clients_keep_their_moments_and_get_the_averages_that_are_due(width):
    settings = f"launcher=sim launcher.width={width} clients.share=0.5"
    run = distopt.run(choose("desloc", settings))
    gradients = make_gradients(build_experiment("desloc", settings))
    cohorts = [rows["client"].astype(int).tolist() for _, rows in run.commits.groupby("update")]
    center, (first, second), t = np.full(FEATURES, 0.5), np.zeros((2, WORKERS, FEATURES)), np.zeros((WORKERS, 1))
    for number, (cohort, following) in enumerate(zip(cohorts, [*cohorts[1:], []], strict=True), 1):
        w = np.tile(center, (WORKERS, 1))
        for _ in range(WINDOW):
            g, t[cohort] = gradients(w)[cohort], t[cohort] + 1
            first[cohort], second[cohort] = 0.9 * first[cohort] + 0.1 * g, 0.999 * second[cohort] + 0.001 * g**2
            scale = np.sqrt(second[cohort] / (1 - 0.999 ** t[cohort])) + 1e-8
            w[cohort] -= RATE * first[cohort] / (1 - 0.9 ** t[cohort]) / scale
        center = w[cohort].mean(axis=0)
        for moment, period in ((first, 2), (second, 3)):
            if number % period == 0:
                moment[following] = moment[cohort].mean(axis=0)
    np.testing.assert_allclose(weights(run), center, atol=2e-5)
    assert run.commits["bytes_up"][::2].tolist()[: len(DESLOC_BYTES)] == DESLOC_BYTES


@pytest.mark.slow
@pytest.mark.parametrize("method", ["fedsam", "qsr"])
@pytest.mark.parametrize("feature", ["clients.share=0.5 compression=int8", "fragments.count=2"])
def test_other_features_train(method, feature):
    run = distopt.run(choose(method, ONE_BY_ONE, feature))
    assert run.status == "done"
    assert run.evals["loss"].iloc[-1] < run.evals["loss"].iloc[0]


@pytest.mark.parametrize(
    ("method", "feature", "told"),
    [
        ("desloc", "compression=int8", "some parts only in some rounds; set compression=none"),
        ("desloc", "compression=both compression@compression.commits=none", "set compression=none"),
        ("desloc", "launcher=ray launcher.servers=2", "cannot be sharded; set launcher.servers=1"),
        ("desloc", "quorum.size=2", "quorum of optimizer=desloc:desloc: size=2: its commits hold more"),
        ("desloc", "fragments.overlap=1", "no updates or parameters that can be cut"),
        ("desloc", "launcher=ray launcher.on_worker_loss=continue", "need all workers in every round"),
        ("desloc", "fragments.count=2", "no updates or parameters that can be cut"),
        ("desloc", "fold=median", "no single update"),
        ("desloc", "local.on_pull=reset", "set local.on_pull=keep"),
        ("desloc", "optimizer.first_period=0", r"period=0 must be a whole number >= 1"),
        ("qsr", "schedule.clock=share schedule.warmup=0.1", "set schedule.clock=steps"),
        ("qsr", "schedule.clock=updates schedule.warmup=0.1", "set schedule.clock=steps"),
        ("qsr", "optimizer.shortest=0 optimizer.alpha=1e-9", r"gives 0 steps at step 0 \(line \d+ of qsr.py\)"),
    ],
)
def test_what_does_not_suit_is_refused_before_training(method, feature, told):
    launcher = "" if "launcher=" in feature else ONE_BY_ONE
    with pytest.raises(ConfigError, match=told):
        check([build_experiment(method, launcher, feature)])


@pytest.mark.parametrize("network", ["shared=false", "shared=true", "collective=ring"])
def test_a_part_takes_time_only_in_the_rounds_in_which_it_is_sent(network):
    links = " ".join(
        f"cluster.network.{way}.{each}" for way in ("up", "down") for each in ("bytes_per_s=12", "latency_s=0")
    )
    idle = "cluster.step.law=deterministic cluster.server.seconds=0 cluster.step.seconds=1e-6"
    experiment = build_experiment("desloc", ONE_BY_ONE, links, idle, f"cluster.network.{network}")
    planned = cluster(experiment), workload(experiment)
    sent, ring = np.cumsum(DESLOC_BYTES), 2 * (WORKERS - 1) / WORKERS
    both_ways = 2 * sent - DESLOC_BYTES  # an update is made before its reply travels
    on_the_way = {"shared=false": both_ways, "shared=true": WORKERS * both_ways}.get(network, ring * sent)
    np.testing.assert_allclose([update.time_s for update in schedule(*planned)], on_the_way / 12, rtol=1e-3)
    total = WORKERS * sent[-1] * (ring if "ring" in network else 1)
    assert predict(*planned)["bytes_up"] == pytest.approx(total, rel=0.02)


@pytest.mark.slow
def test_each_gradient_of_a_step_takes_a_step_s_time():
    seconds = {
        method: cluster(build_experiment(method, ONE_BY_ONE, "cluster.step.seconds=0.25")).step.seconds
        for method in METHODS
    }
    assert seconds == {"desloc": 0.25, "fedsam": 0.5, "qsr": 0.25}
