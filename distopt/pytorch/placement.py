"""Which of PyTorch's devices an eager module computes on. It is on the CPU until a process that trains places it."""

import sys
from collections.abc import Callable, Mapping
from typing import Any

from distopt.adapters.settings import Adapter
from distopt.errors import ConfigError
from distopt.pytorch.converted import Placement
from distopt.system import gpus
from distopt.system.files.untrusted import reason

Move = Callable[[Placement | None], list[str]]
"""Moves a module to a device, or with None back to the CPU, and returns warnings."""
_placed: Move | None = None  # a process has at most one, so that those of earlier runs take no memory there


def place(config: Mapping[str, Any], move: Move) -> list[str]:
    """Move an eager module to `adapter.device`, and return warnings, such as that `auto` has to take the CPU.

    Raises:
        ConfigError: it is broken on a named device.
    """
    global _placed
    release()
    asked = Adapter.of(config).device
    if asked == "cpu" or (asked == "auto" and not _has_cuda()):
        return []
    device = "cuda" if asked == "auto" else asked
    from distopt.pytorch.devices import describe_device

    try:
        device = _find_working_device(device)
        warnings = move(Placement(device, config["matmul_precision"]))
    except ValueError as error:
        problem = f"adapter.device={asked}: the model cannot train on {device}, as {error}"
        if asked == "auto":
            return [f"{problem}. So it trains on the CPU; adapter.device=cpu skips the attempt"]
        raise ConfigError(f"{problem}; set adapter.device=cpu, or name another device") from None
    _placed = move
    gpus.note_other_device(describe_device(device))
    return [f"adapter.device={asked}: the model trains on {device}, but {warning}" for warning in warnings]


def release() -> None:
    """Free the device of this process's module, which computes on the CPU again."""
    global _placed
    if _placed:
        _placed(None)
    _placed = None
    gpus.note_other_device(None)


def check_for_workers(config: Mapping[str, Any], move: Move) -> None:
    """Raise ConfigError if Ray's workers are known to lack a named device. The driver opens no GPU for that."""
    device, is_local = Adapter.of(config).device, config["launcher"]["address"] is None
    if device in ("auto", "cpu"):
        return
    if device.startswith("cuda:"):
        remedy = "set adapter.device=cuda, and choose GPUs with CUDA_VISIBLE_DEVICES"
        raise ConfigError(f"adapter.device={device} launcher=ray: Ray gives each actor its GPU; {remedy}")
    if is_local and device == "cuda" and (problem := gpus.explain_unusable(gpus.TORCH)):
        raise ConfigError(f"adapter.device=cuda: {problem}, or set adapter.device=cpu")
    if is_local and device != "cuda":
        place(config, move)
        release()


def warn_of_idle_gpu(config: Mapping[str, Any]) -> list[str]:
    """Return a warning if a converted module trains on the CPU, beside a GPU that only PyTorch can use."""
    adapter = Adapter.of(config)
    if (adapter.execution, adapter.device) != ("auto", "auto"):
        return []
    if config["launcher"].get("address") or gpus.has_gpu_build(gpus.JAX) or not _has_cuda():
        return []
    return [
        "the converted module trains on the CPU, because this JAX has no CUDA support; set adapter.device=cuda to run "
        "it eagerly on PyTorch's GPU, or install distopt[cuda13]"
    ]


def _has_cuda() -> bool:
    """Return whether PyTorch is imported and finds a GPU, which opens none."""
    return (torch := sys.modules.get("torch")) is not None and bool(torch.cuda.is_available())


def _find_working_device(name: str) -> str:
    """Return a device that takes tensors: the named one, or for `cuda` the first GPU that does. Raises ValueError."""
    import torch

    from distopt.pytorch.devices import open_device

    other_gpus = [f"cuda:{index}" for index in range(1, torch.cuda.device_count())] if name == "cuda" else []
    errors = []
    for device in (name, *other_gpus):
        try:
            open_device(device)
        except Exception as error:  # PyTorch raises several types for a device that its build lacks
            errors.append(reason(error))
        else:
            return device
    raise ValueError(f"PyTorch cannot use that device ({errors[0]})")
