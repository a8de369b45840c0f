"""The layout of a module that has no graph, read from the operators of one forward pass.

The pass is repeated in JAX as a sketch, which `distopt.tasks.layers` reads as it reads any model. Only products,
lookups and rearrangements matter there. Every other operator is opaque: it has results of the right shapes, and cannot
be run.
"""

from collections.abc import Callable, Collection
from contextlib import suppress
from typing import Any

import jax
import jax.numpy as jnp
import torch
from jax.core import ShapedArray
from jax.extend.core import Primitive
from torch.utils._pytree import tree_leaves, tree_map_only

from distopt.pytorch import aten
from distopt.pytorch.eager import OperatorMode
from distopt.pytorch.modules import NARROW, Wrapped
from distopt.pytorch.variables import list_variables
from distopt.rules import Params
from distopt.rules.layout import Layout
from distopt.tasks.layers import read_layout

OPAQUE = Primitive("opaque")
OPAQUE.def_abstract_eval(lambda *_, like: like)
SHARED = ("permute", "expand", "select", "mm", "bmm", "addmm", "convolution", "add", "cat")
LOOKUPS = ("embedding", "_embedding_bag", "index", "index_select")
RESHAPES = ("view", "_unsafe_view", "_reshape_alias", "squeeze", "unsqueeze")
RULES: dict[str, Callable[..., Any]] = {
    **{name: aten.OPERATORS[name] for name in (*SHARED, *LOOKUPS)},
    "add_": aten.OPERATORS["add"],
    "t": jnp.transpose,
    "transpose": jnp.swapaxes,
    "unbind": lambda x, dim=0: jnp.unstack(x, axis=dim),
    "stack": lambda tensors, dim=0: jnp.stack(tensors, dim),
    "mv": jnp.matmul,
    "baddbmm": lambda bias, x, y, **_: bias + x @ y,
}


class _Sketch(OperatorMode):
    """Gives a traced array to each tensor. One of unknown origin, as from NumPy or a `collate_fn`, counts as data."""

    def __init__(self, batch: list[Any]) -> None:
        super().__init__()
        self.used: set[int] = set()  # ids of the operands
        self._batch = batch
        self._arrays: dict[int, tuple[torch.Tensor, Any]] = {}  # the tensor stays alive, so its id is unique

    def assign(self, tensor: torch.Tensor, array: Any) -> None:
        self._arrays[id(tensor)] = tensor, array

    def __torch_dispatch__(self, func: Any, types: Any, args: Any = (), kwargs: Any = None) -> Any:
        result = func(*args, **(kwargs or {}))
        given = [leaf for leaf in tree_leaves((args, kwargs)) if isinstance(leaf, torch.Tensor)]
        tensors = [leaf for leaf in tree_leaves(result) if isinstance(leaf, torch.Tensor)]
        if not tensors:
            return result
        self.used.update(map(id, given))
        operands = [*map(self._find_array, given)]
        arrays = self._apply_rule(func.__name__.partition(".")[0], args, kwargs or {}, tensors[0])
        for i, tensor in enumerate(tensors):
            follows_rule = i < len(arrays) and arrays[i].shape == _describe(tensor).shape
            self.assign(tensor, arrays[i] if follows_rule else _make_opaque(tensor, operands))
            if func._schema.is_mutable and (base := tensor._base) is not None:  # as in `out[:, i] = y`
                self.assign(base, _make_opaque(base, [self._find_array(base), *operands]))
        return result

    def _apply_rule(self, name: str, args: Any, kwargs: Any, first: torch.Tensor) -> list[Any]:
        """Return an operator's results in JAX; none if it is opaque."""
        with suppress(TypeError, ValueError, IndexError, NotImplementedError):  # as with a boolean index
            if name in RESHAPES:
                return [jnp.reshape(self._find_array(args[0]), tuple(first.shape))]
            if name in RULES:
                args, kwargs = tree_map_only(torch.Tensor, self._find_array, (args, kwargs))
                return list(jax.tree.leaves(RULES[name](*args, **kwargs)))
        return []

    def _find_array(self, tensor: torch.Tensor) -> Any:
        if id(tensor) in self._arrays:
            return self._arrays[id(tensor)][1]
        return _make_opaque(tensor, self._batch if tensor.numel() > 1 else [])


def _describe(tensor: torch.Tensor) -> jax.ShapeDtypeStruct:
    dtype = str(NARROW.get(tensor.dtype, tensor.dtype)).removeprefix("torch.")
    shape = () if tensor.is_nested else tuple(tensor.shape)
    return jax.ShapeDtypeStruct(shape, jax.dtypes.canonicalize_dtype(getattr(jnp, dtype, jnp.float32)))


def _make_opaque(tensor: torch.Tensor, operands: list[Any]) -> Any:
    like = _describe(tensor)
    return OPAQUE.bind(*operands, like=ShapedArray(like.shape, like.dtype))


def sketch_layout(wrapped: Wrapped, x: Any, names: Collection[str]) -> Layout:
    """Return the layout of a module's trained parameters, from a forward pass with a batch."""
    parameters = dict(wrapped.module.named_parameters())
    shapes = {name: _describe(parameter) for name, parameter in parameters.items()}
    trained = {name: shape for name, shape in shapes.items() if name in names}
    frozen = {name: shape for name, shape in shapes.items() if name not in trained}

    def forward(params: Params, frozen: Params, _: Any, batch: Any) -> None:
        sketch, arrays = _Sketch(jax.tree.leaves(batch)), params | frozen
        for name, variable in list_variables(wrapped.module).items():
            if isinstance(tensor := variable.value, torch.Tensor):
                sketch.assign(tensor, arrays[name] if name in arrays else _make_opaque(tensor, []))
        with sketch:
            wrapped(jax.tree.map(torch.clone, x))
        for name in params:
            if id(parameters[name]) not in sketch.used:
                _use_as_usual(wrapped.module.get_submodule(name.rpartition(".")[0]), params[name])

    return read_layout(forward, trained, frozen, {}, jax.tree.map(_describe, x))


def _use_as_usual(layer: torch.nn.Module, weight: Any) -> None:
    """Sketch a layer that this batch did not reach: as a table, or as a hidden layer with its outputs first."""
    if weight.ndim < 2:
        return
    if isinstance(layer, torch.nn.Embedding | torch.nn.EmbeddingBag):
        weight[jnp.zeros(2, int)]
        return
    matrix = jnp.moveaxis(weight, (0, 1), (-1, -2)).reshape(-1, len(weight))
    jnp.matmul(jnp.ones((2, len(matrix))), matrix)
