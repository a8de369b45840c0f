"""`distopt doctor --gpu`: its checks pass on CPU devices, and fail where a fault is planted."""

import json
import multiprocessing
import sys
from contextlib import nullcontext
from pathlib import Path
from types import SimpleNamespace
from unittest.mock import patch

import jax
import numpy as np
import pytest

from distopt.cli import main
from distopt.launchers.inprocess.one_by_one import Single
from distopt.system import gpus
from distopt.system.files.npz import read_arrays
from distopt.tasks.attention import attend
from distopt.testing.gpu import attention, checks, machine
from distopt.testing.gpu.checks import CHECKS, FAILED, PASSED, SKIPPED, find_clashes, verify
from distopt.testing.gpu.machine import Answer, Failure, Machine
from distopt.training.evaluation import splits
from distopt.training.server.server import Server
from tests.launchers.four_devices import four_devices
from tests.launchers.ray.replays import run_here
from tests.launchers.ray.threads import in_place_of_ray

TINY_TRANSFORMER = ("model=gpt", "model.width=8", "model.layers=1", "dataset=pydoc", "dataset.context=4")
PYTORCH_ALONE = SimpleNamespace(
    JAX=gpus.JAX,
    TORCH=gpus.TORCH,
    has_gpu_build=gpus.TORCH.__eq__,
    explain_unusable=lambda: "no CUDA support",
    list_visible=lambda framework: [gpus.Gpu("0", None, "T4")],
)


class CpuDevices(Machine):
    """Takes the CPU devices of this process for GPUs, on which commands may meet a fault."""

    def __init__(self, folder, fault=nullcontext):
        super().__init__(folder)
        self.fault = fault

    def is_gpu(self, kind):
        return True

    def find_torch_device(self):
        return "lazy"

    def measure_attention(self):
        return {"causal": attention.measure_distance(attention.make_cases()["causal"])}

    def execute(self, arguments, *, on_cpu):
        needs_collectives = {"launcher.exchange=allreduce", "launcher.actors_per_worker=2"} & {*arguments}
        actors = in_place_of_ray() if "launcher=ray" in arguments and not needs_collectives else nullcontext()
        with actors, nullcontext() if on_cpu else self.fault(), patch("distopt.commands.run._draw"):
            ended = run_here(arguments, self.folder)
        return Answer(ended.returncode, ended.stdout, ended.stderr)


def verify_before_and_after_damage(folder):
    """Return the results of all checks, and those once a weight of each result on the GPUs is wrong."""
    multiprocessing.current_process().daemon = False  # a sweep starts processes
    here = CpuDevices(folder)
    smaller = {"TRANSFORMER": (*TINY_TRANSFORMER, "evaluate.samples=8"), "EAGER_MODEL": checks.TORCH_MODEL}
    smaller["PRETRAINING"] = (*smaller["TRANSFORMER"], "model.precision=bf16", "steps=20")
    smaller["DEEP_MODEL"] = checks.TORCH_MODEL  # the lazy device has no batch normalization
    with patch.multiple(checks, **smaller), patch.object(checks, "gpus", PYTORCH_ALONE):
        sound = list(verify(here))
        for file in folder.glob("*/*/model.npz"):
            if not file.parents[1].name.endswith("_cpu"):
                arrays = {name: array.copy() for name, array in read_arrays(file).items()}
                next(iter(arrays.values())).flat[0] += 0.01
                np.savez(file, **arrays)
        return sound, list(verify(here))


@pytest.mark.slow
@pytest.mark.ray
def test_every_check_passes_on_cpu_devices_and_notices_one_wrong_weight(tmp_path):
    with four_devices() as call:
        sound, damaged = call(verify_before_and_after_damage, tmp_path)
    assert [result for result in sound if result.status != PASSED] == []
    assert len(sound) == 1 + len(CHECKS)
    assert [result.name for result in sound if result.speedup] == ["transformer"]
    assert [result.name for result in sound if "tokens/s for " in result.detail] == ["language model"]
    without_weights = ("deep eager model", "language model", "fused attention")
    damaged = [result for result in damaged if result.name not in without_weights]
    assert [result.name for result in damaged if result.status != FAILED] == ["GPUs", "CUDA libraries"]
    assert all("differ" in result.detail for result in damaged[2:])


def lose_commits():
    deliver = Server.deliver

    def deliver_zeros(server, delivery):
        message = jax.tree.map(np.zeros_like, delivery.message) if delivery.sequence == 2 else delivery.message
        return deliver(server, delivery._replace(message=message))

    return patch.object(Server, "deliver", deliver_zeros)


def forget_workers():
    load = Single.load

    def load_all_but_workers(engine, *checkpoint):
        load(engine, *checkpoint)
        engine._states = [None] * len(engine._states)

    return patch.object(Single, "load", load_all_but_workers)


def misevaluate():
    def add_up_wrongly(sums):
        total = splits.added_up(sums)
        return {"": total[""] | {"loss": (1.01 * total[""]["loss"][0], total[""]["loss"][1])}}

    evaluator = "distopt.training.evaluation.evaluator"
    return patch.multiple(evaluator, added_up=add_up_wrongly, are_cheap=lambda *_: False)


def run_out_of_memory():
    return patch.object(Single, "take", side_effect=RuntimeError("RESOURCE_EXHAUSTED: no room"))


@pytest.mark.slow
@pytest.mark.parametrize(
    ("name", "fault", "detail"),
    [
        ("simulation", lose_commits, "the final parameters differ from the CPU's"),
        ("simulation", misevaluate, "the same parameters are evaluated to a loss of"),
        ("simulation", run_out_of_memory, "failed (out of memory (no room)"),
        ("resume", forget_workers, "the final parameters differ from the CPU's"),
    ],
)
def test_a_planted_fault_fails_its_check(tmp_path, name, fault, detail):
    _, result = verify(CpuDevices(tmp_path, fault), [check for check in CHECKS if check.name == name])
    assert result.status == FAILED
    assert result.detail.startswith(detail)


@pytest.mark.slow
@pytest.mark.parametrize("is_sound", [True, False])
def test_a_kernel_that_forgets_its_mask_fails(tmp_path, monkeypatch, is_sound):
    def attend_without_mask(q, k, v, mask, **options):
        return attend(q, k, v, mask if q.dtype == np.float32 or is_sound else None, **options)

    monkeypatch.setattr(attention, "attend", attend_without_mask)
    distances = {name: attention.measure_distance(case) for name, case in attention.make_cases().items()}
    monkeypatch.setattr(CpuDevices, "measure_attention", lambda _: distances)
    _, result = verify(CpuDevices(tmp_path), [check for check in CHECKS if check.name == "fused attention"])
    assert (result.status, result.detail.startswith("padding: ")) == ((PASSED, False) if is_sound else (FAILED, True))


@pytest.mark.slow
def test_a_run_that_falls_back_to_the_cpu_fails(tmp_path, monkeypatch):
    monkeypatch.setattr(CpuDevices, "is_gpu", Machine.is_gpu)
    with pytest.raises(Failure, match="it trained on the CPU"):
        CpuDevices(tmp_path).train("run", [*checks.ASYNCHRONOUS, *checks.ONE_BY_ONE])


def test_without_a_cuda_build_of_jax_eager_models_are_still_checked(tmp_path, monkeypatch):
    monkeypatch.setattr(checks, "gpus", PYTORCH_ALONE)
    monkeypatch.setattr(Machine, "call", lambda *_: json.dumps({"devices": ["cpu: cpu"]}))
    stubs = [check._replace(carry_out=lambda _: checks.Finding("")) for check in CHECKS]
    first, *results = verify(Machine(tmp_path), stubs)
    assert (first.status, first.detail) == (PASSED, "PyTorch has 1 × T4; JAX finds none: no CUDA support")
    assert [each.name for each in results[1:] if each.status != SKIPPED] == [
        "eager PyTorch model",
        "deep eager model",
        "eager model on Ray",
    ]


def test_a_command_that_hangs_is_stopped(tmp_path, monkeypatch):
    (python := tmp_path / "python").write_text("#!/bin/sh\nsleep 600\n")
    python.chmod(0o755)
    monkeypatch.setattr(sys, "executable", str(python))
    monkeypatch.setattr(machine, "LIMIT_S", 0.05)
    with pytest.raises(Failure, match=r"distopt run was stopped after 0\.05 seconds"):
        Machine(tmp_path).call(["run"])


def test_only_references_are_kept_off_the_gpus_and_no_command_joins_a_cluster(tmp_path, monkeypatch):
    (python := tmp_path / "python").write_text('#!/bin/sh\necho "$JAX_PLATFORMS,$RAY_ADDRESS"\n')
    python.chmod(0o755)
    monkeypatch.setattr(sys, "executable", str(python))
    monkeypatch.setenv("RAY_ADDRESS", "auto")
    monkeypatch.delenv("JAX_PLATFORMS", raising=False)
    assert [Machine(tmp_path).call(["run"], on_cpu=on_cpu) for on_cpu in (True, False)] == ["cpu,\n", ",\n"]


@pytest.mark.slow
def test_without_a_gpu_the_command_fails_and_writes_its_report(tmp_path, monkeypatch, capsys):
    monkeypatch.setenv("JAX_PLATFORMS", "cpu")
    monkeypatch.setattr(gpus, "has_gpu_build", lambda *_: False)  # PyTorch's build on PyPI has CUDA
    assert main(["doctor", "--gpu", "--output", str(tmp_path / "gpu.json")]) == 1
    assert capsys.readouterr().out.startswith("FAILED   GPUs                   JAX finds none: ")
    report = json.loads((tmp_path / "gpu.json").read_text())
    assert (report["versions"]["jax"], report["variables"]["JAX_PLATFORMS"]) == (jax.__version__, "cpu")
    assert {check["status"] for check in report["checks"][2:]} == {SKIPPED}


@pytest.mark.parametrize("arguments", ["--gpu --network", "--gpu --processes 2", "--output a", "--gpu --output no/a"])
def test_wrong_options_are_refused_before_any_check(tmp_path, monkeypatch, arguments):
    monkeypatch.chdir(tmp_path)
    monkeypatch.setattr(checks, "verify", pytest.fail)
    assert main(["doctor", *arguments.split()]) == 1
    assert list(Path().iterdir()) == []


def test_a_library_for_two_versions_of_cuda_is_a_clash():
    packages = ["nvidia-cudnn-cu12", "nvidia-cudnn-cu13", "nvidia-cublas-cu12", "nvidia-cublas", "torch"]
    assert find_clashes(packages) == ["nvidia-cudnn"]
    assert find_clashes(packages[1:]) == []
