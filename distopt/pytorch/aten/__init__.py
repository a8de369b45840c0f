"""Runs a graph of PyTorch's core ATen operators in JAX; nothing here imports torch.

A graph is plain JSON. `inputs` maps placeholders to the names of arrays, and `x` lists those of the batch. A node
is `[name, operator, arguments, keywords]`, where `{"node": NAME}` stands for an earlier result, and
`{"real": 0, "imag": 1}` for a complex number. `output` is the module's, and `mutations` gives the new value of each
buffer that it changes. The nodes in `detached` pass no gradient. Integers and floats have 32 bits.
"""

import inspect
from collections.abc import Callable, Iterator, Mapping, Sequence
from typing import Any

import jax
import jax.numpy as jnp

from distopt.pytorch.aten import attention, elementwise, layers, lookups, recurrent, shapes, spectral, stochastic
from distopt.tasks import Key

Graph = Mapping[str, Any]
OPERATORS: dict[str, Callable[..., Any]] = {
    **attention.OPERATORS,
    **elementwise.OPERATORS,
    **shapes.OPERATORS,
    **layers.OPERATORS,
    **lookups.OPERATORS,
    **recurrent.OPERATORS,
    **spectral.OPERATORS,
    **stochastic.OPERATORS,
}
BROADCASTS = ("expand.default", "view.default")
BATCH_NORM, MOMENTUM = "_native_batch_norm_legit_functional.default", 6  # the operator, and the place of that argument


def run(
    graph: Graph, arrays: Mapping[str, Any], x: Any, key: Key, *, fresh: bool = False
) -> tuple[Any, dict[str, Any]]:
    """Return the output of a graph, and the buffers that it changes.

    Args:
        graph: what to run.
        arrays: parameters, buffers and constants by name.
        x: the batch, an array or a tuple of its fields.
        key: of random operators; None: each gives its expected value, so that dropout does nothing.
        fresh: running statistics become those of this batch.
    """
    values = {place: arrays[name] for place, name in graph["inputs"].items()}
    values |= zip(graph["x"], x if isinstance(x, tuple) else (x,), strict=True)

    def value(given: Any) -> Any:
        if isinstance(given, dict):
            return values[given["node"]] if "node" in given else complex(**given)
        return [*map(value, given)] if isinstance(given, list) else given

    detached = {*graph.get("detached", ())}
    for number, (name, operator, arguments, keywords) in enumerate(graph["nodes"]):
        given = value(arguments)
        if fresh and operator == BATCH_NORM:
            given[MOMENTUM] = 1.0
        if operator == "bmm.default":
            given[1] = _skip_broadcast(graph, arguments[1], values)
        if _takes_key(operator):
            given.insert(0, None if key is None else jax.random.fold_in(key, number))
        function = _implementation(operator)
        values[name] = function(*given, **{word: value(each) for word, each in keywords.items()})
        if name in detached:
            values[name] = jax.lax.stop_gradient(values[name])
    changed = {name: jnp.asarray(values[node], arrays[name].dtype) for name, node in graph["mutations"].items()}
    return values[graph["output"]], changed


def running_statistics(graph: Graph) -> list[str]:
    """Return the buffers that batch normalization updates."""
    read = [each["node"] for _, operator, given, _ in graph["nodes"] if operator == BATCH_NORM for each in given[3:5]]
    return [name for place, name in graph["inputs"].items() if place in read and name in graph["mutations"]]


def draws(graph: Graph) -> bool:
    """Return whether a graph has random operators."""
    return any(_is_random(operator, arguments) for _, operator, arguments, _ in graph["nodes"])


def unsupported(graph: Graph) -> Iterator[str]:
    """Yield the operators of a graph that have no implementation, or none for their arguments."""
    for _, operator, arguments, keywords in graph["nodes"]:
        try:
            signature = inspect.signature(_implementation(operator))
            signature.bind(*[None] * _takes_key(operator), *arguments, **keywords)
        except KeyError:
            yield operator
        except TypeError as error:
            yield f"{operator} ({error})"


def _takes_key(operator: str) -> bool:
    if operator == attention.OPERATOR:
        return True
    return operator in recurrent.OPERATORS or operator.partition(".")[0] in stochastic.OPERATORS


def _is_random(operator: str, arguments: Sequence[Any]) -> bool:
    if operator in recurrent.OPERATORS:
        return bool(arguments[recurrent.DROPOUT] and arguments[recurrent.TRAIN])
    if operator == attention.OPERATOR:
        return attention.has_dropout(arguments)
    return _takes_key(operator)


def _skip_broadcast(graph: Graph, operand: Mapping[str, str], values: Mapping[str, Any]) -> Any:
    """Return a factor of a batched product; of weights that PyTorch has repeated for each matrix, the one matrix."""
    sources = {node: given[0] for node, operator, given, _ in graph["nodes"] if operator in BROADCASTS}
    name, whole = operand["node"], values[operand["node"]]
    while values[name].shape == whole.shape and name in sources:
        name = sources[name]["node"]
    return values[name] if values[name].shape == whole.shape[1:] else whole


def _implementation(operator: str) -> Callable[..., Any]:
    """Return the function of an overload, such as `max.dim`, or else that of all overloads."""
    return OPERATORS.get(operator) or OPERATORS[operator.partition(".")[0]]
