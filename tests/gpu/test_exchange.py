"""Workers with a GPU each all-reduce by themselves; threads stand in for their actors."""

import pytest

import distopt
from distopt.config import compose, validate
from distopt.launchers.ray import startup
from distopt.launchers.ray.gpu_exchange import choose_gpu_exchange
from distopt.launchers.ray.hosts.layout import Layout, layout
from distopt.training.building import build
from tests.launchers.ray.scenes import Scene
from tests.launchers.ray.thread_group import replace_group
from tests.stand_in_gpus import pretend_gpus

pytestmark = pytest.mark.slow

UNDECLARED = """
import jax
from distopt.optimizers.parts import DELTA, stateless
from distopt.rules import BARRIER, DistributedOptimizer, ServerRule, Update


def mean():
    def update(commits, state, center):
        return Update(jax.tree.map(lambda w, deltas: w + deltas.mean(0), center, commits.message), state)

    return DistributedOptimizer(DELTA, ServerRule(stateless, update), BARRIER)
"""


@pytest.mark.parametrize(
    ("overrides", "gpus", "are_alike", "mode", "need"),
    [
        ("", 2, True, "allreduce", None),
        ("optimizer=diloco compression=int8", 4, True, "allreduce", None),
        ("", 2, False, "server", "nodes with the same GPUs, drivers and processors"),
        ("workers=4", 2, True, "server", "a whole GPU for each worker"),
        ("workers=4 launcher.gpus_per_actor=0.5", 2, True, "server", "a whole GPU for each worker"),
        ("", 1, True, "server", None),
        ("", 0, True, "server", None),
        ("launcher.exchange=server", 2, True, "server", None),
        ("cluster.server.colocated=true", 2, True, "server", None),
        ("launcher.servers=2", 2, True, "shards", None),
        ("launcher.devices_per_worker=2 model.sharding=fsdp", 4, True, "server", None),
        ("optimizer=adag", 2, True, "server", None),
        ("optimizer=dpsgd", 2, True, "gossip", None),
        ("optimizer=./mean.py", 2, True, "server", None),
        ("launcher.on_worker_loss=continue", 2, True, "server", None),
    ],
)
def test_all_reduce_replaces_the_server_where_it_can(monkeypatch, tmp_path, overrides, gpus, are_alike, mode, need):
    pretend_gpus(monkeypatch)
    monkeypatch.delenv("JAX_PLATFORMS", raising=False)
    monkeypatch.chdir(tmp_path)
    (tmp_path / "mean.py").write_text(UNDECLARED)
    method = "" if "optimizer=" in overrides else "optimizer=synchronous"
    experiment = build(validate(compose(f"model=logistic workers=2 {method} {overrides}")))
    chosen, warnings = choose_gpu_exchange(experiment, layout(experiment, 8, gpus), lambda: are_alike)
    assert chosen.mode == mode
    assert [warning.partition("all-reduce needs ")[2] for warning in warnings] == ([need] if need else [])


@pytest.mark.threads
@pytest.mark.parametrize(("first", "second"), [(1, 0), (0, 1)])
def test_a_run_resumes_with_the_exchange_that_its_new_machine_allows(monkeypatch, tmp_path, first, second):
    scene = Scene("server", tmp_path, monkeypatch)
    scene.words.append("optimizer=diloco")
    whole = distopt.run(scene.words, output=tmp_path / "whole")
    replace_group(monkeypatch, 2)
    gpus = [first, second]
    monkeypatch.setattr(startup, "_plan_layout", lambda *_: (Layout([[0], [1]], 1, gpus.pop(0)), []))
    stopped = scene.play(scene.stop)
    assert (stopped.status, stopped.all_reduced) == ("interrupted", bool(first))
    resumed = distopt.run(scene.words)
    assert (resumed.folder, resumed.all_reduced) == (stopped.folder, bool(second))
    assert resumed.commits["loss"].tolist() == pytest.approx(whole.commits["loss"].tolist(), rel=1e-4)
