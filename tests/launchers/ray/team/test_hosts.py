"""Two workers, each across two hosts."""

import pytest

import distopt
from scripts.tools.network import Network, unavailable
from scripts.tools.processes import Launched
from tests.launchers.ray.recovery import hold_back, last_checkpoint
from tests.launchers.ray.team.checks import MLP, SHARDED, assert_equals_simulation, assert_replayed, merge

WHY = unavailable()
pytestmark = [pytest.mark.slow, pytest.mark.ray, pytest.mark.skipif(WHY is not None, reason=str(WHY))]


@pytest.fixture(scope="module")
def network():
    """Four hosts with room for one actor each."""
    with Network(1, 1, 1, 1) as network:
        yield network


def start_training(network, cwd, overrides):
    fixed = f"launcher.address={network.address} launcher.actors_per_worker=2 launcher.servers=2 name=run"
    return Launched("run", *merge(overrides, fixed), cwd=cwd, before=network.on(1), **network.environment)


def test_downpour_with_sharded_servers_survives_the_kill_of_one_actor(network, tmp_path):
    folder = tmp_path / "results" / "run"
    downpour = "optimizer=downpour workers=2 steps=300 evaluate.every=100 launcher.on_worker_loss=replace"
    with start_training(
        network, tmp_path, f"{SHARDED} {MLP} {downpour} checkpoint.every=10 {hold_back(60)}"
    ) as launched:
        launched.wait_for(lambda: last_checkpoint(folder) >= 10)
        network.find_actor(3, "WorkerHost").kill()
        assert launched.end() == 0, launched.output
    run = distopt.load(folder)
    assert len(run.info["resumed"]) == 1
    assert len({actor["node"] for actor in run.info["actors"]}) == 4
    assert_replayed(run)


def test_diloco_equals_its_simulation(network, tmp_path):
    overrides = f"{SHARDED} {MLP} optimizer=diloco workers=2 steps=30"
    with start_training(network, tmp_path, overrides) as launched:
        assert launched.end() == 0, launched.output
    assert_equals_simulation(distopt.load(tmp_path / "results" / "run"), overrides)
