"""Runs on several hosts with lines between them: where actors are, replays, a lost host, cut and slow lines."""

import json
import os
import subprocess
import sys
import time
from collections.abc import Iterator
from pathlib import Path

import numpy as np
import pytest

from distopt.runs import results
from distopt.runs.results import Run
from scripts.chaos.disturb import recorded
from scripts.tools.network import LIMIT_S, Network, unavailable
from scripts.tools.processes import EXECUTABLE, Launched
from tests.launchers.ray.network_runs import arguments, assert_replayed
from tests.launchers.ray.recovery import has_recovered, last_checkpoint
from tests.launchers.records import assert_complete

WHY = unavailable()
pytestmark = [pytest.mark.slow, pytest.mark.ray, pytest.mark.skipif(WHY is not None, reason=str(WHY))]

LOST_ANSWERS = json.dumps(
    {
        "CoreWorkerService.grpc_client.PushTask": {
            "num_failures": 20,
            "req_failure_prob": 0,
            "resp_failure_prob": 20,
            "in_flight_failure_prob": 0,
        }
    }
)
LONG = ("epochs=null", "stop.updates=400", "model.hidden=[256,256]", "batch_size=128", "optimizer.window=10")
SERVERS = """
import ray, sys
from distopt.launchers.ray.actors import ActorPool
from distopt.launchers.ray.control.mode import ServerSpec
from distopt.launchers.ray.modes.server import ParameterServer
from distopt.launchers.ray.hosts.idle import Idle
from distopt.launchers.ray.startup import make_server_setup
from distopt.launchers.ray.hosts.layout import layout
from distopt.config import compose, validate
from distopt.training import building

ray.init(address=sys.argv[1], logging_level="ERROR")
built = building.build(validate(compose(["launcher=ray"])))
here = ray.get_runtime_context().get_node_id()
pool = ActorPool(ray, built, layout(built, 2, 0), Idle(ray))
servers = [pool.create_server(ServerSpec(ParameterServer, make_server_setup(built, 0), here)) for _ in range(6)]
print([server.ping().node == here for server in servers])
"""


@pytest.fixture(scope="module")
def network() -> Iterator[Network]:
    """Three hosts: the driver's, which has no cores, and two with one core each."""
    with Network(0, 1, 1) as network:
        yield network


def start(network: Network, cwd: Path, *more: str) -> Launched:
    return Launched(*arguments(network, *more), cwd=cwd, before=network.on(1), **network.environment)


def run(network: Network, cwd: Path, *more: str) -> Run:
    """Make a whole run from the first host, and check that its records are complete."""
    with start(network, cwd, *more) as launched:
        assert launched.end() == 0, launched.output
    made = results.load(cwd / "results" / "run")
    assert_complete(made.commits, workers=2)
    return made


def settled(network: Network, hosts: int) -> None:
    """Wait until the cluster knows of so many hosts."""
    code = (
        f"import ray; ray.init(address='{network.address}', logging_level='ERROR'); "
        "print(sum(node['Alive'] for node in ray.nodes()))"
    )
    end, found = time.monotonic() + LIMIT_S, ""
    while found != str(hosts):
        assert time.monotonic() < end, f"{found} hosts"
        command = [*network.on(1), sys.executable, "-c", code]
        told = subprocess.run(command, env=os.environ | network.environment, capture_output=True, text=True)
        found = told.stdout.strip()


def hosts_a_worker(network: Network, host: int) -> bool:
    """Whether a worker actor runs on a host."""
    return any("WorkerHost" in title for title in network.titles(host))


@pytest.mark.parametrize("optimizer", ["adag", "dpsgd"])
def test_actors_are_where_they_are_told_and_the_run_is_repeated_bit_by_bit(
    network: Network, tmp_path: Path, optimizer: str
) -> None:
    made = run(network, tmp_path, f"optimizer={optimizer}", "epochs=5")
    placement, actors = made.info["placement"], made.info["actors"]
    assert placement["server"] == placement["driver"]
    assert len({placement["driver"], *placement["workers"]}) == 3
    assert sorted(actor["node"] for actor in actors) == sorted(placement["workers"])
    assert [actor["shared_memory"] for actor in actors] == [False, False]
    assert [actor["streams"] for actor in actors] == [1, 1]
    assert_replayed(tmp_path)


def test_colocated_shards_fetch_the_workers_states_for_a_checkpoint(network: Network, tmp_path: Path) -> None:
    advised = "optimizer=diloco compression=both compression@compression.commits=int8 cluster.server.colocated=true"
    folder = tmp_path / "results" / "run"
    endless = "model=logistic", "epochs=null", "stop.seconds=600", "checkpoint.seconds=600"
    with start(network, tmp_path, *advised.split(), *endless) as launched:
        launched.wait_for(lambda: recorded(folder) > 10)
        launched.process.terminate()
        assert launched.end() == 130, launched.output
    made = results.load(folder)
    placement = made.info["placement"]
    assert sorted([placement["server"], *placement["shards"]]) == sorted(placement["workers"])
    with np.load(folder / "checkpoints" / f"{made.commits['update'].max()}.npz") as saved:
        assert {name.split("/")[1] for name in saved if name.startswith("kept/") and saved[name].any()} == {"0", "1"}
    assert_replayed(tmp_path)


def test_every_server_lands_on_the_drivers_node(network: Network, tmp_path: Path) -> None:
    command = [*network.on(1), sys.executable, "-c", SERVERS, network.address]
    environment = os.environ | network.environment
    told = subprocess.run(command, env=environment, cwd=tmp_path, capture_output=True, text=True)
    assert told.stdout.strip() == str([True] * 6), told.stderr


def test_strict_placement_is_had_or_refused(network: Network, tmp_path: Path) -> None:
    with start(network, tmp_path, "launcher.placement=STRICT_PACK", "name=refused") as launched:
        assert launched.end() == 1
    words = "launcher.placement=STRICT_PACK: 2 worker actors need 1 node with 2 CPU, the cluster has 0 of 3"
    assert words in " ".join(launched.output.split())
    made = run(network, tmp_path, "launcher.placement=STRICT_PACK", "launcher.workers_per_actor=2", "epochs=2")
    assert len(made.info["placement"]["workers"]) == 1


def test_exchanges_take_the_time_of_a_slow_line(network: Network, tmp_path: Path) -> None:
    network.rate(1e6)
    try:
        made = run(network, tmp_path, "epochs=3")
    finally:
        network.rate(0)
    steady = made.commits[made.commits["worker"].duplicated()]  # the first row has no exchange before it
    assert (steady["exchange_s"] >= (steady["bytes_up"] + steady["bytes_down"]) / 1e6).all()


def test_a_line_that_is_cut_and_heals_costs_nothing_but_time(network: Network, tmp_path: Path) -> None:
    folder = tmp_path / "results" / "run"
    with start(network, tmp_path, *LONG) as launched:
        launched.wait_for(lambda: recorded(folder) > 10)
        network.cut(2)
        time.sleep(3)
        network.heal(2)
        assert launched.end() == 0, launched.output
    made = results.load(folder)
    assert_complete(made.commits, workers=2)
    assert made.events.empty
    assert made.commits["exchange_s"].max() > 2
    assert_replayed(tmp_path)


def test_pushed_gossip_survives_a_cut_line_and_its_registry_and_ends_with_a_worker(network, tmp_path):
    folder = tmp_path / "results" / "run"
    method = ("optimizer=sgp", "optimizer.overlap=1", "model=logistic", "epochs=null", "steps=100000")
    network.rate(1e5)  # so that few rounds are to be replayed
    try:
        with start(network, tmp_path, *method, "evaluate.every=20", "checkpoint.every=30") as launched:
            launched.wait_for(lambda: recorded(folder) > 10)
            network.cut(2)
            time.sleep(3)
            network.heal(2)
            before = last_checkpoint(folder)
            launched.wait_for(lambda: last_checkpoint(folder) > before)
            network.find_actor(1, "RegistryHost").kill()
            launched.wait_for(lambda: has_recovered(folder))
            before = last_checkpoint(folder)
            launched.wait_for(lambda: last_checkpoint(folder) > before)
            network.find_actor(2, "WorkerHost").kill()
            assert launched.end() == 1, launched.output
    finally:
        network.rate(0)
    made = results.load(folder)
    assert_complete(made.commits, workers=2)
    lost, orphaned, *late_reports = made.events.itertuples()
    assert (lost.kind, orphaned.kind) == ("lost", "orphaned")
    # Rounds are reported in the background, so the killed worker's last reports may arrive after its loss.
    assert {(event.kind, event.worker) for event in late_reports} <= {("refused", lost.worker)}
    assert made.evals["update"].max() == made.commits["update"].max()
    assert_replayed(tmp_path)


def test_messages_between_nodes_take_the_time_of_their_lines(network: Network, tmp_path: Path) -> None:
    network.rate(25e6)
    command = [*network.on(1), EXECUTABLE, "doctor", "--network", "--address", network.address, "--format", "json"]
    try:
        ended = subprocess.run(command, env=os.environ | network.environment, cwd=tmp_path, capture_output=True)
    finally:
        network.rate(0)
    assert ended.returncode == 0, ended.stderr
    told = json.loads(ended.stdout)
    assert told["processes"] == 3
    for pattern, least in {"send": 1, "broadcast": 2, "reduce": 2, "gather": 2, "all-reduce": 4 / 3}.items():
        size, seconds = told["patterns"][pattern]["times"][-1]
        assert seconds > 0.95 * least * size / 25e6, pattern  # what is still under way when the clock starts is little


def test_a_line_to_another_node_that_is_down_at_the_start_is_named(network: Network, tmp_path: Path) -> None:
    network.cut(3)
    try:
        with start(network, tmp_path) as launched:
            assert launched.end() == 1
    finally:
        network.heal(3)
    assert f"no answer from the cluster's node {network.ip(3)}" in " ".join(launched.output.split())
    assert "Traceback" not in launched.output


def test_a_line_that_is_down_at_the_start_is_named(network: Network, tmp_path: Path) -> None:
    network.cut(1)
    try:
        with Launched(*arguments(network), cwd=tmp_path, before=network.on(2), **network.environment) as launched:
            assert launched.end() == 1
    finally:
        network.heal(1)
    assert f"launcher.address={network.address}: nobody answers there" in launched.output
    assert "Traceback" not in launched.output


@pytest.mark.parametrize("loss", ["continue", "replace"])
def test_a_host_that_dies_takes_no_commit_along(tmp_path: Path, loss: str) -> None:
    folder = tmp_path / "results" / "run"
    waiting = ("optimizer=easgd", f"launcher.on_worker_loss={loss}")  # a barrier: the others cannot end the run alone
    with Network(0, 1, 1, 1) as network, start(network, tmp_path, *LONG, *waiting) as launched:
        launched.wait_for(lambda: recorded(folder) > 10)
        first = next(host for host in (2, 3, 4) if hosts_a_worker(network, host))
        assert network.kill(first) > 0
        assert launched.end() == 0, launched.output
    made = results.load(folder)
    assert_complete(made.commits, workers=2)
    assert {"lost", "orphaned" if loss == "continue" else "replaced"} <= set(made.events["kind"])
    assert made.info["placement"]["server"] == made.info["placement"]["driver"]
    assert_replayed(tmp_path)


def test_a_host_with_other_versions_is_named(tmp_path: Path) -> None:
    other = tmp_path / "other" / "jax-0.1.0.dist-info"
    other.mkdir(parents=True)
    (other / "METADATA").write_text("Metadata-Version: 2.1\nName: jax\nVersion: 0.1.0\n")
    with Network(1, 1) as network:
        network.kill(2)
        settled(network, 1)
        network.environment["PYTHONPATH"] = str(other.parent)
        network.join(2)
        del network.environment["PYTHONPATH"]
        with start(network, tmp_path) as launched:
            assert launched.end() == 1
    told = " ".join(launched.output.split())
    assert f"launcher.address: the node {network.ip(2)} has jax 0.1.0 instead of" in told
    assert "Traceback" not in told


def test_lost_answers_are_asked_for_again_and_applied_once(tmp_path: Path) -> None:
    """With workers whose processes lose a part of the answers to their calls to the server's host."""
    with Network(0, 2, RAY_testing_rpc_failure=LOST_ANSWERS) as network:
        network.environment.pop("RAY_testing_rpc_failure")  # the driver hears everything
        over_ray = "optimizer=dpsgd"  # whose reports carry no arrays, and so take no stream
        made = run(network, tmp_path, over_ray, "epochs=null", "stop.updates=100", "optimizer.window=10")
    assert len(made.commits) == 200
    assert sum(actor["repeated_calls"] for actor in made.info["actors"]) > 0, "no answer was lost"
    assert_replayed(tmp_path)
