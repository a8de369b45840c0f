"""Running statistics of models: which an evaluation uses, and how they come to the server beside commits."""

from pathlib import Path
from typing import Any

import jax
import jax.numpy as jnp
import numpy as np
import optax
import pytest

import distopt
from distopt import config, models, optimizers
from distopt.config import compose, validate
from distopt.errors import ConfigError
from distopt.optimizers.parts.carried import Sent, carrying
from distopt.rules import Commits, DistributedOptimizer, Evaluated, Statistic
from distopt.runs.results import Run
from distopt.tasks import Task
from distopt.training.building import add_teacher_outputs, build
from distopt.training.pipeline import statistics
from distopt.training.pipeline.trial import trial_commit
from distopt.training.server.server import Server
from distopt.training.worker.batches import Itinerary
from distopt.training.worker.state import WorkerState
from distopt.training.worker.worker_programs import Replica
from distopt.trees import named
from tests.runner.interruptions import assert_equal, cut

NET = ["model=mlp", "model.hidden=[8]", "model.norm=batch", "local=sgd", "local.learning_rate=0.05"]
RUN = [*NET, "launcher=sim", "launcher.width=1", "workers=3", "steps=60", "optimizer.window=2", "evaluate.points=1"]
N, START = 3, jnp.zeros(2)


def array(*values: float) -> np.ndarray:
    return np.array(values, np.float32)


def statistic(name: str, values: Any) -> Statistic:
    a = np.asarray(values)
    return Statistic(name, str(a.dtype), a.shape, a.tobytes())


def plain(name: str, **settings: Any) -> DistributedOptimizer:
    chosen = dict(config.compose([f"optimizer={name}"])["optimizer"]) | {"window": 1} | settings
    return optimizers.build(chosen, optax.sgd(0.1), N)


def rules(name: str, *, each: bool = False, **settings: Any) -> DistributedOptimizer:
    """An optimizer whose commits carry a variance of two features and a count, initially 1 and 0."""
    initial = statistic("var", array(1, 1)), statistic("count", np.int32(0))
    return carrying(plain(name, **settings), initial, each=each)


def update(optimizer: DistributedOptimizer, state: Any, who: list[int], variances: list[float], norm: float = 1) -> Any:
    """Apply one update, of commits with these variances and as many batches; return it."""
    message, _ = trial_commit(optimizer, START)
    q = len(who)
    inner = jax.tree.map(lambda leaf: jnp.broadcast_to(norm * jnp.ones_like(leaf), (q, *leaf.shape)), message.rule)
    var = jnp.asarray(variances, jnp.float32)
    sent = Sent(inner, {"var": jnp.stack([var, 2 * var], axis=1), "count": var.astype(jnp.int32)}, jnp.ones(q, bool))
    pulled = jnp.broadcast_to(START, (q, 2))
    return optimizer.server.update(Commits(jnp.asarray(who), jnp.zeros(q, jnp.int32), sent, pulled), state, START)


@pytest.mark.slow
@pytest.mark.parametrize("each", [False, True])
def test_the_server_keeps_the_latest_of_every_worker(each: bool) -> None:
    optimizer = rules("downpour", each=each)
    assert optimizer.carried
    state = optimizer.server.init(START, N)
    first = optimizer.carried.of(state)
    np.testing.assert_array_equal(first["var"], np.ones((N, 2) if each else 2))  # nobody has sent any
    state = update(optimizer, state, [2], [6]).state
    state = update(optimizer, state, [0], [3]).state
    state = update(optimizer, state, [2], [4]).state
    found = optimizer.carried.of(state)
    if each:  # worker 1, of which nothing is known, has the mean of the others'
        np.testing.assert_allclose(found["var"], [[3, 6], [3.5, 7], [4, 8]])
        assert found["count"].tolist() == [3, 4, 4]
    else:
        np.testing.assert_allclose(found["var"], [3.5, 7])
        assert found["count"].tolist() == 4
    assert found["count"].dtype == jnp.int32


@pytest.mark.slow
@pytest.mark.parametrize("name", ["downpour", "averaging", "easgd", "fedopt"])
def test_statistics_touch_neither_center_nor_replies_nor_norm(name: str) -> None:
    optimizer, without = rules(name), plain(name)
    message, _ = trial_commit(without, START)
    stacked = jax.tree.map(lambda leaf: jnp.broadcast_to(jnp.ones_like(leaf), (N, *leaf.shape)), message)
    commits = Commits(jnp.arange(N), jnp.zeros(N, jnp.int32), stacked, jnp.broadcast_to(START, (N, 2)))
    expected = without.server.update(commits, without.server.init(START, N), START)
    found = update(optimizer, optimizer.server.init(START, N), [0, 1, 2], [1, 2, 3])
    np.testing.assert_array_equal(found.center, expected.center)
    jax.tree.map(np.testing.assert_array_equal, found.replies, expected.replies)
    np.testing.assert_allclose(found.norm, jnp.sqrt(2) * np.ones(N), rtol=1e-6)


def test_what_is_not_finite_is_not_kept() -> None:
    optimizer = rules("downpour")
    assert optimizer.carried
    state = update(optimizer, optimizer.server.init(START, N), [1], [5]).state
    for variances, norm in (([np.nan], 1), ([np.inf], 1), ([7], np.nan)):
        result = update(optimizer, state, [1], variances, norm)
        assert not np.isfinite(result.norm).any()
        np.testing.assert_allclose(optimizer.carried.of(result.state)["var"], [5, 10])


@pytest.mark.slow
def test_updates_without_commits_leave_statistics_alone() -> None:
    optimizer = rules("fedbuff", buffer=2)
    server = Server(optimizer, START, N)
    server.state = update(optimizer, server.state, [0], [5]).state
    server.admission.version = 1
    server.finish()
    assert server.version == 2
    assert isinstance(server.result, Evaluated)
    np.testing.assert_allclose(server.result.statistics["var"], [5, 10])


def test_running_statistics_are_what_refresh_computes_anew() -> None:
    def refresh(params: Any, state: Any, batch: Any) -> Any:
        del params
        return state | {"mean": {"a": jnp.mean(batch)}, "seen": jnp.int32(0)}

    task: Any = Task(
        init=lambda key: ({}, {"mean": {"a": jnp.zeros(())}, "other": jnp.zeros(3), "seen": jnp.int32(1), "key": key}),
        forward=lambda *arguments: arguments[:2],
        measure=lambda *arguments: {},
        metrics=(),
        refresh=refresh,
    )
    batch = jax.ShapeDtypeStruct((4,), jnp.float32)
    assert statistics.list_running(task, batch) == ["mean/a", "seen"]
    assert statistics.list_running(task._replace(refresh=None), batch) == []
    assert statistics.list_running(task._replace(refresh=lambda params, state, batch: state), batch) == []


@pytest.mark.slow
@pytest.mark.parametrize(("norm", "count"), [("batch", 2), ("whitening", 2), ("layer", 0)])
def test_norms_of_the_perceptron_have_them(norm: str, count: int) -> None:
    settings = dict(config.compose(["model=mlp", f"model.norm={norm}"])["model"])
    task = models.build(settings, (6,), 2)
    assert len(statistics.list_running(task, (jnp.zeros((4, 6)), jnp.zeros(4, jnp.int32)))) == count


@pytest.fixture(scope="module")
def runs(tmp_path_factory: pytest.TempPathFactory) -> dict[str, Run]:
    """The same run, evaluated in three ways."""
    folder = tmp_path_factory.mktemp("runs")
    ways = ("recompute", "average", "local")
    return {which: distopt.run([*RUN, f"model.statistics={which}", f"output={folder}"]) for which in ways}


def parts(run: Run) -> tuple[dict[str, Any], dict[str, Any]]:
    """Parameters and statistics in `model.npz`."""
    with np.load(run.folder / "model.npz") as arrays:
        found = dict(arrays)
    names = [name for name in found if name.startswith(statistics.STATE)]
    return {name: found[name] for name in found if name not in names}, {name: found[name] for name in names}


@pytest.mark.slow
def test_training_is_the_same_and_bytes_count(runs: dict[str, Run]) -> None:
    params = [parts(run)[0] for run in runs.values()]
    for other in params[1:]:
        jax.tree.map(np.testing.assert_array_equal, other, params[0])
    sizes = {which: set(run.commits["bytes_up"]) for which, run in runs.items()}
    (plain,) = sizes["recompute"]
    assert sizes["average"] == sizes["local"] == {plain + 2 * 4 * 8 + 1}  # mean and variance of 8 units, and a flag
    assert len({tuple(run.commits["bytes_down"]) for run in runs.values()}) == 1


@pytest.mark.slow
@pytest.mark.parametrize("name", ["average", "local"])
def test_they_are_the_workers_own_by_hand(tmp_path: Path, name: str) -> None:
    """Windows of two workers and the mean of their parameters, one after the other, with nothing carried anywhere."""
    settings = [*RUN, "optimizer=averaging", "workers=2", "steps=8", f"output={tmp_path}"]
    run = distopt.run([*settings, f"model.statistics={name}"])
    experiment = build(validate(compose(settings)))
    replica = Replica(experiment)
    ways = [Itinerary(experiment, worker) for worker in range(2)]
    positions = [replica.start() for _ in ways]
    for _ in range(4):  # windows of two steps
        flights = [replica.compute_window(position, way.next()) for position, way in zip(positions, ways, strict=True)]
        mean = jax.tree.map(lambda *ends: sum(ends) / 2, *[flight.window.end for flight in flights])
        positions = [WorkerState(mean, flight.local, flight.model, flight.rule) for flight in flights]
    states = [position.model for position in positions]
    _, found = parts(run)
    both: Any = jax.tree.map(lambda *leaves: np.stack(leaves), *states)
    like = both if name == "local" else jax.tree.map(lambda leaf: leaf.mean(axis=0), both)
    expected = {f"state/{key}": value for key, value in named(like).items()}
    assert found.keys() == expected.keys()
    for key, value in expected.items():
        np.testing.assert_allclose(found[key], value, rtol=1e-5, atol=1e-7)
    task, data = experiment.problem.model, experiment.problem.dataset
    assert data
    measured = []
    for state in states if name == "local" else [like]:
        outputs, _ = task.forward(positions[0].params, state, data.validation, None)
        measured.append(task.measured(task.measure(outputs, data.validation), np)["loss"])
    assert run.evals["loss"].iloc[-1] == pytest.approx(np.mean(measured), rel=1e-4)


@pytest.mark.slow
def test_seeds_share_their_programs() -> None:
    experiments = [build(validate(compose([*RUN, "model.statistics=local", f"seed={seed}"]))) for seed in (0, 1)]
    assert experiments[0].sizes.program_key == experiments[1].sizes.program_key
    assert experiments[0].method.optimizer is experiments[1].method.optimizer


@pytest.mark.slow
@pytest.mark.parametrize("width", [1, 4])
def test_a_run_that_was_cut_off_ends_as_if_nothing_had_happened(tmp_path: Path, width: int) -> None:
    settings = [*RUN, "model.statistics=average", f"launcher.width={width}", "stop.updates=60", "steps=150"]
    settings += ["checkpoint.every=20", "evaluate.every=20"]
    whole = distopt.run([*settings, f"output={tmp_path / 'whole'}"])
    folder = cut(distopt.run([*settings, f"output={tmp_path / 'cut'}"]))
    assert_equal(distopt.run([f"resume={folder}"]), whole)


@pytest.mark.slow
@pytest.mark.parametrize(("optimizer", "name"), [("adag", "average"), ("adag", "local"), ("ensemble", "local")])
def test_a_teacher_says_what_its_run_measured(tmp_path: Path, optimizer: str, name: str) -> None:
    words = [*RUN, f"optimizer={optimizer}", f"model.statistics={name}", f"output={tmp_path}"]
    teacher = distopt.run(words)
    plain = [*RUN, "model.norm=none", "distillation.temperature=1", f"teacher={teacher.folder}"]
    (made,) = add_teacher_outputs([build(validate(compose(plain)))])
    assert made.problem.dataset
    _, y, says = made.problem.dataset.validation
    loss = -says[np.arange(len(y)), y].mean()
    if optimizer == "adag" and name == "local":  # they speak together, and are measured one by one
        assert loss < teacher.summary["validation_loss_final"]
    else:
        assert loss == pytest.approx(teacher.summary["validation_loss_final"], rel=1e-4)


@pytest.mark.slow
def test_a_teacher_without_its_statistics_is_refused(runs: dict[str, Run], tmp_path: Path) -> None:
    folder = tmp_path / "teacher"
    folder.mkdir()
    for path in runs["average"].folder.iterdir():
        if path.is_file() and path.name != "model.npz":
            (folder / path.name).write_bytes(path.read_bytes())
    params, kept = parts(runs["average"])
    np.savez(folder / "model.npz", **params)
    with pytest.raises(ConfigError, match=r"has state/batch_stats/BatchNorm_0/mean of shape .*, model.npz None"):
        build(validate(compose([*RUN, f"teacher={folder}"])))
    np.savez(folder / "model.npz", **params, **{key: value[:3] for key, value in kept.items()})
    with pytest.raises(ConfigError, match="has state/batch_stats/BatchNorm_0/mean of shape"):
        build(validate(compose([*RUN, f"teacher={folder}"])))


@pytest.mark.slow
@pytest.mark.parametrize(
    "optimizer",
    [
        "gem",
        "backup",
        "ssp",
        "fedbuff",
        "sandblaster",
        "post_local",
        "synchronous",
    ],
)
def test_every_kind_of_exchange_carries_them(tmp_path: Path, optimizer: str) -> None:
    words = [*RUN, f"optimizer={optimizer}", "model.statistics=average", "on_bad_commit=drop", f"output={tmp_path}"]
    if optimizer == "sandblaster":
        words += ["optimizer.window=5", "batch_size=8"]
    if optimizer == "synchronous":
        words.append("optimizer.window=1")
    run = distopt.run(words)
    assert run.status in ("done", "stopped"), run.info["reason"]
    _, kept = parts(run)
    assert all((value > 0).all() for key, value in kept.items() if key.endswith("var"))
    assert any((value != 1).any() for key, value in kept.items() if key.endswith("var"))


@pytest.mark.slow
@pytest.mark.parametrize(
    ("overrides", "told"),
    [
        (["model.statistics=mean"], "model.statistics=mean must be one of recompute, average, local"),
        (["model.statistics=average", "model.norm=none"], "model=mlp has no running statistics; set model.norm=batch"),
        (["model.statistics=local", "model=resnet"], "model.statistics=local: model=resnet has no running statistics"),
        (["+model.statistics=local", "model=logistic"], "model=logistic has no running .*; set model.statistics=reco"),
        (["model.statistics=average", "optimizer=ensemble"], "optimizer=ensemble evaluates an ensemble, .*=local"),
    ],
)
def test_what_makes_no_sense(overrides: list[str], told: str) -> None:
    chosen = ["launcher=sim", *(NET if not any("model=" in word for word in overrides) else []), *overrides]
    with pytest.raises(ConfigError, match=told):
        build(validate(compose(chosen)))
