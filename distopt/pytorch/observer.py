"""Reports what a pass has changed in a module, and undoes its assignments. Trial steps and workers' steps use it."""

from collections import OrderedDict, defaultdict, deque
from collections.abc import Collection
from operator import is_
from typing import Any, NamedTuple

import torch

from distopt.pytorch.modules import held, read_mark
from distopt.pytorch.side_effects import INTERNAL
from distopt.pytorch.variables import list_variables

CONTAINERS = list, dict, set, deque, OrderedDict, defaultdict
LONGEST = 1000  # a container that is longer when the module is built holds data, such as a vocabulary
ABSENT = object()


class Changes(NamedTuple):
    """What a pass has done to a module, by name, even if the values are the same as before."""

    written: list[str]  # tensors, in place or by assigning to their `data`
    assigned: list[str]  # attributes, parameters, buffers and layers; also containers whose items differ
    toggled: list[str]  # parameters whose `requires_grad` differs
    built: list[str]  # new parameters that require a gradient, or their layers


class _Container(NamedTuple):
    """A namespace of a layer, or a container in one of its attributes."""

    live: Any
    saved: Any
    name: str  # of the container; of a namespace, the prefix of its keys
    is_namespace: bool


class Observer:
    """Remembers which objects a module's attributes and their containers refer to. It copies no values of tensors.

    So it cannot see a write through `tensor.data`, which PyTorch does not count either.
    """

    def __init__(self, module: torch.nn.Module) -> None:
        self._containers: list[_Container] = []
        for path, layer in module.named_modules():
            prefix = f"{path}." if path else ""
            for space in (vars(layer), layer._parameters, layer._buffers, layer._modules):
                self._containers.append(_Container(space, space.copy(), prefix, is_namespace=True))
            for key, value in vars(layer).items():
                is_hooks = key in ("_forward_hooks", "_forward_pre_hooks")  # which an attribute may say are installed
                if is_hooks or (key not in INTERNAL and type(value) in CONTAINERS and len(value) <= LONGEST):
                    self._containers.append(_Container(value, value.copy(), prefix + key, is_namespace=False))
        self._storages = [(tensor, tensor.data) for tensor in held(module).values()]
        self._flags = [(name, parameter, parameter.requires_grad) for name, parameter in module.named_parameters()]
        values = {name: variable.value for name, variable in list_variables(module).items()}
        self._tensors = {name: value for name, value in values.items() if isinstance(value, torch.Tensor)}
        self.mark()

    def mark(self) -> None:
        """Let `find_changes` report the writes to tensors from now on."""
        self._marks = [read_mark(tensor) for tensor in self._tensors.values()]

    def find_changes(self) -> Changes:
        """Return the writes since the last mark, and all else that differs from the remembered module."""
        marked = zip(self._tensors.items(), self._marks, strict=True)
        written = [name for (name, tensor), mark in marked if read_mark(tensor) != mark]
        toggled = [name for name, parameter, flag in self._flags if parameter.requires_grad != flag]
        assigned, built = [], []
        for live, saved, name, is_namespace in self._containers:
            if (not live and not saved) or _has_same_items(live, saved):
                continue
            if not is_namespace:
                assigned.append(name)
                continue
            keys = [key for key, value in live.items() if value is not saved.get(key, ABSENT) and key != "training"]
            assigned += [name + key for key in (*keys, *(saved.keys() - live.keys()))]
            built += [name + key for key in keys if name + key not in self._tensors and self._is_new(live[key])]
        return Changes(written, list(dict.fromkeys(assigned)), toggled, built)

    def _is_new(self, value: Any) -> bool:
        """Return whether a value is or holds a parameter that requires a gradient, and that the module did not have."""
        parameters = value.parameters() if isinstance(value, torch.nn.Module) else [value]
        trainable = {id(each) for each in parameters if isinstance(each, torch.nn.Parameter) and each.requires_grad}
        return bool(trainable and trainable - {id(parameter) for _, parameter, _ in self._flags})

    def restore(self) -> None:
        """Undo all assignments, and empty caches and logs."""
        for live, saved, _, _ in self._containers:
            if not live and not saved:
                continue
            live.clear()
            if isinstance(live, list | deque):
                live.extend(saved)
            else:
                live.update(saved)
        for tensor, storage in self._storages:
            if tensor.grad_fn:  # a buffer that was updated in place with an activation
                tensor.detach_()
            tensor.data = storage


def _has_same_items(live: Collection[Any], saved: Any) -> bool:
    if len(live) != len(saved):
        return False
    if isinstance(live, dict):
        return all(map(is_, live.values(), saved.values(), strict=True))
    return live == saved if isinstance(live, set) else all(map(is_, live, saved, strict=True))
