"""Follows parameters through a traced forward pass, and records how each one meets the activations."""

import math
from collections.abc import Iterable, Mapping, Sequence
from enum import IntEnum
from typing import Any, NamedTuple

from jax.extend.core import Jaxpr, JaxprEqn, Literal

from distopt.tasks.layers.views import Axes, Shape, View, transform_view
from distopt.tasks.scans import count_scan_operands


class Kind(IntEnum):
    """Ways to use a parameter. Of several uses, the last in this list describes it."""

    OTHER = 0
    ADDED = 1  # to activations, as position embeddings are
    BIAS = 2
    PREPARED = 3  # in a product with something that does not depend on the batch
    PRODUCT = 4
    LOOKUP = 5


class Use(NamedTuple):
    """A use of a parameter, with the axes whose meaning it shows."""

    kind: Kind
    stacked: Axes = ()
    inputs: Axes = ()
    outputs: Axes = ()


class Value(NamedTuple):
    """What is known of a traced array: it is an activation, or else computed from parameters and constants."""

    views: Mapping[str, View] = {}  # by the name of the parameter
    is_activation: bool = False
    layers: frozenset[str] = frozenset()  # the weights whose outputs reach it without passing through other weights


ACTIVATION, CONSTANT = Value(is_activation=True), Value()


class Recorder:
    """Interprets a forward pass.

    Args:
        shapes: of the parameters, by name.
        sparse: the batch holds sparse features, so that looking up their rows is a dense layer's product.

    Attributes:
        uses: by parameter, in the order of their first uses.
        feeding: the weights whose outputs are inputs of other weights.
    """

    def __init__(self, shapes: Mapping[str, Shape], sparse: bool) -> None:
        self.uses: dict[str, Use] = {}
        self.feeding: set[str] = set()
        self._shapes, self._sparse = shapes, sparse

    def follow_jaxpr(self, jaxpr: Jaxpr, arguments: Sequence[Value]) -> list[Value]:
        """Record the uses in a function, and return its results."""
        values = dict(zip(jaxpr.invars, arguments, strict=True))

        def read(variable: Any) -> Value:
            return CONSTANT if isinstance(variable, Literal) else values.get(variable, CONSTANT)

        for equation in jaxpr.eqns:
            results = self._follow_equation(equation, [read(variable) for variable in equation.invars])
            values.update(zip(equation.outvars, results, strict=True))
        return [read(variable) for variable in jaxpr.outvars]

    def _follow_equation(self, equation: JaxprEqn, operands: list[Value]) -> list[Value]:
        operation, settings = equation.primitive.name, equation.params
        if operation == "scan":
            return self._follow_scan(equation, operands)
        if operation == "cond":
            branches = [self.follow_jaxpr(branch, operands[1:]) for branch in settings["branches"]]
            return [_merge_values(results) for results in zip(*branches, strict=True)]
        for function in (settings.get(key) for key in ("jaxpr", "call_jaxpr", "fun_jaxpr")):
            if function is not None and operation != "reduce" and len(function.invars) == len(operands):
                return self.follow_jaxpr(function, operands)
        if operation in ("dot_general", "conv_general_dilated") and any(each.views for each in operands):
            return [self._follow_product(equation, operands)]
        merged = _merge_values(operands)
        if (operation == "gather" or (operation == "dynamic_slice" and merged.is_activation)) and operands[0].views:
            return [self._follow_lookup(equation, operands[0], merged)]
        if merged.is_activation:
            for operand in operands:
                for name, view in operand.views.items():
                    self._record(name, Use(self._classify_elementwise(operation, name, view, merged), view.selected))
            return [merged] * len(equation.outvars)
        return [
            _merge_values(
                Value({name: transform_view(view, equation, _get_shape(result)) for name, view in each.views.items()})
                for each in operands
            )
            for result in equation.outvars
        ]

    def _follow_scan(self, equation: JaxprEqn, operands: list[Value]) -> list[Value]:
        body = equation.params["jaxpr"]
        first, count = count_scan_operands(equation)
        arguments = list(operands)
        for index in range(first + count, len(operands)):
            shape = _get_shape(equation.invars[index])
            views = {name: view.select(range(1, len(shape)), shape[1:]) for name, view in operands[index].views.items()}
            arguments[index] = operands[index]._replace(views=views)
        for _ in range(3):  # a constant carry becomes an activation, passes the recurrent weights, and feeds them again
            results = self.follow_jaxpr(body, arguments)
            arguments[first : first + count] = results[:count]
        for index in range(count, len(results)):
            shape = _get_shape(equation.outvars[index])
            sources = [None, *range(len(shape) - 1)]
            views = {name: view.rearrange(sources, shape) for name, view in results[index].views.items()}
            results[index] = results[index]._replace(views=views)
        return results

    def _follow_product(self, equation: JaxprEqn, operands: list[Value]) -> Value:
        merged, shape = _merge_values(operands), _get_shape(equation.outvars[0])
        plain = [any(not view.is_broadcast for view in operand.views.values()) for operand in operands]
        results, weights = [], set()
        for side, operand in enumerate(operands):
            batch, summed, free = _divide_dimensions(equation, side)
            operand_shape = _get_shape(equation.invars[side])
            sides = sum(any(operand_shape[index] > 1 for index in dimensions) for dimensions in (summed, free))
            for name, view in operand.views.items():
                stacked = (*view.selected, *view.collect_axes(batch))
                use = Use(Kind.PRODUCT, stacked, view.collect_axes(summed), view.collect_axes(free))
                if merged.is_activation and self._is_weight(name, view, sides):
                    self._record(name, use)
                    weights.add(name)
                elif merged.is_activation:
                    self._record(name, Use(Kind.OTHER, view.selected))
                elif not view.is_broadcast and use.inputs and use.outputs:
                    self._record(name, use._replace(kind=Kind.PREPARED))
                if all(plain) and equation.primitive.name == "dot_general":  # factors of a weight, as in W + B A
                    others = [None] * (len(shape) - len(batch) - len(free))
                    sources = [*batch, *free, *others] if side == 0 else [*batch, *others, *free]
                    results.append(Value({name: view.rearrange(sources, shape)}))
                else:
                    results.append(Value({name: view.forget_axes(shape)}))
        if not weights:
            return merged if merged.is_activation else _merge_values(results)
        self.feeding |= merged.layers
        return ACTIVATION._replace(layers=frozenset(weights))

    def _is_weight(self, name: str, view: View, sides: int) -> bool:
        """Return whether a parameter is the matrix of a product or a factor of it, and not a gain that scales it."""
        axes = [axis for axis, size in enumerate(self._shapes[name]) if size > 1 and axis not in view.selected]
        return len(axes) >= sides and (bool(view.axes) or not sides)

    def _follow_lookup(self, equation: JaxprEqn, table: Value, merged: Value) -> Value:
        table_shape, shape = _get_shape(equation.invars[0]), _get_shape(equation.outvars[0])
        sources: list[int | None] = list(range(len(table_shape)))
        if numbers := equation.params.get("dimension_numbers"):
            dropped = (*numbers.collapsed_slice_dims, *numbers.operand_batching_dims)
            origins = dict(zip(numbers.offset_dims, [index for index in sources if index not in dropped], strict=True))
            sources = [origins.get(index) for index in range(len(shape))]
        rows = {name: view.select(sources, shape) for name, view in table.views.items()}
        if any(len(row.axes) > 1 for row in rows.values()):  # whole matrices are chosen, as of experts
            return Value(rows)
        kind = Kind.PRODUCT if self._sparse and merged.is_activation else Kind.LOOKUP
        for name, row in rows.items():
            view = table.views[name]
            indexed = tuple(axis for axis in view.axes if axis not in row.axes)
            self._record(name, Use(kind, view.selected, indexed, row.axes))
        return ACTIVATION._replace(layers=frozenset(rows) if kind is Kind.PRODUCT else merged.layers)

    def _classify_elementwise(self, operation: str, name: str, view: View, activation: Value) -> Kind:
        if operation not in ("add", "concatenate"):
            return Kind.OTHER
        features = (self._count_entries(layer, self.uses[layer].outputs) for layer in activation.layers)
        return Kind.BIAS if self._count_entries(name, view.axes) in features else Kind.ADDED

    def _count_entries(self, name: str, axes: Axes) -> int:
        return math.prod(self._shapes[name][axis] for axis in axes)

    def _record(self, name: str, use: Use) -> None:
        if name not in self.uses or use.kind > self.uses[name].kind:
            self.uses[name] = use


def _divide_dimensions(equation: JaxprEqn, side: int) -> tuple[Axes, Axes, Axes]:
    """Return the batch, summed and remaining dimensions of an operand of a product or a convolution."""
    numbers = equation.params["dimension_numbers"]
    if equation.primitive.name == "conv_general_dilated":
        features, channels, *window = numbers[side]
        return (), (*window, channels), (features,)
    summed, batch = (tuple(pair[side]) for pair in numbers)
    rank = len(_get_shape(equation.invars[side]))
    return batch, summed, tuple(index for index in range(rank) if index not in (*summed, *batch))


def _merge_values(values: Iterable[Value]) -> Value:
    """Return what is known of an array that is computed from others of its shape."""
    values = list(values)
    if any(value.is_activation for value in values):
        return ACTIVATION._replace(layers=frozenset().union(*(value.layers for value in values)))
    views: dict[str, View] = {}
    for value in values:
        for name, view in value.views.items():
            if name not in views or len(view.axes) > len(views[name].axes):
                views[name] = view
    return Value(views)


def _get_shape(variable: Any) -> tuple[int, ...]:
    return tuple(getattr(variable.aval, "shape", ()))
