"""Gives a Lightning module the counters of a `Trainer`. Until it uses one, they are placeholders, and it converts."""

from functools import cache
from typing import Any, NoReturn

import torch

from distopt.pytorch.lightning import BATCH_INDEX
from distopt.system.late_changes import CounterRead
from distopt.tasks.counters import PROGRESS, Progress

#: the field of `Progress` that each attribute of a module gives
ATTRIBUTES = {"current_epoch": "current_epoch", "global_step": "global_step", BATCH_INDEX: "batch_idx"}
BINARY = ("add", "sub", "mul", "truediv", "floordiv", "mod", "divmod", "pow", "and", "or", "xor", "lshift", "rshift")
USES = (
    *BINARY,
    *(f"r{name}" for name in BINARY),
    *("eq", "ne", "lt", "le", "gt", "ge", "hash", "bool", "neg", "abs", "round"),
    *("int", "float", "index", "str", "format", "array", "len", "getitem", "torch_function"),
)


def _report_reading(*_: Any, **__: Any) -> NoReturn:
    raise CounterRead


UNREAD = type("Unread", (), {f"__{name}__": _report_reading for name in USES})()


class _Counter:
    """An attribute of a module's class. As it has no setter, the module's own attribute of that name comes first."""

    def __init__(self, field: str) -> None:
        self._field = field

    def __get__(self, module: Any, _: type) -> Any:
        if module is None:
            return self
        if PROGRESS not in module._buffers:
            return UNREAD
        return getattr(Progress(*module._buffers[PROGRESS].tolist()), self._field)


def provide_counters(module: Any, *, are_read: bool) -> None:
    """Give a Lightning module those counters that it does not keep itself; leave any other module alone."""
    if not hasattr(module, "training_step"):
        return
    kind: type = type(module)
    module.__class__ = _derive_class(kind, tuple(name for name in ATTRIBUTES if name not in module._buffers))
    if are_read:
        module.register_buffer(PROGRESS, torch.tensor(Progress()), persistent=False)


def count_pass(module: Any) -> None:
    """Advance a module's counters after a forward pass in training mode, if it has any."""
    if PROGRESS in module._buffers:
        module._buffers[PROGRESS][0] += 1


@cache
def _derive_class(kind: type, names: tuple[str, ...]) -> type:
    """Return a subclass with counters. In Lightning they are properties, which no instance can override."""
    counters = {name: _Counter(ATTRIBUTES[name]) for name in names}
    return type(kind.__name__, (kind,), {"__module__": kind.__module__, **counters})
