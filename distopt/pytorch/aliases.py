"""Parameters and buffers that a module reads through a list, dict, closure or view, and not as its attributes.

`torch.export` puts traced tensors in the place of the attributes only, and takes any other reference for a constant.
"""

from operator import attrgetter
from typing import Any

import torch

from distopt.pytorch.modules import held


class Aliases:
    """Maps references to a module's tensors to the traced ones; it must be made before the export begins."""

    def __init__(self, module: torch.nn.Module) -> None:
        self._module = module
        self._tensors = held(module)
        self._names = {id(tensor): name for name, tensor in self._tensors.items()}
        self._names_by_storage = {_locate_storage(tensor): name for name, tensor in self._tensors.items()}

    def replace(self, value: Any) -> Any:
        """Return the argument of an operator with traced tensors in the place of aliases."""
        if type(value) in (list, tuple):
            return type(value)(self.replace(item) for item in value)
        if type(value) is dict:
            return {key: self.replace(item) for key, item in value.items()}
        if id(value) in self._names:
            return attrgetter(self._names[id(value)])(self._module)
        storage = _locate_storage(value)
        if storage and storage in self._names_by_storage:
            return self._trace_view(value, self._names_by_storage[storage])
        return value

    def _trace_view(self, view: torch.Tensor, name: str) -> torch.Tensor:
        """Return the same view of the traced tensor, for one such as `weight.T` or `weight.data`."""
        base = self._tensors[name]
        fills_storage = base.is_contiguous() and base.nbytes == base.untyped_storage().nbytes()
        if not fills_storage or view.dtype != base.dtype or (view.requires_grad and view.is_leaf):
            return view
        traced: torch.Tensor = attrgetter(name)(self._module)
        traced = traced.as_strided(view.shape, view.stride(), view.storage_offset())
        return traced if view.requires_grad else traced.detach()


def _locate_storage(value: Any) -> int:
    """Return the address of a dense tensor's memory; 0 for anything else, including a traced tensor."""
    if type(value) not in (torch.Tensor, torch.nn.Parameter) or value.layout != torch.strided:
        return 0
    return int(value.untyped_storage().data_ptr())
