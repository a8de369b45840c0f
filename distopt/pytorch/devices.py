"""What an eager module needs on a device other than the CPU."""

from collections.abc import Iterator
from contextlib import contextmanager
from functools import cache
from typing import Any

import torch

from distopt.pytorch.variables import list_variables
from distopt.system import randomness

EXACT = ("highest", "float32")  # the values of `matmul_precision` that rule out TF32


def open_device(name: str) -> torch.device:
    """Return a device that takes tensors; raises what PyTorch does."""
    device = torch.device(name)
    with randomness.LOCK:  # `finish_draws` in another thread reads all lazy tensors, also half-written ones
        if device.type == "lazy":
            _start_lazy()
        torch.zeros(1, device=device)
    return device


@cache
def _start_lazy() -> None:
    from torch._lazy import ts_backend

    try:
        torch.zeros(1, device="lazy")
    except RuntimeError:  # else the user has started it, which works only once
        ts_backend.init()


def describe_device(name: str) -> str:
    """Return the kind of a device, such as `Tesla T4`."""
    device = torch.device(name)
    return str(torch.cuda.get_device_name(device) if device.type == "cuda" else device.type)


def move_module(module: torch.nn.Module, device: torch.device) -> None:
    """Move parameters, buffers and tensors in attributes. All keep their identity, so that ties and lists follow."""

    def move_tensor(tensor: torch.Tensor) -> torch.Tensor:
        if tensor.device.type == device.type:
            return tensor
        moved = tensor.detach().to(device)
        try:
            tensor.data = moved
        except RuntimeError:  # the lazy device has tensors of another type
            is_parameter = isinstance(tensor, torch.nn.Parameter)
            torch.utils.swap_tensors(tensor, torch.nn.Parameter(moved, tensor.requires_grad) if is_parameter else moved)
        return tensor

    module._apply(move_tensor)  # which recurrent layers and torchmetrics extend
    for variable in list_variables(module).values():
        if isinstance(variable.value, torch.Tensor):
            move_tensor(variable.value)
    module.to(device)  # from which Lightning learns `self.device`


def list_generators(device: torch.device) -> list[randomness.Generator]:
    """Return the global generator of the current device, if it has its own; see `activate_device`."""
    library: Any = getattr(torch, device.type, None)
    if not hasattr(library, "get_rng_state"):
        return []
    return [randomness.Generator(library.get_rng_state, library.set_rng_state, library.manual_seed)]


def finish_draws(device: torch.device) -> None:
    """Let the lazy device draw while it is seeded, and once. It would draw anew for each result that is read."""
    if device.type == "lazy":
        torch._lazy.mark_step()


@contextmanager
def activate_device(device: torch.device, precision: str | None) -> Iterator[None]:
    """Make a device the current one, with the setting `matmul_precision`; None leaves PyTorch's own."""
    matmul, cudnn = torch.backends.cuda.matmul, torch.backends.cudnn
    # PyTorch has two interfaces. The older one cannot be read if they disagree, so it is only written.
    before = [(flags, flags.fp32_precision) for flags in (matmul, cudnn.conv, cudnn.rnn)]
    if precision:
        matmul.allow_tf32 = cudnn.allow_tf32 = precision not in EXACT
        for flags, _ in before:  # else they inherit `torch.backends.fp32_precision`
            flags.fp32_precision = "ieee" if precision in EXACT else "tf32"
    try:
        with torch.accelerator.device_index(device.index):
            yield
    finally:
        if precision:
            matmul.allow_tf32, cudnn.allow_tf32 = (value == "tf32" for _, value in before[:2])
            for flags, value in before:
                flags.fp32_precision = value
