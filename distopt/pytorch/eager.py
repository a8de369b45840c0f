"""Runs a module in eager PyTorch, as the reference for its conversion. To train it eagerly, see `executor`."""

from collections.abc import Iterator
from contextlib import contextmanager
from typing import Any, NamedTuple

import jax
import numpy as np
import torch
from torch.utils._python_dispatch import TorchDispatchMode

from distopt import plugins
from distopt.plugins.process_group import refuse_process_group
from distopt.pytorch.aten.evaluation import Point, Result
from distopt.pytorch.modules import Wrapped, read_mark, to_numpy
from distopt.system.files.untrusted import reason
from distopt.system.torch_devices import keep_on_cpu
from distopt.tasks.backend import Arrays

EXPECTED: dict[str, Any] = {
    "native_dropout": lambda x, *_: (x.clone(), torch.ones_like(x, dtype=torch.bool)),
    "bernoulli_": lambda x, p=0.5: x.copy_(torch.as_tensor(p)),
    "bernoulli": lambda x, p=None: x.clone() if p is None else torch.full_like(x, p),
    "uniform_": lambda x, low=0.0, high=1.0: x.fill_((low + high) / 2),
    "normal_": lambda x, mean=0.0, std=1.0: x.fill_(mean),
    "exponential_": lambda x, lambd=1.0: x.fill_(1 / lambd),
    "_sample_dirichlet": lambda alpha: alpha / alpha.sum(-1, keepdim=True),
}
#: the same for operators whose result keeps its shape and type, and gets these values
FILLED: dict[str, Any] = {
    **dict.fromkeys(("rand", "rand_like"), lambda _: 0.5),
    **dict.fromkeys(("randn", "randn_like"), lambda _: 0.0),
    "randint": lambda *given: sum(given[:-1]) // 2,
    "randint_like": lambda _, *bounds: sum(bounds) // 2,
    "randperm": torch.arange,
    "normal": lambda mean, *_: mean,
    "multinomial": lambda p, n, replacement=False: (-p).argsort(stable=True)[..., : 1 if replacement else n],
}
MOST_DRAWS = 10_000  # of one pass; with expected values, rejection sampling would never end


class Reference(NamedTuple):
    """What PyTorch computes, and the line of each custom `autograd.Function` in its backward pass."""

    result: Result
    custom: list[str]
    written: list[str]  # the parameters that the forward pass has written to, even if it has left their values


class OperatorMode(TorchDispatchMode):
    """Intercepts ATen operators. Nothing is compiled under it, so it spares the seconds of importing Dynamo."""

    @classmethod
    def _should_skip_dynamo(cls) -> bool:
        return False


class _Expected(OperatorMode):
    def __init__(self) -> None:
        super().__init__()
        self._draws = 0

    def __torch_dispatch__(self, func: Any, types: Any, args: Any = (), kwargs: Any = None) -> Any:
        name = func.__name__.partition(".")[0]
        self._draws += name in EXPECTED or name in FILLED
        if self._draws > MOST_DRAWS:
            raise RuntimeError("it draws until a condition holds")
        if name in EXPECTED:
            return EXPECTED[name](*args)
        found = func(*args, **(kwargs or {}))
        return found.copy_(torch.as_tensor(FILLED[name](*args))) if name in FILLED else found


def outputs(wrapped: Wrapped, x: Any, *, training: bool) -> np.ndarray:
    """Run the forward pass alone; see `reference`."""
    with _running(wrapped, {}, training), torch.no_grad():
        return to_numpy(_forward(wrapped, x))


def reference(wrapped: Wrapped, point: Point, *, training: bool) -> Reference:
    """Run a module, in training mode also backwards; raises ValueError if it fails.

    Random operators give their expected values, as in a graph without a key.
    """
    params = {name: each for name, each in wrapped.module.named_parameters() if each.requires_grad}
    with _running(wrapped, point.params, training), torch.set_grad_enabled(training):
        marks = {name: read_mark(each) for name, each in wrapped.module.named_parameters()}
        y = _forward(wrapped, point.x)
        assigned = [name for name, each in wrapped.module.named_parameters() if read_mark(each) != marks.get(name)]
        if training and y.requires_grad:
            wrapped.zero_grad()
            with keep_on_cpu():
                y.backward(torch.from_numpy(point.direction(y.shape)))
        reached = {name: each.grad for name, each in params.items() if training and each.grad is not None}
        gradients = {name: gradient.to_dense().numpy(force=True) for name, gradient in reached.items()}
        wrapped.zero_grad()
        buffers = {name: to_numpy(each) for name, each in wrapped.module.named_buffers()}
        written = [name for name, array in point.params.items() if not np.array_equal(to_numpy(params[name]), array)]
        return Reference(Result(to_numpy(y), gradients, buffers), _custom(y.grad_fn), written + assigned)


def list_leaves(wrapped: Wrapped, x: Any) -> list[torch.Tensor]:
    """Return the leaves of the autograd graph of a pass in training mode: the tensors that would get a gradient."""
    with _running(wrapped, {}, training=True), torch.enable_grad():
        return collect_leaves(wrapped(jax.tree.map(torch.clone, x)))


def collect_training_nodes(wrapped: Wrapped, x: Any) -> set[Any]:
    """Return the autograd graph of a pass in training mode."""
    with _running(wrapped, {}, training=True), torch.enable_grad():
        return _collect_nodes(wrapped(jax.tree.map(torch.clone, x)).grad_fn)


def collect_leaves(outputs: torch.Tensor) -> list[torch.Tensor]:
    """Return the tensors that a backward pass from some outputs would give a gradient."""
    return [node.variable for node in _collect_nodes(outputs.grad_fn) if hasattr(node, "variable")]


def _collect_nodes(last: Any) -> set[Any]:
    seen, nodes = {None}, {last}
    while nodes := nodes - seen:
        seen |= nodes
        nodes = {earlier for node in nodes for earlier, _ in node.next_functions}
    return seen


def _custom(last: Any) -> list[str]:
    functions = filter(None, (getattr(node, "_forward_cls", None) for node in _collect_nodes(last)))
    return sorted({plugins.line_of(each.backward) for each in functions})


def _forward(wrapped: Wrapped, x: Any) -> Any:
    batch = jax.tree.map(torch.tensor, x)  # a copy, which the module may change in place
    with _Expected():
        return wrapped(batch)


@contextmanager
def _running(wrapped: Wrapped, params: Arrays, training: bool) -> Iterator[None]:
    """Give a module a mode and other parameters; afterwards these and its buffers are as they were."""
    module = wrapped.train(training).module
    buffers = {name: (buffer.data, buffer.detach().clone()) for name, buffer in module.named_buffers()}
    own = {name: module.get_parameter(name).detach().clone() for name in params}
    try:
        for name, array in params.items():
            module.get_parameter(name).data.copy_(torch.tensor(array))  # in place, so that its views follow
        with torch.random.fork_rng(devices=[]):
            yield
    except Exception as error:  # code of others may fail in any way
        refuse_process_group(error)
        mode = "training" if training else "evaluation"
        raise ValueError(f"it fails in {mode} mode ({reason(error)}){plugins.line_of(error)}") from None
    finally:
        for name, data in own.items():
            module.get_parameter(name).data.copy_(data)
        for name, (data, values) in buffers.items():
            buffer = module.get_buffer(name)
            keeps_views = data.layout == torch.strided and data.is_contiguous()
            (buffer.detach_() if buffer.grad_fn else buffer).data = data.copy_(values) if keeps_views else values
