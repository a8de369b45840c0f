"""After the loss of a host, a restart waits for another one, and a failed run saves what the survivors have."""

import sys
import threading

import numpy as np
import pytest

import distopt
from distopt.config import compose, validate
from distopt.launchers.ray import driver
from distopt.launchers.ray.control.client import Client
from distopt.launchers.ray.hosts import recovery
from distopt.launchers.ray.hosts.layout import Layout
from distopt.launchers.ray.modes.allreduce.backend import Coordinator
from distopt.launchers.ray.modes.allreduce.replicated_rule import ReplicatedRule
from distopt.launchers.ray.modes.regions import Regional
from distopt.launchers.ray.modes.regions.region_server import RegionServer
from distopt.launchers.ray.startup import make_server_setup
from distopt.training.building import build
from scripts.tools.processes import LIMIT_S
from tests.launchers.ray import threads
from tests.launchers.ray.gossip import same_center
from tests.launchers.ray.thread_group import replace_group
from tests.launchers.ray.thread_nodes import NODES, find_own_node, spread_actors
from tests.marks import needs_linux

pytestmark = pytest.mark.threads

TASK = "model=booth dataset=none workers=2 steps=16 optimizer.window=2 evaluate.every=3"
TASK += " budget=per_worker"  # so that the steps of each worker are known
REPLACE = "launcher.workers_per_actor=1 launcher.on_worker_loss=replace"


def kill_own_host(monkeypatch, absent_for):
    """Kill the actors of this thread's node, whose core is then missing for so many looks at the cluster."""
    cores = iter([1] * absent_for)
    monkeypatch.setattr("ray.cluster_resources", lambda: {"CPU": next(cores, 2)})
    for actor in list(threads._known.values()):
        if isinstance(actor, threads.Actor) and actor.node == find_own_node():
            actor.kill()
    raise MemoryError  # a thread outlives the kill of its actor


def lose_second_worker(monkeypatch, sequence, absent_for):
    due = {(1, sequence)}

    def begin_window(client, worker, number, state):
        if (worker, number) in due:
            due.clear()
            kill_own_host(monkeypatch, absent_for)

    monkeypatch.setattr(Client, "begin_window", begin_window)


@pytest.mark.slow
@pytest.mark.parametrize("servers", ["cluster.server.colocated=true", "launcher.servers=2"], ids=["shard", "worker"])
def test_a_restart_waits_for_a_new_host(tmp_path, monkeypatch, servers):
    spread_actors(monkeypatch, 1, 2)
    monkeypatch.setattr(recovery, "POLL_S", 0.01)
    lose_second_worker(monkeypatch, 3, absent_for=5)
    run = distopt.run(f"{TASK} optimizer=diloco {servers} {REPLACE}", output=tmp_path)
    assert run.status == "done", run.info["reason"]
    (restart,) = run.info["resumed"]
    assert restart["reason"].startswith("the parameter server failed" if "colocated" in servers else "workers 1")
    assert "colocated" not in servers or "(host 127.0.0.1)" in restart["reason"]
    same_center(run, distopt.run(f"{TASK} optimizer=diloco {servers}", output=tmp_path))


@pytest.mark.parametrize(
    ("had_gpus", "problem", "has_room"), [(0, None, True), (1, None, False), (0, "timed out", False)]
)
def test_a_restart_takes_neither_cpus_for_gpus_nor_a_vanished_node(monkeypatch, had_gpus, problem, has_room):
    node = {"Alive": True, "Resources": {"CPU": 2}, "NodeManagerAddress": "127.0.0.1", "NodeManagerPort": 1}
    monkeypatch.setattr("ray.nodes", lambda: [node])
    monkeypatch.setattr(recovery.nodes, "_silent", lambda host, port: problem)
    experiment = build(validate(compose([*TASK.split(), "launcher.address=auto"])))
    previous = Layout([[0], [1]], cpus=1, gpus=had_gpus)
    assert recovery.wait_for_room(experiment, previous, interrupted=lambda: True) == has_room


@pytest.mark.slow
@pytest.mark.parametrize("hosts", [(1, 2), (1, 0)], ids=["stream", "shared memory"])
def test_a_replacement_connects_like_the_worker_before_it(tmp_path, monkeypatch, hosts):
    spread_actors(monkeypatch, *hosts)
    undisturbed = distopt.run(f"{TASK} optimizer=diloco {REPLACE}", output=tmp_path)

    def die_once(client, worker, sequence, state):
        if (worker, sequence, client._sender.incarnation) == (1, 3, 0):
            threads._context().current_actor.kill()
            raise MemoryError

    monkeypatch.setattr(Client, "begin_window", die_once)
    run = distopt.run(f"{TASK} optimizer=diloco {REPLACE}", output=tmp_path)
    assert run.events["kind"].tolist() == ["lost", "replaced"]
    if sys.platform == "linux":  # elsewhere the slots' files have names, which are removed early
        assert run.info["actors"][1]["streams"] == undisturbed.info["actors"][1]["streams"] == bool(hosts[1])
    same_center(run, undisturbed)


@pytest.mark.slow
@pytest.mark.parametrize(("lost", "policy"), [(1, "fail"), (0, "replace launcher.timeout=10")])
def test_a_worker_that_is_stuck_in_a_collective_gives_up_its_center(tmp_path, monkeypatch, request, lost, policy):
    spread_actors(monkeypatch, 1, 2)
    replace_group(monkeypatch, workers=2)
    combine, plan = ReplicatedRule.combine_messages, Coordinator._plan_update
    is_planned, is_over = threading.Event(), threading.Event()
    request.addfinalizer(is_over.set)

    def note_plan(coordinator, applied):
        plan(coordinator, applied)
        if applied.version == 6:
            is_planned.set()

    def hang_in_round_6(rule, message, number, counts):
        if number < 6:
            return combine(rule, message, number, counts=counts)
        is_planned.wait(LIMIT_S)
        if rule._group.rank == lost:
            kill_own_host(monkeypatch, absent_for=1000)
        is_over.wait()
        raise MemoryError

    monkeypatch.setattr(driver, "SETTLE_S", 0)
    monkeypatch.setattr(Coordinator, "_plan_update", note_plan)
    monkeypatch.setattr(ReplicatedRule, "combine_messages", hang_in_round_6)
    task = f"{TASK} optimizer=diloco output={tmp_path}"
    run = distopt.run(f"{task} launcher.exchange=allreduce launcher.on_worker_loss={policy}")
    assert run.status == "failed"
    assert ("no room for a restart within launcher.timeout=10" in run.info["reason"]) == (policy != "fail")
    assert run.evals["update"].unique().tolist() == ([0, 3, 5] if lost else [0, 5])
    simulated = distopt.run(f"{task} launcher=sim stop.updates=5")
    with np.load(run.folder / "model.npz") as saved, np.load(simulated.folder / "model.npz") as expected:
        np.testing.assert_allclose(saved["x"], expected["x"], rtol=1e-5)


@pytest.mark.slow
def test_the_global_center_outlives_a_region(tmp_path, monkeypatch):
    spread_actors(monkeypatch, 1, 2)
    lose_second_worker(monkeypatch, 6, absent_for=0)
    run = distopt.run(f"{TASK} optimizer=hierarchical optimizer.period=2", output=tmp_path)
    assert run.status == "failed"
    assert "(host 127.0.0.1)" in run.info["reason"]
    assert run.evals["update"].max() == run.commits["update"].max()
    assert run.evals["loss"].iloc[-1] < run.evals["loss"].iloc[0]
    assert threads.command("replay", str(run.folder), cwd=tmp_path).stdout.startswith("identical")


REGIONS = f"{TASK} optimizer=hierarchical optimizer.period=2 {REPLACE}"


@pytest.mark.slow
def test_a_host_with_a_regions_server_is_replaced_by_a_restart(tmp_path, monkeypatch):
    traffic = spread_actors(monkeypatch, 1, 2)
    monkeypatch.setattr(recovery, "POLL_S", 0.01)
    lose_second_worker(monkeypatch, 6, absent_for=5)
    run = distopt.run(REGIONS, output=tmp_path)
    assert run.status == "done", run.info["reason"]
    assert "(host 127.0.0.1)" in run.info["resumed"][0]["reason"]
    assert any("recover from checkpoints" in warning for warning in run.info["warnings"])
    assert run.commits.groupby("worker")["steps"].sum().tolist() == [16, 16]
    assert not traffic.calls["read_state"]


@pytest.mark.slow
@pytest.mark.parametrize(("hosts", "restarts"), [((0, 1), False), ((1, 2), True)])
def test_the_placement_decides_between_checkpoints_and_uploaded_states(tmp_path, monkeypatch, hosts, restarts):
    traffic = spread_actors(monkeypatch, *hosts)
    monkeypatch.setattr(recovery, "CHECKPOINT_S", 0.01)
    run = distopt.run(f"{REGIONS} optimizer.regions=1 local=adam launcher.chaos={{latency:0.1}}", output=tmp_path)
    assert bool(run.info["checkpoint_s"]) == bool(traffic.calls["read_state"]) == restarts
    assert any("of state with every commit" in warning for warning in run.info["warnings"]) != restarts


@pytest.mark.slow
def test_a_replacement_without_a_spare_host_waits_once_and_invents_no_loss(tmp_path, monkeypatch):
    spread_actors(monkeypatch, 1, 2)
    waits = []

    def lose_host(client, worker, sequence, state):
        if (worker, sequence) == (1, 3):
            monkeypatch.setattr("ray.util.placement_group_table", lambda _: {"bundles_to_node_id": [NODES[1], ""]})
            kill_own_host(monkeypatch, absent_for=0)

    def wait_briefly(experiment, *given):
        waits.append(given)
        return recovery.wait_for_room(experiment.with_settings({"launcher.timeout": 0.01}), *given)

    monkeypatch.setattr(recovery, "POLL_S", 0.01)
    monkeypatch.setattr(driver, "wait_for_room", wait_briefly)
    monkeypatch.setattr(Client, "begin_window", lose_host)
    run = distopt.run(f"{TASK} optimizer=diloco {REPLACE}", output=tmp_path)
    assert (run.status, len(waits), run.events["kind"].tolist()) == ("failed", 1, ["lost"])
    assert "(host 127.0.0.1); the cluster had no room for a replacement" in run.info["reason"]
    assert (run.folder / "model.npz").is_file()


@pytest.mark.slow
@needs_linux("further addresses of the loopback interface")
def test_the_global_server_names_the_host_of_a_lost_region(tmp_path, monkeypatch):
    spread_actors(monkeypatch, 1, 2)
    monkeypatch.setattr("ray.util.get_node_ip_address", lambda: f"127.0.0.{1 + NODES.index(find_own_node())}")

    def lose_region(server, applied):
        if server.setup.rank == 2:
            threads._context().current_actor.kill()
        return write_replies(server, applied)

    write_replies = RegionServer.write_replies
    monkeypatch.setattr(RegionServer, "write_replies", lose_region)
    run = distopt.run(f"{TASK} optimizer=hierarchical optimizer.period=2", output=tmp_path)
    assert "(host 127.0.0.3)" in run.info["reason"]


@pytest.mark.slow
def test_the_driver_names_a_lost_region_that_it_meets_before_the_global_server_does(tmp_path, monkeypatch):
    def lose_region(mode, checkpointed_update):
        monkeypatch.setattr(Regional, "fetch_report", fetch_report)
        mode.servers[2].link.actor.kill()
        mode.lose_workers([1], 0, "its server is gone")

    fetch_report = Regional.fetch_report
    monkeypatch.setattr(Regional, "fetch_report", lose_region)
    run = distopt.run(f"{TASK} optimizer=hierarchical optimizer.period=2", output=tmp_path)
    assert run.status == "failed"
    assert "the server of region 1: " in run.info["reason"]


@pytest.mark.slow
def test_the_round_after_a_loss_is_compiled_before_training():
    experiment = build(validate(compose(f"{TASK} workers=5 optimizer=diloco launcher.on_worker_loss=continue")))
    planned = Layout([[0, 1], [2, 3], [4]], cpus=1, gpus=0)
    assert sorted(make_server_setup(experiment, 0, planned).last_round_sizes) == [3, 4]
