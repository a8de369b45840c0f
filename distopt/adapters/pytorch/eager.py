"""Runs a module in eager PyTorch, for reference. Random operators give their expected values, as in a keyless graph."""

from collections.abc import Iterator
from contextlib import contextmanager
from typing import Any, NamedTuple

import jax
import numpy as np
import torch
from torch.utils._python_dispatch import TorchDispatchMode

from distopt.adapters.aten.evaluation import Point, Result
from distopt.adapters.pytorch.modules import Wrapped, to_numpy
from distopt.files.untrusted import reason
from distopt.tasks.converted import Arrays

EXPECTED: dict[str, Any] = {
    "native_dropout": lambda x, *_: (x.clone(), torch.ones_like(x, dtype=torch.bool)),
    "bernoulli_": lambda x, p=0.5: x.copy_(torch.as_tensor(p)),
    "bernoulli": lambda x, p=None: x.clone() if p is None else torch.full_like(x, p),
    "uniform_": lambda x, low=0.0, high=1.0: x.fill_((low + high) / 2),
    "normal_": lambda x, mean=0.0, std=1.0: x.fill_(mean),
}
CONSTANT = {"rand": 0.5, "rand_like": 0.5, "randn": 0.0, "randn_like": 0.0}


class Reference(NamedTuple):
    """What PyTorch computes, and whether its backward pass has a custom `autograd.Function`."""

    result: Result
    custom: bool


class _Expected(TorchDispatchMode):
    def __torch_dispatch__(self, func: Any, types: Any, args: Any = (), kwargs: Any = None) -> Any:
        name = func.__name__.partition(".")[0]
        if name in EXPECTED:
            return EXPECTED[name](*args)
        found = func(*args, **(kwargs or {}))
        return found.fill_(CONSTANT[name]) if name in CONSTANT else found


def outputs(wrapped: Wrapped, x: Any, *, training: bool) -> np.ndarray:
    """Run the forward pass alone; raises ValueError if it fails."""
    with _running(wrapped, {}, training), torch.no_grad():
        return to_numpy(_forward(wrapped, x))


def reference(wrapped: Wrapped, point: Point, *, training: bool) -> Reference:
    """Run a module, in training mode also backwards; raises ValueError if it fails."""
    params = {name: each for name, each in wrapped.module.named_parameters() if each.requires_grad}
    with _running(wrapped, point.params, training), torch.set_grad_enabled(training):
        y = _forward(wrapped, point.x)
        found: Any = ()
        if y.requires_grad and params:
            direction = torch.from_numpy(point.direction(y.shape))
            found = torch.autograd.grad(y, [*params.values()], direction, allow_unused=True)
        named = zip(params, found, strict=False)
        gradients = {name: each.to_dense().numpy(force=True) for name, each in named if each is not None}
        buffers = {name: to_numpy(each) for name, each in wrapped.module.named_buffers()}
        return Reference(Result(to_numpy(y), gradients, buffers), _has_custom(y.grad_fn))


def _has_custom(last: Any) -> bool:
    seen, nodes = {None}, {last}
    while nodes := nodes - seen:
        seen |= nodes
        nodes = {earlier for node in nodes for earlier, _ in node.next_functions}
    return any(isinstance(node, torch.autograd.function.BackwardCFunction) for node in seen)


def _forward(wrapped: Wrapped, x: Any) -> Any:
    batch = jax.tree.map(torch.tensor, x)  # a copy, which the module may change in place
    with _Expected():
        return wrapped(batch)


@contextmanager
def _running(wrapped: Wrapped, params: Arrays, training: bool) -> Iterator[None]:
    """Give a module a mode and other parameters; afterwards these and its buffers are as they were."""
    module = wrapped.train(training).module
    buffers = {name: buffer.detach().clone() for name, buffer in module.named_buffers()}
    own = {name: module.get_parameter(name).data for name in params}
    try:
        for name, array in params.items():
            module.get_parameter(name).data = torch.tensor(array)
        with torch.random.fork_rng(devices=[]):
            yield
    except Exception as error:  # code of others may fail in any way
        raise ValueError(f"it fails in {'training' if training else 'evaluation'} mode ({reason(error)})") from None
    finally:
        for name, data in own.items():
            module.get_parameter(name).data = data
        for name, data in buffers.items():
            buffer = module.get_buffer(name)
            (buffer.detach_() if buffer.grad_fn else buffer).data = data
