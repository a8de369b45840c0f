"""Follows a module's calls while `torch.export` traces it: notes the user's lines, and rewrites what cannot be traced.

Each rewrite computes the same as the original, and the conversion check compares it with the original.
"""

import inspect
from collections.abc import Callable, Iterator
from contextlib import ExitStack, contextmanager, suppress
from typing import Any
from unittest.mock import patch

import jax
import torch
from torch.fx import traceback as fx
from torch.nn.modules import transformer
from torch.overrides import TorchFunctionMode

from distopt.pytorch import lines
from distopt.pytorch.aliases import Aliases
from distopt.pytorch.modules import Wrapped

LINE, DETACHED = "line", "detached"  # what is noted of each node of a graph
DIRECT = 25  # rows up to which `torch.cdist` subtracts, instead of multiplying matrices

with suppress(RuntimeError):  # unless PyTorch knows it by now: the shape of draws from Beta and Dirichlet distributions
    torch.library.register_fake("aten::_sample_dirichlet", lambda alpha, generator=None: torch.empty_like(alpha))


def noted(node: Any, key: str) -> Any:
    """Return a node's `LINE` in the words of `lines`, or whether it is `DETACHED`: under `torch.no_grad()`."""
    return node.meta.get("custom", {}).get(key, "")


def note_blocks(program: Any) -> None:
    """Move notes to the node that stands for a block under `no_grad` or `autocast`: decomposing drops the others."""
    for module in reversed([*program.graph_module.modules()]):
        for node in module.graph.nodes:
            blocks = [getattr(module, each.target) for each in node.all_input_nodes if each.op == "get_attr"]
            if inner := [each for block in blocks for each in block.graph.nodes if each.op == "call_function"]:
                known = [each for each in inner if DETACHED in each.meta.get("custom", {})]
                detached = bool(known) and all(noted(each, DETACHED) for each in known)
                node.meta["custom"] = {LINE: noted(inner[0], LINE), DETACHED: detached}


class Trace(TorchFunctionMode):
    """One export.

    Attributes:
        sizes: the symbolic batch size of each field.
        chunks: of each `split` along the batch, which the graph does not split, the condition under which PyTorch has
            only one chunk too, and the line.
    """

    def __init__(self, aliases: Aliases) -> None:
        self._aliases = aliases
        self.sizes: list[Any] = []
        self.chunks: list[tuple[Any, str]] = []
        self._guards: list[Any] = []
        self._lines: dict[int, str] = {}  # of the guards that calls have added
        self._detached = False  # unlike PyTorch's own flag, not within a custom `autograd.Function`

    @property
    def guards(self) -> list[tuple[Any, str]]:
        """The conditions on sizes that the export has assumed, each with its line."""
        return [
            (guard.expr, self._lines.get(i) or lines.of_frame(guard.sloc.framework_loc))
            for i, guard in enumerate(self._guards)
        ]

    @contextmanager
    def following(self, wrapped: Wrapped) -> Iterator[None]:
        """Follow a module while it is exported."""
        call = wrapped.call

        def followed(module: Any, x: Any) -> Any:
            self.sizes, self.chunks, self._lines = [each.shape[0].node for each in jax.tree.leaves(x)], [], {}
            self._guards = self.sizes[0].shape_env.guards
            with self:
                return call(module, x)

        with ExitStack() as stack:
            for each in (*_patches(wrapped), patch.object(wrapped, "call", followed), fx.preserve_node_meta()):
                stack.enter_context(each)
            yield

    def __torch_function__(self, func: Any, types: Any, args: Any = (), kwargs: Any = None) -> Any:
        args, kwargs = self._aliases.replace((args, kwargs))
        name, line, before = getattr(func, "__name__", ""), lines.current(), len(self._guards)
        self._detached = not args[0] if name == "_set_grad_enabled" else self._detached and not torch.is_grad_enabled()
        in_place = name == "__setitem__" or (name.endswith("_") and not name.endswith("__"))
        detached = self._detached and not (in_place and any(getattr(x, "requires_grad", False) for x in args[:1]))
        rewritten = self._split if func in (torch.split, torch.Tensor.split) else REWRITES.get(func, func)
        with fx.annotate({LINE: line, DETACHED: detached}):
            found = rewritten(*args, **(kwargs or {}))
        self._lines |= dict.fromkeys(range(before, len(self._guards)), line)
        return found

    def _split(self, x: Any, size: Any, dim: int = 0) -> Any:
        if isinstance(size, int) and isinstance(length := x.shape[dim], torch.SymInt):
            self.chunks.append((length.node.expr <= size, lines.current()))
            return x.split([length], dim)
        return x.split(size, dim)


def _patches(wrapped: Wrapped) -> Iterator[Any]:
    """Yield what keeps libraries from inspecting the values of tensors, and Python from fixing the batch size."""
    yield patch.object(transformer, "_detect_is_causal_mask", lambda mask, is_causal=None, size=None: bool(is_causal))
    yield patch.object(torch.distributions.Distribution, "_validate_args", new=False)
    for config in (getattr(layer, "config", None) for layer in wrapped.module.modules()):
        if getattr(config, "_experts_implementation_internal", None):  # of transformers; the others sort by expert
            yield patch.object(config, "_experts_implementation_internal", "batched_mm")
    for function in {*(type(layer).forward for layer in wrapped.module.modules()), *wrapped.beside}:
        yield _symbolic_len(getattr(inspect.unwrap(function), "__globals__", {}))


@contextmanager
def _symbolic_len(space: dict[str, Any]) -> Iterator[None]:
    """Let `len(x)` be `x.shape[0]` in a file; Python's own returns an int, which fixes the batch size."""
    if added := "len" not in space and not space.get("__name__", "").startswith("torch."):
        space["len"] = lambda it: it.shape[0] if isinstance(it, torch.Tensor) else len(it)
    try:
        yield
    finally:
        if added:
            del space["len"]


def _cdist(x1: Any, x2: Any, p: float = 2.0, compute_mode: str = "if_necessary") -> Any:
    """Choose the algorithm without regard to the batch size."""
    if compute_mode.endswith("if_necessary"):
        many = any(isinstance(rows := each.shape[-2], int) and rows > DIRECT for each in (x1, x2))
        compute_mode = "use_mm_for_euclid_dist" if many else "donot_use_mm_for_euclid_dist"
    return torch.cdist(x1, x2, p, compute_mode)


def _fill_diagonal(x: Any, fill_value: float, wrap: bool = False) -> Any:
    if wrap or x.ndim != 2:
        return x.fill_diagonal_(fill_value, wrap)
    return x.masked_fill_(torch.arange(x.shape[0])[:, None] == torch.arange(x.shape[1]), fill_value)


def _gaussian_nll(mean: Any, target: Any, var: Any, *, full: bool, eps: float, reduction: str) -> Any:
    """Leave out the test for negative variances. The bound `eps` has no effect on the gradient."""
    var = torch.as_tensor(var)
    var = var[..., None] if var.ndim < mean.ndim else var
    var = var.detach().clamp(min=eps) + (var - var.detach())
    losses = ((var * (2 * torch.pi if full else 1)).log() + (mean - target) ** 2 / var) / 2
    return losses if reduction == "none" else getattr(losses, reduction)()


REWRITES: dict[Any, Callable[..., Any]] = {
    torch.Tensor.data.__get__: torch.detach,
    torch.Tensor.fill_diagonal_: _fill_diagonal,
    torch.cdist: _cdist,
    torch.nn.functional.gaussian_nll_loss: _gaussian_nll,
}
