"""What `distopt predict` says of memory is what servers and slots really take."""

import os
from types import SimpleNamespace
from typing import Any

import jax
import jax.numpy as jnp
import pytest

from distopt.config import compose, validate
from distopt.errors import ConfigError
from distopt.launchers import footprint, sim
from distopt.launchers.ray import footprint as ray_footprint
from distopt.launchers.ray import object_store
from distopt.launchers.ray.memory import memory
from distopt.launchers.ray.modes.gossip.peers import MessageBuffers
from distopt.launchers.ray.transport.shared_memory import Slots, Wire
from distopt.training.building import build, outline
from distopt.training.plan.experiment import Experiment
from distopt.training.plan.shapes import shapes
from distopt.training.server.messages import Delivery
from distopt.training.server.server import Server
from distopt.training.worker.batches import Itinerary
from distopt.training.worker.worker_programs import Replica
from distopt.trees import tree_bytes

SIZE = 4 * (64 * 64 + 64 + 64 * 10 + 10)


def experiment(*overrides: str) -> Experiment:
    return outline(validate(compose(["model=mlp", "model.hidden=[64]", "workers=6", *overrides])))


def held(server: Server) -> int:
    """Bytes of all arrays that a server holds, each counted once."""
    trees = (server.center, server.state, server.pulled, server.replies)
    return sum({id(leaf): leaf.nbytes for leaf in jax.tree.leaves(trees)}.values())


@pytest.mark.slow
@pytest.mark.parametrize("optimizer", ["downpour", "aeasgd", "dcasgd", "synchronous", "omnivore", "ensemble"])
def test_a_server_holds_what_is_predicted(optimizer: str) -> None:
    run = experiment(f"optimizer={optimizer}")
    layout, rules = shapes(run), run.method.optimizer
    zeros: Any = jax.tree.map(lambda leaf: jnp.zeros(leaf.shape, leaf.dtype), (layout.params, layout.message))
    server = Server(rules, zeros[0], run.workers)
    for sequence in (1, 2, 3):
        for worker in range(run.workers):
            server.deliver(Delivery(worker, sequence, zeros[1], 1, 1, {"loss": jnp.zeros(())}, 0.0, 0.0, 0, last=False))
    parts = memory(run).parts["server"]
    assert held(server) == SIZE + sum(parts[part] for part in ("rule", "pulled", "replies"))


@pytest.mark.slow
@pytest.mark.parametrize("optimizer", ["adag", "agn", "dpsgd", "adpsgd"])
def test_slots_are_as_large_as_is_predicted(optimizer: str) -> None:
    run = experiment(f"optimizer={optimizer}")
    layout = shapes(run)
    sizes = [Wire(tree).buffer_bytes for tree in (layout.message, layout.reply, layout.center, ())]
    if run.method.peering and not run.method.peering.meetings:
        sizes = MessageBuffers(run.method.peering, layout).list_slot_sizes(Wire(()))
    path = Slots.create(run.workers, *sizes)
    try:
        assert memory(run).parts["server"]["slots"] == sum(os.stat(each).st_size for each in path)
    finally:
        Slots.forget(path)


@pytest.mark.slow
def test_a_worker_that_adopts_the_center_holds_parameters_a_gradient_and_its_local_state() -> None:
    found = memory(experiment("optimizer=adag", "local=adam")).parts["worker"]
    assert found == {
        "parameters": SIZE,
        "gradients": SIZE,
        "local": 2 * SIZE + 4,  # two moments, and a count
        "rule": 0,
        "commit": 0,  # where the parameters were
        "slots": 0,
    }


@pytest.mark.slow
@pytest.mark.parametrize(("optimizer", "in_slot"), [("adag", 1), ("synchronous", 1), ("aeasgd", 0)])
def test_the_compiled_window_takes_what_is_predicted(optimizer: str, in_slot: int) -> None:
    wide = ["model=mlp", "model.hidden=[1024,1024]", "batch_size=2", f"optimizer={optimizer}"]
    run = build(validate(compose(wide)))
    replica = Replica(run, brief=True)
    start, batches = replica.start(), Itinerary(run, 0).next()
    given = (start.params, start.local, start.model, start.rule, batches, replica.step_key, replica.data)
    advance: Any = replica.window_program  # with the run's numbers as its first argument
    found = advance.func.lower(*advance.args, *given).compile().memory_analysis()
    data = sum(leaf.nbytes for leaf in jax.tree.leaves(replica.data))
    taken = found.argument_size_in_bytes + found.output_size_in_bytes + found.temp_size_in_bytes - data
    expected = memory(run).totals["worker"] + in_slot * tree_bytes(replica.params)
    assert taken - found.alias_size_in_bytes == pytest.approx(expected, rel=0.02)


def test_servers_and_nodes_divide_it() -> None:
    run = experiment("optimizer=downpour")
    alone, spread = memory(run), memory(run, servers=3, nodes=3)
    assert alone.node == sum(alone.parts["server"].values()) + 6 * sum(alone.parts["worker"].values())
    for part, size in alone.parts["server"].items():
        assert spread.parts["server"][part] == -(-size // 3)
    slots = spread.parts["worker"]["slots"]
    each = sum(spread.parts["worker"].values())
    assert spread.node == sum(spread.parts["server"].values()) + 2 * (each - slots // 3)


@pytest.mark.slow
def test_devices_share_a_worker_or_copy_it() -> None:
    whole, halves = (
        memory(experiment("launcher.devices_per_worker=2", f"model.sharding={sharding}")).parts["worker"]["parameters"]
        for sharding in ("none", "fsdp")
    )
    assert whole == 2 * SIZE
    assert halves == SIZE + 4 * (64 + 640 + 10)  # what is small is copied


@pytest.mark.slow
def test_activations_grow_with_the_batch_and_shrink_with_micro_batches() -> None:
    small, large, accumulated = (
        footprint.activation_bytes(experiment(*words.split()))
        for words in ("batch_size=16", "batch_size=512", "batch_size=512 micro_batch_size=16")
    )
    assert accumulated < large
    assert large - small >= 4 * (512 - 16) * 64


def test_each_process_adds_its_runtime_to_the_arrays() -> None:
    alone, saving = (experiment("launcher.workers_per_actor=1", *more) for more in ((), ("checkpoint.every=5",)))
    beside = ray_footprint.DRIVER + ray_footprint.RAY + SIZE + object_store.LEAST_BYTES
    assert ray_footprint.on_ray(alone, None, 10).node == memory(alone).node + 7 * ray_footprint.ACTOR + 6 * 10 + beside
    assert (
        ray_footprint.on_ray(saving, None, 0).node == memory(saving).node + 8 * ray_footprint.ACTOR + beside + 5 * SIZE
    )


@pytest.mark.slow
def test_a_large_simulation_holds_twelve_copies_with_diloco(monkeypatch: pytest.MonkeyPatch) -> None:
    """Two centers, momentum, for two workers Adam's moments, parameters and a gradient; one copy are activations."""
    monkeypatch.setattr(footprint, "cores", lambda: 2)
    monkeypatch.setattr(footprint, "KEPT_UP_TO", 0)  # the model counts as large
    found = footprint.simulated(experiment("optimizer=diloco", "workers=2", "local=adam"), None, SIZE // 2)
    assert found - footprint.SIMULATOR == pytest.approx(12 * SIZE, abs=16)


@pytest.mark.slow
def test_a_prediction_counts_the_state_of_all_clients_as_the_refusal_does(monkeypatch) -> None:
    words = ["launcher=sim", "optimizer=scaffold", "local=sgd", "workers=1000", "clients.share=0.01"]
    config = validate(compose([*words, "model.hidden=[64]"]))
    needed = footprint.simulated(outline(config), None, 0) - footprint.SIMULATOR
    assert min(needed, memory(outline(config)).node) > 1000 * SIZE
    monkeypatch.setattr("distopt.system.files.memory.free", lambda: needed)
    sim.check(build(config))
    monkeypatch.setattr("distopt.system.files.memory.free", lambda: needed - 1)
    with pytest.raises(ConfigError, match="the state of all clients"):
        sim.check(build(config))


@pytest.mark.slow
def test_the_state_of_all_clients_counts_once_unless_checkpoints_copy_it() -> None:
    sampled = "optimizer=scaffold local=sgd workers=1000 clients.share=0.01 model.hidden=[64]"
    plain, saved = (outline(validate(compose(f"{sampled} {more}"))) for more in ("", "checkpoint.every=1"))
    assert 1000 * SIZE < memory(plain).totals["server"] < 1250 * SIZE
    assert 3000 * SIZE < memory(saved).totals["server"] < 3250 * SIZE
    assert 1000 * SIZE < footprint.simulated(saved, None, 0) - footprint.SIMULATOR < 1250 * SIZE


@pytest.mark.slow
def test_the_object_store_is_what_is_predicted_and_grows_with_neither_workers_nor_checkpoints() -> None:
    config = validate(compose("optimizer=diloco local=adamw workers=8 checkpoint.every=1"))
    large = outline(config, parameters=10**9)
    assert object_store.choose_store_bytes(large) == ray_footprint.on_ray(large, None, 0).parts["node"]["store"] < 2**28


@pytest.mark.parametrize(
    ("free", "shared", "given", "expected"),
    [(100, 100, "null", 44), (20, 100, "null", 18), (100, 30, "null", 27), (100, 1, "null", 10), (1, 1, 5 * 10**9, 5)],
)
def test_the_object_store_is_one_that_ray_accepts(monkeypatch, tmp_path, free, shared, given, expected) -> None:
    large = outline(validate(compose(f"launcher.object_store_bytes={given}")), parameters=10**10)
    monkeypatch.setattr(object_store, "sys", SimpleNamespace(platform="linux"))
    monkeypatch.setattr(object_store, "SHARED", tmp_path)
    monkeypatch.setattr("shutil.disk_usage", lambda _: SimpleNamespace(free=shared * 10**9, total=10**12))
    monkeypatch.setattr(object_store.local_cluster, "read_free_memory", lambda: free * 10**9)
    assert round(object_store.choose_store_bytes(large.with_problem(weights={"loaded": None})) / 1e9) == expected


@pytest.mark.slow
@pytest.mark.parametrize(("optimizer", "worker", "coordinator"), [("synchronous", 6, 7), ("diloco", 7, 5)])
def test_all_reduce_counts_the_sum_and_the_coordinators_copies(optimizer, worker, coordinator) -> None:
    """A worker has two centers, two moments, its commit, the sum and any outer momentum."""
    run = experiment(f"optimizer={optimizer}", "local=adamw", "launcher.exchange=allreduce", "checkpoint.every=1")
    totals = ray_footprint.on_ray(run, None, 0).totals
    assert [(totals[who] - ray_footprint.ACTOR) // SIZE for who in ("worker", "server")] == [worker, coordinator]


@pytest.mark.slow
def test_a_workers_peak_counts_its_slots_and_the_state_that_it_resumes_with() -> None:
    run = experiment("optimizer=diloco", "local=adam", "checkpoint.every=1")
    parts = ray_footprint.on_ray(run, run.problem.dataset, 0).parts
    assert (parts["worker"]["shared"] - parts["driver"]["shared"]) // SIZE == 3 + 2
