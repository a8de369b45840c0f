"""Short runs on the GPUs of a machine, each compared with the same run on its CPU."""

import json
import re
import time
from collections.abc import Callable, Iterable, Iterator, Sequence
from importlib.metadata import distributions
from importlib.util import find_spec
from typing import Any, NamedTuple

import numpy as np

from distopt.runs.results import Run
from distopt.system import gpus
from distopt.system.files.npz import read_arrays
from distopt.testing.gpu.machine import Failure, Machine

PASSED, FAILED, SKIPPED = "ok", "FAILED", "skipped"
TOLERANCE = 1e-4  # of the relative L2 distance of final centers, and of the relative difference of losses
#: TF32 would round by more than the tolerance, and Adam would amplify rounding where a gradient is 0
EXACT = ("matmul_precision=highest", "local=momentum", "local.learning_rate=0.02", "evaluate.points=1")
SMALL = (*EXACT, "model=cnn", "steps=12", "optimizer.window=3")
ASYNCHRONOUS = (*SMALL, "optimizer=adag", "workers=4")
SYNCHRONOUS = (*SMALL, "optimizer=diloco", "workers=2")
ONE_BY_ONE = ("launcher=sim", "launcher.width=1")
ON_RAY = ("launcher=ray", "launcher.cpus_per_actor=0.5")
TRANSFORMER = ("model=gpt", "model.width=256", "dataset=pydoc", "dataset.context=128", "evaluate.samples=32")
PRETRAINING = (
    *("model=gpt", "model.precision=bf16", "model.width=768", "model.layers=4", "model.heads=12"),
    *("dataset=pydoc", "dataset.context=512", "batch_size=16", "steps=100", "evaluate.samples=16"),
)
ATTENTION_TOLERANCE = 0.02  # of relative L2 distances; bfloat16 rounds each number by up to 0.004
TORCH_MODEL = """\
from torch import nn


def build():
    frozen = nn.Linear(144, 32).requires_grad_(False)
    return nn.Sequential(nn.Conv2d(1, 4, 3), nn.Tanh(), nn.Flatten(), frozen, nn.LayerNorm(32), nn.Linear(32, 10))
"""
EAGER_MODEL = TORCH_MODEL.replace("nn.Tanh()", "nn.BatchNorm2d(4), nn.Tanh()")  # cuDNN has its own operator for that
DEEP_MODEL = """\
from torch import nn


class Block(nn.Sequential):
    def __init__(self):
        super().__init__(nn.Conv2d(8, 16, 3, padding=1, bias=False), nn.BatchNorm2d(16), nn.ReLU())
        self.extend([nn.Conv2d(16, 8, 1, bias=False), nn.BatchNorm2d(8)])

    def forward(self, x):
        return x + super().forward(x)


def build():
    blocks = [Block() for _ in range(24)]
    return nn.Sequential(nn.Conv2d(1, 8, 3), *blocks, nn.BatchNorm2d(8), nn.Flatten(), nn.Linear(288, 10))
"""
DEEP_TOLERANCE = 0.25  # share of the CPU's decrease of the loss; such a network amplifies rounding


class Finding(NamedTuple):
    """What a check has measured."""

    detail: str
    distance: float | None = None  # from the CPU's result
    speedup: float | None = None


class Check(NamedTuple):
    """A comparison, and what it needs."""

    name: str
    carry_out: Callable[[Machine], Finding]
    gpus: int = 1
    package: str | None = None
    is_eager: bool = False  # then it needs PyTorch's CUDA build


class Result(NamedTuple):
    """How a check has ended."""

    name: str
    status: str
    detail: str
    distance: float | None = None
    speedup: float | None = None
    seconds: float = 0.0
    output: str = ""  # of a failed command


def compare(run: Run, reference: Run) -> Finding:
    """Return how far a run is from its reference on the CPU; raises Failure if that is more than rounding."""
    center, expected = (read_arrays(each.folder / "model.npz") for each in (run, reference))
    trained, wanted = (np.concatenate([each[name].ravel() for name in expected]) for each in (center, expected))
    distance = float(np.linalg.norm(trained.astype(np.float64) - wanted) / np.linalg.norm(wanted))
    if not distance <= TOLERANCE:
        raise Failure(f"the final parameters differ from the CPU's by {distance:.1e}, more than {TOLERANCE:.0e}")
    loss, expected_loss = run.columns["loss"][-1], reference.columns["loss"][-1]
    if not np.isclose(loss, expected_loss, rtol=TOLERANCE, atol=0):
        raise Failure(f"the same parameters are evaluated to a loss of {loss:.6g}, on the CPU to {expected_loss:.6g}")
    return Finding(f"differs from the CPU by {distance:.1e}", distance)


def _simulate_on_cpu(machine: Machine, name: str, overrides: Sequence[str]) -> Run:
    return machine.train(f"{name}_cpu", [*overrides, *ONE_BY_ONE], on_cpu=True)[0]


def _check_asynchronous(machine: Machine, name: str, *overrides: str) -> Finding:
    run = machine.train(name, [*ASYNCHRONOUS, *overrides])[0]
    return compare(run, _simulate_on_cpu(machine, "asynchronous", ASYNCHRONOUS))


def _check_synchronous(machine: Machine, name: str, *overrides: str) -> Finding:
    run = machine.train(name, [*SYNCHRONOUS, *overrides])[0]
    return compare(run, _simulate_on_cpu(machine, "synchronous", SYNCHRONOUS))


def _check_simulation(machine: Machine) -> Finding:
    return _check_asynchronous(machine, "simulation", *ONE_BY_ONE)


def _check_vectorized(machine: Machine) -> Finding:
    return _check_asynchronous(machine, "vectorized", "launcher=sim", "launcher.width=4")


def _check_transformer(machine: Machine) -> Finding:
    overrides = (*EXACT, *TRANSFORMER, "optimizer=sequential", "workers=1", "steps=20", "optimizer.window=5")
    (run,) = machine.train("transformer", [*overrides, *ONE_BY_ONE])
    reference = _simulate_on_cpu(machine, "transformer", overrides)
    finding, speedup = compare(run, reference), reference.info["train_s"] / run.info["train_s"]
    return finding._replace(detail=f"{finding.detail}; trains {speedup:.1f} times as fast", speedup=speedup)


def _check_attention(machine: Machine) -> Finding:
    distances = machine.measure_attention()
    for name, distance in distances.items():
        if not distance <= ATTENTION_TOLERANCE:
            raise Failure(f"{name}: outputs or gradients differ from the plain kernel's by {distance:.1e}")
    distance = max(distances.values())
    return Finding(f"outputs and gradients differ from the plain kernel's by {distance:.1e}", distance)


def _check_pretraining(machine: Machine) -> Finding:
    overrides = (*PRETRAINING, "local=adamw", "local.learning_rate=0.0003", "optimizer=sequential", "workers=1")
    (run,) = machine.train("pretraining", [*overrides, "optimizer.window=20", "evaluate.points=1", *ONE_BY_ONE])
    first_loss, last_loss = run.columns["loss"][[0, -1]]
    if not last_loss < first_loss:
        raise Failure(f"the loss goes from {first_loss:.3g} to {last_loss:.3g}")
    tokens_per_s = run.summary["samples"] * run.config["dataset"]["context"] / run.info["train_s"]
    model = f"{run.info['parameters']:,} parameters in bf16 with {run.info['attention_kernel']} attention"
    return Finding(f"{tokens_per_s:,.0f} tokens/s for {model}")


def _check_resume(machine: Machine) -> Finding:
    (first,) = machine.train("first_part", [*SYNCHRONOUS, *ONE_BY_ONE, "stop.updates=2", "checkpoint.every=1"])
    (run,) = machine.train("resumed", [f"resume={first.folder.relative_to(machine.folder)}", "stop.updates=4"])
    if not run.info.get("resumed"):
        raise Failure("; ".join(["it trained from the start, not from its checkpoint", *run.info["warnings"]]))
    return compare(run, _simulate_on_cpu(machine, "synchronous", SYNCHRONOUS))


def _train_on_ray(machine: Machine) -> Run:
    return machine.train("ray", [*ASYNCHRONOUS, *ON_RAY])[0]


def _check_ray(machine: Machine) -> Finding:
    """Compare asynchronous workers with a run on the CPU in their commit order."""
    run = _train_on_ray(machine)
    in_its_order = ("launcher=replay", f"launcher.trace={run.folder.relative_to(machine.folder)}")
    return compare(run, machine.train("ray_cpu", [*ASYNCHRONOUS, *in_its_order], on_cpu=True)[0])


def _check_replay(machine: Machine) -> Finding:
    folder = _train_on_ray(machine).folder.relative_to(machine.folder)
    return Finding(machine.call(["replay", str(folder), f"--tolerance={TOLERANCE}"]).strip().splitlines()[-1])


def _check_torch(machine: Machine) -> Finding:
    (machine.folder / "torch_model.py").write_text(TORCH_MODEL)
    overrides = (*EXACT, "model=./torch_model.py:build", "optimizer=adag", "workers=2", "steps=10")
    (run,) = machine.train("torch", [*overrides, *ONE_BY_ONE])
    return compare(run, _simulate_on_cpu(machine, "torch", overrides))


def _check_eager(machine: Machine, name: str = "eager", launcher: Sequence[str] = ONE_BY_ONE) -> Finding:
    (machine.folder / "eager_model.py").write_text(EAGER_MODEL)
    overrides = [*EXACT, "model=./eager_model.py:build", "adapter.execution=eager", "optimizer=diloco", "workers=2"]
    overrides += ["steps=12", "optimizer.window=3"]
    (run,) = machine.train(name, [*overrides, *launcher, f"adapter.device={machine.find_torch_device()}"])
    return compare(run, _simulate_on_cpu(machine, "eager", [*overrides, "adapter.device=cpu"]))


def _check_deep(machine: Machine) -> Finding:
    (machine.folder / "deep_model.py").write_text(DEEP_MODEL)
    overrides = [*EXACT, "model=./deep_model.py:build", "adapter.execution=eager", "optimizer=sequential", "workers=1"]
    overrides += ["steps=20"]
    (run,) = machine.train("deep", [*overrides, *ONE_BY_ONE, f"adapter.device={machine.find_torch_device()}"])
    expected = _simulate_on_cpu(machine, "deep", [*overrides, "adapter.device=cpu"]).columns["loss"]
    loss = run.columns["loss"][-1]
    detail = f"the loss goes from {expected[0]:.3g} to {loss:.3g}, on the CPU to {expected[-1]:.3g}"
    if not abs(loss - expected[-1]) <= DEEP_TOLERANCE * abs(expected[0] - expected[-1]):
        raise Failure(detail)
    return Finding(detail)


def _check_eager_on_ray(machine: Machine) -> Finding:
    return _check_eager(machine, "eager_ray", ON_RAY)


def _check_allreduce(machine: Machine) -> Finding:
    return _check_synchronous(machine, "allreduce", *ON_RAY, "launcher.exchange=allreduce")


def _check_sharding(machine: Machine) -> Finding:
    return _check_synchronous(machine, "fsdp", *ONE_BY_ONE, "launcher.devices_per_worker=2", "model.sharding=fsdp")


def _check_team(machine: Machine) -> Finding:
    team = ("launcher.devices_per_worker=2", "launcher.actors_per_worker=2", "model.sharding=fsdp")
    overrides = (*SMALL, "optimizer=diloco", "workers=1")
    (run,) = machine.train("team", [*overrides, *ON_RAY, *team, "checkpoint.every=2"])  # evaluates beside training
    return compare(run, _simulate_on_cpu(machine, "team", overrides))


def _check_divided(machine: Machine) -> Finding:
    return _check_asynchronous(machine, "divided", "launcher=sim", "launcher.devices=2")


def _check_sweep(machine: Machine) -> Finding:
    runs = machine.train("sweep", ["-m", *SYNCHRONOUS, *ONE_BY_ONE, "seed=0,1", "processes=2"])
    return compare(min(runs, key=lambda run: run.config["seed"]), _simulate_on_cpu(machine, "synchronous", SYNCHRONOUS))


def list_libraries() -> dict[str, str]:
    """Return the installed packages that bring or use CUDA's libraries, with their versions."""
    versions = {(package.name or "").lower().replace("_", "-"): package.version for package in distributions()}
    return {name: versions[name] for name in sorted(versions) if re.fullmatch(r"nvidia-.*|jax-cuda.*|torch", name)}


def find_clashes(packages: Iterable[str]) -> list[str]:
    """Return the libraries that are installed for two versions of CUDA, whose packages overwrite each other's files."""
    libraries = [match[1] for name in packages if (match := re.fullmatch(r"(nvidia-.*)-cu\d+", name))]
    return sorted({library for library in libraries if libraries.count(library) > 1})


def _check_libraries(machine: Machine) -> Finding:
    del machine
    if clashes := find_clashes(list_libraries()):
        remedy = "in a new environment, install PyTorch's CPU build before distopt, or take the extra cuda13"
        raise Failure(f"{', '.join(clashes)}: installed for two versions of CUDA; {remedy}")
    return Finding("none is installed for two versions of CUDA")


CHECKS = (
    Check("CUDA libraries", _check_libraries, gpus=0),
    Check("simulation", _check_simulation),
    Check("vectorized simulation", _check_vectorized),
    Check("transformer", _check_transformer),
    Check("fused attention", _check_attention),
    Check("language model", _check_pretraining),
    Check("resume", _check_resume),
    Check("Ray workers", _check_ray),
    Check("replay", _check_replay),
    Check("PyTorch model", _check_torch, package="torch"),
    Check("eager PyTorch model", _check_eager, gpus=0, is_eager=True),
    Check("deep eager model", _check_deep, gpus=0, is_eager=True),
    Check("eager model on Ray", _check_eager_on_ray, gpus=0, is_eager=True),
    Check("all-reduce", _check_allreduce, gpus=2),
    Check("sharded model", _check_sharding, gpus=2),
    Check("worker over two actors", _check_team, gpus=2),
    Check("workers over two GPUs", _check_divided, gpus=2),
    Check("sweep over two GPUs", _check_sweep, gpus=2),
)


def find_gpus(machine: Machine) -> tuple[Result, list[str]]:
    """Return the result of the first check, and the kind of each GPU that JAX finds."""
    try:
        description: dict[str, Any] = json.loads(machine.call(["doctor", "--format", "json"]))
    except Failure as failure:
        return Result("GPUs", FAILED, str(failure), output=failure.output), []
    kinds = [kind for device in description["devices"] if machine.is_gpu(kind := device.partition(": ")[2])]
    if not kinds:
        detail = f"JAX finds none: {gpus.explain_unusable() or 'see `distopt doctor`'}"
        if not gpus.has_gpu_build(gpus.JAX) and (of_torch := gpus.list_visible(gpus.TORCH)):
            return Result("GPUs", PASSED, f"PyTorch has {_count_kinds([gpu.kind for gpu in of_torch])}; {detail}"), []
        return Result("GPUs", FAILED, detail), []
    return Result("GPUs", PASSED, _count_kinds(kinds)), kinds


def _count_kinds(kinds: Sequence[str]) -> str:
    return ", ".join(f"{kinds.count(kind)} × {kind}" for kind in dict.fromkeys(kinds))


def verify(machine: Machine, checks: Sequence[Check] = CHECKS) -> Iterator[Result]:
    """Carry out the checks that suit a machine, and yield each result as soon as it is known."""
    first, kinds = find_gpus(machine)
    yield first
    for check in checks:
        if len(kinds) < check.gpus:
            yield Result(check.name, SKIPPED, f"needs {check.gpus} GPU{'s' * (check.gpus > 1)} for JAX")
        elif check.is_eager and not gpus.has_gpu_build(gpus.TORCH):
            yield Result(check.name, SKIPPED, "needs PyTorch's CUDA build")
        elif check.package and find_spec(check.package) is None:
            yield Result(check.name, SKIPPED, f"needs the package {check.package}")
        else:
            began = time.monotonic()
            try:
                result = Result(check.name, PASSED, *check.carry_out(machine))
            except Failure as failure:
                result = Result(check.name, FAILED, str(failure), output=failure.output)
            yield result._replace(seconds=round(time.monotonic() - began, 1))
