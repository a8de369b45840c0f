"""Real runs whose workers have two actors each, beside one process with as many devices."""

import signal

import numpy as np
import pytest

import distopt
from distopt.launchers.ray.hosts.layout import Layout
from scripts.chaos.disturb import recorded
from scripts.tools.processes import Launched
from tests.launchers.ray.recovery import hold_back, last_checkpoint
from tests.launchers.ray.replays import replay
from tests.launchers.ray.team.checks import MLP, SHARDED, assert_equals_simulation, assert_replayed, merge
from tests.marks import needs_linux

pytestmark = [pytest.mark.slow, pytest.mark.ray]

TEAM = "launcher.actors_per_worker=2 launcher.cpus_per_actor=0.25"
GPT = (
    "dataset=pydoc dataset.context=16 dataset.validation_fraction=0.001 evaluate.samples=16 model=gpt model.width=64 "
    "model.layers=2 model.heads=2 batch_size=8 local=momentum optimizer.window=3"
)
MODELS = """
from flax import nnx
from torch import nn


def build_torch():
    frozen = nn.Linear(144, 32).requires_grad_(False)
    features = nn.Conv2d(1, 4, 3), nn.BatchNorm2d(4), nn.Flatten(), frozen
    return nn.Sequential(*features, nn.Dropout(0.1), nn.Linear(32, 64), nn.Tanh(), nn.Linear(64, 10))


def build_nnx():
    rngs = nnx.Rngs(0)
    layers = nnx.Linear(64, 64, rngs=rngs), nnx.Dropout(0.2, rngs=rngs), nnx.Linear(64, 10, rngs=rngs)
    return nnx.Sequential(lambda x: x.reshape(len(x), -1), *layers)
"""


@pytest.fixture
def as_on_gpus(monkeypatch):
    """Let the first team evaluate while it trains."""
    monkeypatch.setattr(Layout, "evaluates_on_worker", True)


@pytest.mark.parametrize(
    "settings",
    [
        f"{MLP} optimizer=diloco fragments.count=2 fragments.overlap=1 compression=int8 model.norm=batch",
        f"{MLP} optimizer=easgd workers=2 evaluate.average=polynomial",
        f"{MLP} optimizer=aeasgd model.sharding=none",
        f"{MLP} optimizer=scaffold workers=3 clients.share=0.5",
        (
            f"{GPT} optimizer=diloco model.sharding=pipeline micro_batch_size=4 compression=powersgd "
            "local.learning_rate=0.01"
        ),
        f"{GPT} optimizer=adag model.sharding=tensor launcher.servers=2",
        "optimizer=averaging optimizer.window=3 model=nets.py:build_torch local=momentum",
        "optimizer=averaging optimizer.window=3 model=nets.py:build_nnx local=momentum",
    ],
)
def test_a_team_trains_and_evaluates_as_one_process_does(tmp_path, as_on_gpus, settings):
    (tmp_path / "nets.py").write_text(MODELS)
    overrides = f"{SHARDED} workers=1 steps=18 budget=per_worker {settings}".replace(
        "nets.py", str(tmp_path / "nets.py")
    )
    run = distopt.run(merge(overrides, TEAM, f"checkpoint.every=2 output={tmp_path}"))
    assert run.status == "done", run.info["reason"]
    assert_equals_simulation(run, overrides)
    leader, follower = run.info["actors"][:2]
    assert [(actor["workers"], actor["rank"], actor["devices"]) for actor in (leader, follower)] == [
        ([0], 0, 1),
        ([0], 1, 1),
    ]
    assert (leader["calls"] > 0, follower["calls"]) == (True, 0)
    if run.config["model"]["sharding"] != "none" and "nets.py" not in settings:
        with_momentum = 2 * leader["replica_bytes"]
        assert 0.5 <= follower["worker_bytes_per_device"] / with_momentum < 0.6


@pytest.mark.parametrize(
    ("settings", "verdict"),
    [
        ("optimizer=zealous", "identical"),
        ("optimizer=halos optimizer.period=2", "identical"),
        ("optimizer=downpour optimizer.fetch=2 steps=300 stop.updates=9", "identical"),
        ("optimizer=diloco workers=1 launcher.devices_per_worker=4", "alike"),
    ],
)
def test_teams_follow_their_leaders_and_are_replayed(tmp_path, settings, verdict):
    run = distopt.run(merge(SHARDED, TEAM, MLP, f"workers=2 steps=18 {settings} output={tmp_path}"))
    assert_replayed(run, verdict)


def test_a_team_starts_over_from_the_center_after_a_refused_commit(tmp_path):
    overflowing = "optimizer=downpour compression=both local.learning_rate=1e38 on_bad_commit=drop"
    run = distopt.run(merge(SHARDED, TEAM, MLP, f"workers=1 steps=9 {overflowing} output={tmp_path}"))
    assert run.info["reason"].startswith("all 3 commits were refused")


def test_a_team_finds_the_distance_of_sharded_weights_to_the_optimum(tmp_path):
    generator = np.random.default_rng(0)
    samples = {"x": generator.normal(size=(64, 400)).astype(np.float32), "y": generator.integers(4, size=64)}
    np.savez(tmp_path / "data.npz", **{f"{part}_{k}": samples[k] for part in ("train", "validation") for k in samples})
    convex = f"dataset=npz dataset.file={tmp_path}/data.npz model=logistic model.l2=1 model.optimum=true local=sgd"
    overrides = f"{SHARDED} {convex} optimizer=averaging optimizer.window=2 workers=1 steps=4"
    assert_equals_simulation(distopt.run(merge(overrides, TEAM, f"output={tmp_path}")), overrides)


def start_training(tmp_path, *overrides):
    fixed = "name=run optimizer=downpour workers=2 steps=300 evaluate.every=100"
    return Launched("run", *merge(SHARDED, TEAM, MLP, fixed, hold_back(rounds=60), *overrides), cwd=tmp_path)


@pytest.mark.parametrize(
    ("on_loss", "number", "victim"),
    [
        ("continue", signal.SIGKILL, 1),
        ("continue", signal.SIGKILL, 0),
        ("replace", signal.SIGKILL, 1),
        ("replace", signal.SIGSTOP, 1),
    ],
)
@needs_linux("direct calls, by which leaders are found")
def test_losing_one_actor_is_losing_its_worker(tmp_path, on_loss, number, victim):
    folder = tmp_path / "results" / "run"
    timeout = "launcher.timeout=30" if number == signal.SIGSTOP else ""
    with start_training(tmp_path, f"launcher.on_worker_loss={on_loss} {timeout}") as launched:
        launched.wait_for(lambda: recorded(folder) > 4)
        find_actor(launched, rank=victim).send_signal(number)
        assert launched.end() == 0, launched.output
        assert launched.left_over() == []
    run = distopt.load(folder)
    assert list(run.events["kind"]).count("lost") == 1
    assert run.commits["steps"].sum() == 600
    assert len(run.info["actors"]) == (4 if on_loss == "replace" else 2)
    assert replay(folder, cwd=folder).stdout.startswith("identical")


def find_actor(launched, rank):
    """Return a leader or a follower; only leaders are called directly."""

    def is_leader(process):
        return any("distopt-" in str(connection.laddr) for connection in process.net_connections("unix"))

    return next(process for process in launched.workers() if is_leader(process) == (rank == 0))


def test_an_interrupted_run_leaves_no_process_and_resumes_with_other_numbers_of_actors(tmp_path):
    folder = tmp_path / "results" / "run"
    with start_training(tmp_path, "checkpoint.every=5") as launched:
        launched.wait_for(lambda: last_checkpoint(folder) >= 5)
        launched.interrupt()
        assert launched.end() == 130, launched.output
        assert launched.left_over() == []
    first = last_checkpoint(folder)
    with Launched("run", f"resume={folder}", "launcher.actors_per_worker=1", cwd=tmp_path) as launched:
        launched.wait_for(lambda: last_checkpoint(folder) > first)
        assert len(launched.workers()) == 2
        launched.interrupt()
        assert launched.end() == 130, launched.output
    run = distopt.run([f"resume={folder}", "launcher.actors_per_worker=2"])
    assert (len(run.info["resumed"]), len(run.info["actors"])) == (2, 4)
    assert run.events[run.events["kind"] == "returned"]["kept"].eq(1).all()
    assert_replayed(run)
