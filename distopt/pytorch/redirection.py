"""How `torch_devices.keep_on_cpu` works once torch is imported.

A `TorchFunctionMode` rewrites the devices in calls of operators. Functions that no mode sees, such as
`torch.cuda.is_available`, are replaced while a block is open in any thread. `DeviceRedirection` takes the place of both
while an eager module computes on another device.
"""

import inspect
import re
import threading
import traceback
from collections.abc import Callable, Iterator
from contextlib import contextmanager, nullcontext
from functools import wraps
from typing import Any

import torch
from torch.overrides import TorchFunctionMode, redispatch_function
from torch.utils import _device as default_device
from torch.utils._pytree import tree_leaves, tree_map_only

GPUS = ("cuda", "mps")
TENSOR_TYPES = ("BFloat16", "Bool", "Byte", "Char", "Double", "Float", "Half", "Int", "Long", "Short")
BACKWARD = (torch.Tensor.backward, torch.autograd.backward, torch.autograd.grad)  # which run the user's code
#: functions that may take a device by position, and the position
POSITIONS = {torch.Tensor.to: 1, torch._C._nn._parse_to: 0}
#: functions that need an argument on the CPU, and its position
ON_HOST = {torch.Tensor.numpy: 0, torch.Tensor.__array__: 0, torch._pack_padded_sequence: 1}
#: functions whose second argument is the `batch_sizes` of a packed sequence, if it has integers
PACKED = (torch.lstm, torch.gru, torch.rnn_tanh, torch.rnn_relu, torch._pad_packed_sequence)

_thread = threading.local()  # `depth`: the number of its open blocks


@contextmanager
def redirect_to_cpu() -> Iterator[None]:
    """See `torch_devices.keep_on_cpu`."""
    has_gpu_default = _is_gpu(default_device.CURRENT_DEVICE)  # as after `torch.set_default_device` in a notebook
    _REPLACEMENTS.acquire()
    _thread.depth = getattr(_thread, "depth", 0) + 1
    try:
        with _Redirection(), torch.device("cpu") if has_gpu_default else nullcontext():
            yield
    finally:
        _thread.depth -= 1
        _REPLACEMENTS.release()


def _is_gpu(device: Any) -> bool:
    if isinstance(device, torch.device):
        return device.type in GPUS
    if isinstance(device, str):
        return device.partition(":")[0] in GPUS
    return type(device) is int  # the number of a GPU


class _Redirection(TorchFunctionMode):
    target = torch.device("cpu")

    def __torch_function__(self, func: Any, types: Any, args: Any = (), kwargs: Any = None) -> Any:
        if func is torch.Tensor.cuda:
            return args[0].to(self.target)
        if func is torch.Tensor.pin_memory:
            return args[0]
        if func is torch.device:
            device = args[0] if args else (kwargs or {}).get("type")
            return self.target if _is_gpu(device) and not _is_called_by_torch() else func(*args, **(kwargs or {}))
        if (position := POSITIONS.get(func)) is not None and len(args) > position and _is_gpu(args[position]):
            args = (*args[:position], self.target, *args[position + 1 :])
        if func is torch.Tensor.type and len(args) > 1:
            args = (args[0], _name_cpu_type(args[1]), *args[2:])
        kwargs = dict(kwargs or {})
        if _is_gpu(kwargs.get("device")):
            kwargs["device"] = self.target
        if kwargs.get("pin_memory"):
            kwargs["pin_memory"] = False
        if func in BACKWARD:
            with self:
                return redispatch_function(func, types, args, kwargs)
        return func(*args, **kwargs)


class DeviceRedirection(_Redirection):
    """Lets `cuda` and `mps` mean one device, and moves the operands there of a call that fails for mixing devices.

    The user's file was imported and its module built on the CPU, so its global tensors and its `device` are the CPU's.
    """

    def __init__(self, target: torch.device) -> None:
        self.target = target

    def __torch_function__(self, func: Any, types: Any, args: Any = (), kwargs: Any = None) -> Any:
        if (position := ON_HOST.get(func)) is not None:
            return func(*args[:position], args[position].cpu(), *args[position + 1 :], **(kwargs or {}))
        try:
            return super().__torch_function__(func, types, args, kwargs)
        except RuntimeError:
            devices = {leaf.device.type for leaf in tree_leaves((args, kwargs)) if isinstance(leaf, torch.Tensor)}
            if len(devices) < 2 or func in BACKWARD:
                raise
        is_in_place = re.fullmatch(r"__setitem__|__i\w+__|\w*[^_]_", getattr(func, "__name__", ""))
        written = args[0] if is_in_place else (kwargs or {}).get("out")  # which must stay where it is
        target = getattr(written, "device", self.target)
        is_packed = func in PACKED and getattr(args[1], "dtype", None) == torch.int64
        batch_sizes = args[1] if is_packed else None  # which cuDNN reads on the host
        args, kwargs = tree_map_only(
            torch.Tensor, lambda tensor: tensor if tensor is batch_sizes else tensor.to(target), (args, kwargs)
        )
        return super().__torch_function__(func, types, args, kwargs)


def _is_called_by_torch() -> bool:
    """Return whether torch itself makes a device, other than the default one. It caches what it derives from it."""
    frames = (frame for frame, _ in traceback.walk_stack(inspect.currentframe()) if frame.f_globals is not globals())
    caller = next(frame for frame in frames if frame.f_code.co_name != "__torch_function__")
    module = caller.f_globals.get("__name__", "")
    return module.partition(".")[0] == "torch" and module != default_device.__name__


def _name_cpu_type(tensor_type: Any) -> Any:
    """Return the CPU's counterpart of a type such as `torch.cuda.FloatTensor` or its name; any other as it is."""
    if isinstance(tensor_type, str):
        return tensor_type.replace(".cuda.", ".").replace(".mps.", ".")
    return tensor_type.dtype if getattr(tensor_type, "is_cuda", False) else tensor_type


def _answer(value: Any) -> Callable[[Any], Any]:
    """Return what replaces a function by one with a fixed result."""
    return lambda original: _switch(original, lambda *args, **kwargs: value)


def _switch(original: Callable[..., Any], redirected: Callable[..., Any]) -> Callable[..., Any]:
    """Return a function that is the original outside blocks: in other threads, or if someone has kept a reference."""

    @wraps(original)
    def switched(*args: Any, **kwargs: Any) -> Any:
        return (redirected if getattr(_thread, "depth", 0) else original)(*args, **kwargs)

    return switched


def _restore_on_cpu(original: Callable[..., Any]) -> Callable[..., Any]:
    """Let `torch.load` read to the CPU what was saved from a GPU, or what `map_location` sends to one."""
    return _switch(original, lambda storage, location: original(storage, "cpu" if _is_gpu(location) else location))


class _Replacements:
    """Attributes of torch's modules that are replaced while any thread has an open block."""

    def __init__(self, makers: dict[tuple[Any, str], Callable[[Any], Any]]) -> None:
        self._makers = makers
        self._lock, self._blocks = threading.Lock(), 0
        self._pairs: dict[tuple[Any, str], tuple[Any, Any]] = {}  # the original and its replacement

    def acquire(self) -> None:
        with self._lock:
            self._blocks += 1
            if self._blocks > 1:
                return
            for (module, name), make in self._makers.items():
                original, pair = getattr(module, name), self._pairs.get((module, name))
                if pair is None or pair[0] is not original:
                    pair = self._pairs[module, name] = original, make(original)
                setattr(module, name, pair[1])

    def release(self) -> None:
        with self._lock:
            self._blocks -= 1
            if self._blocks == 0:
                for (module, name), (original, _) in self._pairs.items():
                    setattr(module, name, original)


def _replace_type(name: str) -> Callable[[Any], Any]:
    return lambda original: getattr(torch, name)


_REPLACEMENTS = _Replacements(
    {
        (torch.cuda, "is_available"): _answer(False),
        (torch.mps, "is_available"): _answer(False),
        (torch.backends.mps, "is_available"): _answer(False),
        (torch.accelerator, "is_available"): _answer(False),
        (torch.accelerator, "current_accelerator"): _answer(None),
        (torch.cuda, "device_count"): _answer(0),
        (torch.cuda, "current_device"): _answer(0),
        (torch.cuda, "get_device_name"): _answer("cpu"),
        (torch.cuda, "set_device"): _answer(None),
        (torch.cuda, "synchronize"): _answer(None),
        (torch.mps, "synchronize"): _answer(None),
        (torch.mps, "empty_cache"): _answer(None),
        (torch.serialization, "default_restore_location"): _restore_on_cpu,
        **{(torch.cuda, f"{kind}Tensor"): _replace_type(f"{kind}Tensor") for kind in TENSOR_TYPES},
    }
)
