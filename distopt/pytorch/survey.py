"""What one forward pass shows of a module that has no graph: its cost, its last activation, and what it writes."""

import math
from typing import Any

import torch
from torch.utils._pytree import tree_leaves

from distopt.pytorch import lines
from distopt.pytorch.eager import OperatorMode
from distopt.pytorch.modules import held
from distopt.tasks.backend import UNBOUNDED

#: the place of the first factor among the arguments of a matrix product
PRODUCTS = {"mm": 0, "bmm": 0, "mv": 0, "dot": 0, "addmm": 1, "baddbmm": 1, "addmv": 1}
ACTIVATIONS = {"_softmax": "softmax", "sigmoid": "sigmoid", "sigmoid_": "sigmoid"}
LINEAR = (*PRODUCTS, "convolution", "add", "add_", "sub", "neg", "sum", "mean")
COPIES = ("clone", "_to_copy", "_unsafe_view", "index", "index_select")


class Survey(OperatorMode):
    """Watches a forward pass.

    Attributes:
        forward_flops: in matrix products and convolutions.
        backward_flops: the same once more for each operand that needs a gradient.
        summed_sizes: the length over which each matrix product sums.
        largest: the entries of the largest activation.
        written: the line that changes each parameter or buffer in place, by its name.
        running: the buffers that batch normalization updates.
    """

    def __init__(self, module: torch.nn.Module) -> None:
        super().__init__()
        self.forward_flops = self.backward_flops = 0
        self.summed_sizes: list[int] = []
        self.largest = 1
        self.written: dict[str, str] = {}
        self.running: set[str] = set()
        self._names = {_locate(tensor): name for name, tensor in held(module).items() if _locate(tensor)}
        self._activations: dict[int, tuple[torch.Tensor, str]] = {}  # the tensor stays alive, so its id is unique
        for parameter in module.parameters():
            if parameter.requires_grad:
                self._activations[id(parameter)] = parameter, UNBOUNDED

    def find_activation(self, outputs: torch.Tensor) -> str:
        """Return `softmax` or `sigmoid` if that is the last operation of some outputs, `UNBOUNDED`, or nothing."""
        return self._activations.get(id(outputs), (None, ""))[1]

    def __torch_dispatch__(self, func: Any, types: Any, args: Any = (), kwargs: Any = None) -> Any:
        name, result = func.__name__.partition(".")[0], func(*args, **(kwargs or {}))
        tensors = [leaf for leaf in tree_leaves(result) if isinstance(leaf, torch.Tensor)]
        if not func.is_view:
            self.largest = max([self.largest, *(tensor.numel() for tensor in tensors)])
        self._count_flops(name, args, result)
        for argument, value in zip(func._schema.arguments, args, strict=False):
            if argument.alias_info and argument.alias_info.is_write:
                for written in self._name_tensors(value):
                    self.written.setdefault(written, lines.current())
        if name == "native_batch_norm" and args[5]:  # in training mode
            self.running.update(self._name_tensors(args[3:5]))
        activation = self.find_activation(args[0]) if func.is_view or name in COPIES else ACTIVATIONS.get(name, "")
        is_scaling = name in ("mul", "div") and any(not getattr(operand, "ndim", 0) for operand in args)
        if (name in LINEAR or is_scaling) and UNBOUNDED in map(self.find_activation, args):
            activation = UNBOUNDED
        for tensor in tensors:
            if activation:
                self._activations[id(tensor)] = tensor, activation
            else:
                self._activations.pop(id(tensor), None)
        return result

    def _name_tensors(self, values: Any) -> list[str]:
        return [self._names[address] for address in map(_locate, tree_leaves(values)) if address in self._names]

    def _count_flops(self, name: str, args: Any, result: Any) -> None:
        if name in PRODUCTS and all(operand.layout == torch.strided for operand in args):
            operands = args[PRODUCTS[name] :]
            flops = 2 * result.numel() * operands[0].shape[-1]
            self.summed_sizes.append(operands[0].shape[-1])
        elif name == "convolution":
            operands, transposed = args[:2], args[6]
            flops = 2 * (args[0] if transposed else result).numel() * math.prod(args[1].shape[1:])
        else:
            return
        self.forward_flops += flops
        self.backward_flops += flops * sum(operand.requires_grad for operand in operands)


def _locate(value: Any) -> int:
    """Return the address of a dense tensor's memory; 0 for anything else."""
    is_dense = type(value) in (torch.Tensor, torch.nn.Parameter) and value.layout == torch.strided
    return int(value.untyped_storage().data_ptr()) if is_dense else 0
