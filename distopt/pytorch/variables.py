"""What a forward pass may change in a module: parameters, buffers, and attributes that are numbers or tensors."""

import dis
import inspect
from collections.abc import Collection
from functools import cache
from typing import Any

import numpy as np
import torch

from distopt.pytorch import lightning
from distopt.pytorch.modules import held, to_numpy
from distopt.pytorch.side_effects import INTERNAL, LIBRARIES

NUMBERS = bool, int, float, np.bool_, np.integer, np.floating


class Variable:
    """An entry of a layer's parameters, buffers or attributes, which can be read and written as an array."""

    def __init__(self, space: dict[str, Any], key: str, *, is_attribute: bool, is_cache: bool = False) -> None:
        self.space, self.key = space, key
        self.is_attribute = is_attribute
        self.is_cache = is_cache  # a buffer that is not part of the `state_dict`

    @property
    def value(self) -> Any:
        """The object that is there now."""
        return self.space.get(self.key)

    def read(self) -> np.ndarray:
        """Return a copy with at most 32 bits."""
        return to_numpy(torch.as_tensor(self.value).detach())

    def write(self, array: np.ndarray) -> None:
        """Set the value. Parameters and buffers keep their memory, so that lists and views of them follow."""
        value = self.value
        if not isinstance(value, torch.Tensor):
            self.space[self.key] = array.item()
        elif self.is_attribute:
            self.space[self.key] = torch.tensor(array, dtype=value.dtype, device=value.device)
        elif 0 in value.stride():  # it repeats entries
            value.data = torch.tensor(array, dtype=value.dtype, device=value.device)
        elif value.is_cpu:
            value.numpy(force=True)[...] = array
        else:
            value.data.copy_(torch.from_numpy(np.require(array, requirements=["C", "W"])))


def is_variable(value: Any) -> bool:
    """Return whether a value is a number or a dense tensor."""
    if not isinstance(value, torch.Tensor):
        return isinstance(value, NUMBERS)
    return value.layout == torch.strided and not (value.is_meta or value.is_quantized or value.is_nested)


def list_variables(module: torch.nn.Module) -> dict[str, Variable]:
    """Return a module's variables by name; tied ones once."""
    variables, tensors = {}, held(module)
    for path, layer in module.named_modules():
        prefix = f"{path}." if path else ""
        for space in (layer._parameters, layer._buffers):
            for key, value in space.items():
                if prefix + key in tensors and is_variable(value):
                    is_cache = key in layer._non_persistent_buffers_set
                    variables[prefix + key] = Variable(space, key, is_attribute=False, is_cache=is_cache)
        for key, value in vars(layer).items():
            if key not in INTERNAL and is_variable(value):
                variables[prefix + key] = Variable(vars(layer), key, is_attribute=True)
    return variables


def list_assigned(module: torch.nn.Module, changed: Collection[str]) -> list[str]:
    """Return the attributes that may change later than in a trial, as the phase of a schedule does.

    They are those that a method of their layer assigns. A layer that also assigns something other than numbers may
    hold a cache and its size, so it counts only if the trial has `changed` one of its attributes.
    """
    names = []
    for path, layer in module.named_modules():
        prefix, attributes = f"{path}." if path else "", vars(layer)
        kind: type = type(layer)
        keys = [key for key in _read_assignments(kind) if key not in INTERNAL]
        if all(isinstance(attributes.get(key), NUMBERS) for key in keys) or any(
            prefix + key in changed for key in keys
        ):
            names += [prefix + key for key in keys if is_variable(attributes.get(key))]
    return names


def is_assigned(module: torch.nn.Module, name: str) -> bool:
    """Return whether a method of a variable's layer assigns it."""
    path, _, key = name.rpartition(".")
    kind: type = type(module.get_submodule(path))
    return key in _read_assignments(kind)


@cache
def _read_assignments(kind: type) -> list[str]:
    """Return the attributes that a user's class sets outside its constructor; `register_buffer` counts as one."""
    classes = [base for base in kind.__mro__ if not base.__module__.startswith((*LIBRARIES, *lightning.PACKAGES))]
    methods = [value for base in classes for name, value in vars(base).items() if name != "__init__"]
    return sorted(
        {
            instruction.argval
            for method in filter(inspect.isfunction, methods)
            for instruction in dis.get_instructions(inspect.unwrap(method))
            if instruction.opname == "STORE_ATTR" or instruction.argval == "register_buffer"
        }
    )
