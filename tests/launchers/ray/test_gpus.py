"""How workers share GPUs, as far as it can be told without one."""

import os
from types import SimpleNamespace

import pytest

import distopt
from distopt.config import compose, validate
from distopt.errors import ConfigError
from distopt.launchers import disk
from distopt.launchers.ray import launch
from distopt.launchers.ray.hosts import layout as module
from distopt.launchers.ray.hosts.layout import Layout, unlike, unused
from distopt.system.gpus import build_environment
from distopt.training.building import build
from distopt.training.worker import devices
from scripts.tools.processes import ACCESS, Cluster, Launched
from tests.launchers.ray.layouts import planned
from tests.small import experiment
from tests.stand_in_gpus import StandIns, pretend_gpus


def test_by_default_each_gpu_has_an_actor_whose_workers_are_threads(monkeypatch: pytest.MonkeyPatch) -> None:
    assert planned(monkeypatch, 8, 16, 2) == Layout([[0, 1, 2, 3], [4, 5, 6, 7]], 1, 1)


def test_a_command_can_be_kept_off_the_gpus(monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.setenv("JAX_PLATFORMS", "cpu")
    assert planned(monkeypatch, 8, 16, 2).gpus == 0
    with pytest.raises(ConfigError, match=r"launcher.gpus_per_actor=1: JAX_PLATFORMS=cpu keeps it off the GPUs"):
        planned(monkeypatch, 8, 16, 2, gpus_per_actor=1)
    monkeypatch.setenv("JAX_PLATFORMS", "cuda,cpu")
    assert planned(monkeypatch, 8, 16, 2).gpus == 1


def test_a_share_of_a_gpu_is_all_on_one_gpu(monkeypatch: pytest.MonkeyPatch) -> None:
    """Of four GPUs, 0.3 each is room for 12 actors, though 13 times 0.3 is less than four."""
    assert len(planned(monkeypatch, 13, 16, 4, gpus_per_actor=0.3).hosted) == 12
    assert len(planned(monkeypatch, 12, 16, 4, gpus_per_actor=0.3).hosted) == 12
    assert len(planned(monkeypatch, 10, 16, 1, gpus_per_actor=0.1).hosted) == 10


def test_more_than_one_gpu_is_a_whole_number_of_them(monkeypatch: pytest.MonkeyPatch) -> None:
    with pytest.raises(ConfigError, match=r"launcher.gpus_per_actor=1.5 must be a whole number, or a share of one GPU"):
        planned(monkeypatch, 2, 16, 4, gpus_per_actor=1.5)


def test_actors_that_share_a_gpu_are_limited_to_their_shares() -> None:
    shared, whole, none = (build_environment(1, gpus) for gpus in (0.25, 1, 0))
    assert (shared["JAX_PLATFORMS"], whole["JAX_PLATFORMS"], none["JAX_PLATFORMS"]) == ("cuda,cpu", "cuda,cpu", "cpu")
    assert 4 * float(shared["XLA_CLIENT_MEM_FRACTION"]) <= 0.9
    assert shared["XLA_PYTHON_CLIENT_MEM_FRACTION"] == "", "a value beside the new name keeps JAX from starting"
    assert not [name for name in (whole | none) if "FRACTION" in name]
    assert (none["PJRT_NPROC"], whole["PJRT_NPROC"]) == ("1", str(os.cpu_count())), "compilers have all cores"


def test_different_gpus_are_told() -> None:
    hosted = [[0, 1], [2], [3, 4]]
    assert unlike(hosted, ["H100", "H100", "H100"]) == []
    (words,) = unlike(hosted, ["H100", "T4", "H100"])
    assert words.startswith("workers are on different GPUs (4 on H100, 1 on T4), which differ in speed and rounding")


@pytest.mark.parametrize("workers", [8, 10, 12, 20])
def test_workers_are_dealt_over_all_gpus(monkeypatch: pytest.MonkeyPatch, workers: int) -> None:
    found = planned(monkeypatch, workers, 64, 8)
    sizes = [len(hosted) for hosted in found.hosted]
    assert (len(sizes), max(sizes) - min(sizes) <= 1, found.spare) == (8, True, False)
    assert [worker for hosted in found.hosted for worker in hosted] == list(range(workers))
    assert unused(found, None, 8, ()) == []


def test_idle_gpus_are_told_and_one_evaluates(monkeypatch: pytest.MonkeyPatch) -> None:
    few, packed = planned(monkeypatch, 2, 64, 8), planned(monkeypatch, 2, 64, 8, gpus_per_actor=0.25)
    assert few.spare
    assert unused(few, None, 8, ())[0].startswith("workers use 2 of 8 GPUs: more need more")
    assert unused(packed, 0.25, 8, ())[0].startswith("workers use 1 of 8 GPUs: Ray packs")
    assert unused(planned(monkeypatch, 2, 64, 8, gpus_per_actor=0), 0, 8, ()) == []


@pytest.mark.slow
@pytest.mark.ray
@pytest.mark.parametrize("plugin", [False, True], ids=["nodes without CUDA", "nodes with the plugin"])
def test_the_nodes_decide_whether_logical_gpus_are_used(tmp_path, plugin):
    """The driver never has the plugin. The nodes' stand-in computes on their CPU."""
    with Cluster(tmp_path, "--num-gpus=2", **(StandIns(tmp_path, 2).variables if plugin else {})) as address:
        words = ["workers=3", "model=logistic", "epochs=4", "stop.loss=1e-9", "name=run", f"launcher.address={address}"]
        with Launched("run", *words, cwd=tmp_path, JAX_PLATFORMS="", **ACCESS) as launched:
            assert launched.end() == 0, launched.output
    info = distopt.load(tmp_path / "results" / "run").info
    assert "s of training on cpu," in launched.output
    assert info["gpus_per_actor"] == plugin
    *sharing, warning = [each for each in info["warnings"] if "GPU" in each]
    assert len(sharing) == plugin
    if plugin:
        assert sharing[0].startswith("because of stop.loss, evaluations share the first worker's GPU")
        assert warning == "2 of 2 actors hold a GPU that they do not find; see `distopt doctor`"
    else:
        assert warning.startswith("training on CPUs, although Ray has 2 GPUs: JAX on 127.0.0.1 has no CUDA support")


@pytest.mark.parametrize(("kind", "count"), [("M2-Pro", 0), ("AMD-Instinct-MI300X-OAM", 0), ("M60", 1), ("H100", 1)])
def test_only_gpus_of_nvidia_count_as_unused(kind, count):
    assert module.nvidia_gpus([{"Alive": True, "Resources": {"GPU": 1, f"accelerator_type:{kind}": 1}}]) == count


def test_the_server_must_fit_on_the_host_also_with_cuda(monkeypatch):
    pretend_gpus(monkeypatch)
    monkeypatch.setattr("distopt.system.files.memory.free", lambda: 10)
    with pytest.raises(ConfigError, match="of memory"):
        launch.check(experiment("downpour", workers=2))


@pytest.mark.parametrize(("count", "shared"), [(0, "1 cores"), (1, "1 GPU"), (4, None)])
def test_workers_that_share_cores_or_gpus_are_warned_of(monkeypatch, count, shared):
    pretend_gpus(monkeypatch, count)
    monkeypatch.setattr(launch, "cores", lambda: 1)
    warnings = [each.partition(":")[0] for each in launch.check(experiment("downpour", workers=4))]
    assert warnings == [f"4 workers share {shared}"] * bool(shared)


def test_the_peak_of_an_earlier_run_is_not_recorded_again(monkeypatch):
    peaks = iter([{"peak_bytes_in_use": each} for each in (5, 5, 8)])
    monkeypatch.setattr("jax.local_devices", lambda: [SimpleNamespace(device_kind="H100", memory_stats=peaks.__next__)])
    monkeypatch.setattr(devices, "_reported", 0)
    assert [devices.describe_device()["peak_device_bytes"] for _ in range(3)] == [5, None, 8]


@pytest.mark.slow
def test_the_drivers_node_of_a_joined_cluster_must_hold_the_server_and_its_snapshots(monkeypatch):
    def check(overrides):
        return launch.check(build(validate(compose(f"model=logistic workers=2 launcher.address=auto {overrides}"))))

    needed = launch.memory(build(validate(compose("model=logistic workers=2")))).totals["server"]
    monkeypatch.setattr(launch.capacity, "memory", SimpleNamespace(free=lambda: needed))
    assert check("") == []
    with pytest.raises(ConfigError, match="of memory"):
        check("workers=3")
    assert check("workers=3 launcher.servers=2") == []
    monkeypatch.setattr("shutil.disk_usage", lambda _: SimpleNamespace(free=10**6, total=10**12))
    many = build(validate(compose("model=logistic launcher.address=auto steps=100000 evaluate.every=1")))
    assert "TMPDIR" in disk.check(many)[-1]
