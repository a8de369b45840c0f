"""What the devices of a run hold, and what is refused since it cannot fit on them."""

import threading

import jax
import pytest

import distopt
from distopt.config import compose, validate
from distopt.errors import ConfigError, is_lack_of_memory
from distopt.launchers import footprint, sim
from distopt.launchers.memory import count_device_bytes
from distopt.launchers.ray import launch
from distopt.launchers.ray.hosts.calls import StartupWaiter
from distopt.training.building import build
from distopt.training.checks import capacity
from distopt.training.plan.flops import step_bytes
from distopt.training.worker import devices
from distopt.training.worker.worker_programs import Replica
from scripts.tools.processes import LIMIT_S
from tests.launchers.four_devices import four_devices
from tests.launchers.shard_shapes import watch_shards
from tests.stand_in_gpus import StandIns

pytestmark = pytest.mark.slow

MODEL = 4 * (64 * 100 + 100 + 100 * 10 + 10)  # bytes


@pytest.mark.parametrize("overrides", ["optimizer=diloco model.sharding=fsdp", "model.sharding=tensor"])
def test_no_device_holds_a_whole_array_of_a_sharded_model(tmp_path, overrides):
    with four_devices() as call:
        assert call(watch_shards, f"model.hidden=[100] {overrides} output={tmp_path}", [(64, 100)]) == {(64, 50)}


def test_training_and_evaluation_take_turns_at_several_devices(monkeypatch):
    monkeypatch.setattr(devices, "mesh_of", lambda count: None)
    placed = devices.Devices(build_with("launcher.devices_per_worker=2"))
    order = []
    training = threading.Thread(target=placed.serialize(order.append), args=["window"])

    def evaluate():
        training.start()
        training.join(0.05)
        order.append("evaluation")

    placed.serialize(evaluate)()
    training.join()
    assert order == ["evaluation", "window"]


def build_with(overrides):
    return build(validate(compose(f"model.hidden=[100] optimizer=downpour local=adam {overrides}")))


def test_a_gpu_holds_each_workers_state_one_gradient_and_the_data():
    experiment = build_with("workers=6 optimizer.window=2")
    data = sum(array.nbytes for array in experiment.problem.dataset.train)
    assert count_device_bytes(experiment, 3) - data == pytest.approx((3 * 3 + 1) * MODEL, rel=0.01)
    sharded = build_with("workers=6 optimizer.window=2 launcher.devices_per_worker=2 model.sharding=fsdp")
    whole_layers = 4 * (100 + 100 * 10 + 10)
    shard = whole_layers + (MODEL - whole_layers) / 2
    assert count_device_bytes(sharded, 3) - data == pytest.approx((3 * 3 + 1) * shard, rel=0.01)
    assert footprint.simulated_on_gpu(sharded) - data == pytest.approx((6 * 2 + 1 + 1) * shard, rel=0.01)
    centers = 6  # the present one, and five that workers have pulled
    assert footprint.simulated_on_gpu(experiment) - data == pytest.approx((6 * 2 + 1 + 1 + centers) * MODEL, rel=0.01)


def test_a_simulation_is_checked_against_its_gpu_and_not_the_host(monkeypatch):
    experiment = build_with("launcher=sim workers=6")
    needed = footprint.simulated_on_gpu(experiment)
    monkeypatch.setattr(jax, "default_backend", lambda: "gpu")
    monkeypatch.setattr("distopt.system.files.memory.free", lambda: 10)
    monkeypatch.setattr(capacity, "read_device_limit", lambda: needed + step_bytes(experiment))
    sim.check(experiment)
    monkeypatch.setattr(capacity, "read_device_limit", lambda: needed)
    with pytest.raises(ConfigError, match=r"batch_size=\d+: gradients and activations need .* of GPU memory"):
        sim.check(experiment)
    monkeypatch.setattr(capacity, "read_device_limit", lambda: needed - 1)
    with pytest.raises(ConfigError, match=r"workers=6: .* of GPU memory.*devices_per_worker=2 model.sharding=fsdp"):
        sim.check(experiment)


def test_real_workers_are_refused_before_ray_starts_if_their_share_of_a_gpu_is_too_small(tmp_path, monkeypatch):
    StandIns(tmp_path, 1, mebibytes=1).install(monkeypatch)
    launch.check(build_with("workers=2"))
    launch.check(build_with("workers=20 launcher.gpus_per_actor=0"))
    for overrides in ("workers=20", "workers=1 launcher.gpus_per_actor=0.25"):
        with pytest.raises(ConfigError, match="of GPU memory") as refusal:
            launch.check(build_with(overrides))
        assert is_lack_of_memory(str(refusal.value))


@pytest.mark.threads
def test_a_worker_checks_the_gpu_that_it_gets(tmp_path, monkeypatch):
    monkeypatch.setattr(capacity, "read_device_limit", lambda: 1000)
    run = distopt.run("model=logistic workers=1 steps=2", output=tmp_path)
    assert run.status == "failed"
    assert "of GPU memory, and a process has 1.0 kB" in run.info["reason"]


@pytest.mark.threads
@pytest.mark.parametrize("stage", ["__init__", "warm_up"])
def test_a_worker_that_compiles_for_longer_than_the_timeout_is_waited_for(tmp_path, monkeypatch, stage):
    """Only the wait for the compiling workers gets the short timeout, and counts its polls, not the clock."""
    compile_it, wait, outlasted = getattr(Replica, stage), StartupWaiter.resolve, threading.Event()

    def compile_slowly(*arguments, **options):
        assert outlasted.wait(LIMIT_S), "the driver has not pinged three times"
        compile_it(*arguments, **options)

    class Pinged:
        def __init__(self, actor):
            self.ping, self._actor, self._pings = self, actor, 0

        def submit(self):
            (answer := self._actor.ping.submit()).get(LIMIT_S)
            self._pings += 1
            if self._pings == 3:
                outlasted.set()
            return answer

    def wait_briefly(calls, references, what="", busy=()):
        impatient = StartupWaiter(0.5, lambda: False)
        return wait(impatient if busy else calls, references, what, [*map(Pinged, busy)])

    monkeypatch.setattr(Replica, stage, compile_slowly)
    monkeypatch.setattr(StartupWaiter, "resolve", wait_briefly)
    assert distopt.run("model=logistic workers=1 steps=2 evaluate.points=1", output=tmp_path).status == "done"
