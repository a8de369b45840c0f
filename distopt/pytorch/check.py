"""Compares converted graphs with eager PyTorch, tensor by tensor: outputs, gradients and buffers.

On both sides random operators give their expected values, so the training mode is checked with its dropout in place.
The check is strict, since a module that fails it still trains: eagerly.
"""

import math
from collections.abc import Callable, Iterator, Mapping
from functools import partial
from itertools import chain
from operator import itemgetter
from typing import Any

import jax
import numpy as np

from distopt.pytorch import eager, lines, side_effects
from distopt.pytorch.aten.evaluation import Point, Program, Result
from distopt.pytorch.export import Exported
from distopt.pytorch.modules import Wrapped, to_numpy
from distopt.pytorch.records import BatchLimit
from distopt.tasks.backend import Arrays

TOLERANCE = 1e-3  # relative L2 error of the outputs, and of a buffer
GRADIENTS = 1e-2  # the same of a parameter's gradient; rounding may move an activation across the kink of a ReLU
CUSTOM = 1e-4  # the same if an `autograd.Function` defines some, whose backward pass an export drops
FLOOR = 1e-4  # of the whole gradient's norm; that of a bias before a normalization is all rounding error
GATE = 0.1  # a constant parameter up to this size hides the layers before it
SCALE = 1024.0  # of the gradients, so that their clipping shows
MODES = ("eval", "train")
Tensors = dict[tuple[str, str], np.ndarray]
"""The tensors of a result, by kind and name."""


class Check:
    """Runs a module before its export, and judges the graphs afterwards; raises ValueError if either cannot be run.

    Args:
        wrapped: the module.
        x: a batch.
        build: returns the same module anew.

    Attributes:
        trained: the parameters that get a gradient.
        side_effect: one that every graph would lose, in words.
    """

    def __init__(self, wrapped: Wrapped, x: Any, build: Callable[[], Wrapped]) -> None:
        self._wrapped, self._x = wrapped, jax.tree.map(lambda each: each.numpy().copy(), x)
        params = dict(wrapped.module.named_parameters())
        checksums = {name: side_effects.checksum(parameter) for name, parameter in params.items()}
        gates = open_gates({name: to_numpy(each) for name, each in params.items() if each.requires_grad})
        self._references: dict[str, eager.Reference] = {}
        self._suspect_modes: set[str] = set()  # in which a call has changed some state
        try:
            self._run_references(Point(self._x, gates, SCALE))
        except ValueError:  # it may reject those weights
            self._run_references(Point(self._x, {}, SCALE))
        self.trained = [*self._references["train"].result.gradients]
        written = [name for each in self._references.values() for name in each.written]
        written += [name for name, parameter in params.items() if side_effects.checksum(parameter) != checksums[name]]
        effects = chain(
            (f"its forward pass {'changes' if name in params else 'builds'} the parameter {name}" for name in written),
            (
                side_effects.find_obstacle(wrapped, self._x, training=mode == "train")
                for mode in sorted(self._suspect_modes)
            ),
        )
        self.side_effect = next(filter(None, effects), None) or side_effects.find_first_call(wrapped, build(), self._x)

    def _run_references(self, point: Point) -> None:
        self._point = point
        for mode in MODES:
            before = side_effects.hash_state(self._wrapped)
            self._references[mode] = reference = eager.reference(self._wrapped, point, training=mode == "train")
            if side_effects.hash_state(self._wrapped) != before:
                self._suspect_modes.add(mode)
            if not (isinstance(point.x, tuple) or np.isfinite(reference.result.outputs).all()):  # a loss has its check
                raise ValueError(f"its outputs in {mode} mode are not finite")

    def find_differences(self, exported: Mapping[str, Exported], arrays: Arrays, limit: BatchLimit | None) -> list[str]:
        """Return how the graphs differ from PyTorch: only the first way, as others mostly follow from it."""
        if self.side_effect:
            return [self.side_effect]
        if limit and limit.size <= len(jax.tree.leaves(self._x)[0]):
            return [limit.cause]
        for mode in MODES:
            for difference in self._compare(exported[mode].graph, arrays, mode):
                return [difference]
        return []

    def warn_of_single_samples(self) -> str | None:
        """Return a warning if training treats a batch of one sample specially; an export assumes at least two."""
        if len(jax.tree.leaves(self._x)[0]) == 1:  # the graphs were checked at this size
            return None
        try:
            batches = [jax.tree.map(itemgetter([0] * size), self._x) for size in (1, 2)]
            one, two = (eager.outputs(self._wrapped, batch, training=True)[:1] for batch in batches)
        except ValueError as error:
            return f"with a batch of one sample in PyTorch, {error}; use larger batches"
        factors = (1, 2) if isinstance(self._x, tuple) else (1,)  # a loss may be a sum
        if any(_distance(factor * one, two) <= GRADIENTS * _norm(two) for factor in factors):
            return None
        return (
            "it treats a batch of one sample specially, which a conversion may not follow; set adapter.execution=eager"
        )

    def _compare(self, graph: Mapping[str, Any], arrays: Arrays, mode: str) -> Iterator[str]:
        """Yield what differs with opened gates, and what is not finite with the initial weights at zeros."""
        trained = self.trained if mode == "train" else []
        for name in sorted({*trained} - {*graph["inputs"].values()}):
            yield f"its parameter {name} gets a gradient in PyTorch, and none after conversion"
        expected, custom, _ = self._references.pop(mode)
        program = Program(graph, arrays, trained, expected.outputs.shape)
        differ = f"after conversion its {{}} in {mode} mode differ from PyTorch's".format

        (converted,) = program.at(self._point)
        if errors := measure_errors(converted, expected, arrays, CUSTOM if custom else GRADIENTS):
            kind, name = key = max(errors, key=lambda key: (key[0] == "outputs", errors[key]))
            size = f" by {errors[key]:.{2 if errors[key] < 0.1 else 0}%}" if math.isfinite(errors[key]) else ""
            line = {"gradients": "".join(custom), "outputs": ""}.get(kind)
            line = self._locate_update(name, mode) if line is None else line
            yield f"{differ(kind)}{size}{name and f' for {name}'}{line}"

        (first, *others), structure = jax.tree.flatten(self._x)
        if mode == "train" and first.dtype.kind == "f":
            blank = jax.tree.unflatten(structure, [np.concatenate([np.zeros_like(first[:1]), first[1:]]), *others])
            for kind, name in self._list_not_finite(program, Point(blank, {})):
                yield f"{differ(kind)} at a sample of zeros, and are not finite{name and f' for {name}'}"

    def _list_not_finite(self, program: Program, point: Point) -> list[tuple[str, str]]:
        """Return what is finite only in PyTorch. At zeros, ties leave the values themselves open."""
        (converted,) = program.at(point)
        if not (keys := [key for key, array in _tensors(converted).items() if not np.isfinite(array).all()]):
            return []
        try:
            expected = _tensors(eager.reference(self._wrapped, point, training=True).result)
        except ValueError:  # it may reject the sample
            return []
        return [key for key in keys if key in expected and np.isfinite(expected[key]).all()]

    def _locate_update(self, buffer: str, mode: str) -> str:
        call = partial(eager.outputs, self._wrapped, self._x, training=mode == "train")
        return lines.changing(lambda: side_effects.checksum(self._wrapped.module.get_buffer(buffer)), call)


def open_gates(params: Arrays) -> Arrays:
    """Return random values for the parameters that start at or near zero, such as a LayerScale or LoRA's B."""
    rng = np.random.default_rng(2)
    gates = {name: a for name, a in params.items() if a.size and -GATE <= a.min() == a.max() <= GATE}
    noise = {name: rng.uniform(0.2, 0.5, a.shape) for name, a in gates.items()}
    for each in noise.values():
        if each.squeeze().ndim > 1:
            each *= rng.choice((-1, 1), each.shape) / max(len(each), each[0].size) ** 0.5
    return {name: np.asarray(a + noise[name], a.dtype) for name, a in gates.items()}


def measure_errors(
    converted: Result, expected: Result, arrays: Arrays, of_gradients: float, buffer_floor: float = 0.0
) -> dict[tuple[str, str], float]:
    """Return the relative errors that exceed their tolerance. A buffer that the graph leaves alone must not change.

    `buffer_floor` is the absolute error that each entry of a buffer may have besides.
    """
    unchanged = {name: arrays.get(name, array) for name, array in expected.buffers.items()}
    actual, wanted = _tensors(converted._replace(buffers=unchanged | dict(converted.buffers))), _tensors(expected)
    norms = {key: _norm(array) for key, array in wanted.items()}
    floor = FLOOR * math.hypot(*(norm for (kind, _), norm in norms.items() if kind == "gradients"))
    errors = {}
    for (kind, name), norm in norms.items():
        if kind == "gradients":
            allowed = of_gradients * norm + floor
        else:
            allowed = TOLERANCE * norm if kind == "outputs" or name in converted.buffers else 0
        if kind == "buffers":
            allowed += buffer_floor * math.sqrt(wanted[kind, name].size)
        if (distance := _distance(actual.get((kind, name), np.empty(0)), wanted[kind, name])) > allowed:
            errors[kind, name] = distance / (norm or 1)
    return errors


def measure_gradient_distance(first: Result, second: Result) -> float:
    """Return the L2 distance between all gradients of two results."""
    return math.hypot(*(_distance(first.gradients[name], array) for name, array in second.gradients.items()))


def _tensors(result: Result) -> Tensors:
    kinds = {"outputs": {"": result.outputs}, "gradients": result.gradients, "buffers": result.buffers}
    return {(kind, name): _real(a) for kind, arrays in kinds.items() for name, a in arrays.items()}


def _real(array: np.ndarray) -> np.ndarray:
    return np.asarray([array.real, array.imag] if np.iscomplexobj(array) else array, np.float32)


def _distance(found: np.ndarray, expected: np.ndarray) -> float:
    """Return the L2 distance over the entries at which `expected` is finite; infinity in place of NaN."""
    if found.shape != expected.shape:
        return np.inf
    with np.errstate(all="ignore"):
        if math.isfinite(distance := _length(found - expected)):
            return distance
        distance = _length(np.where(np.isfinite(expected), found - expected, 0))
    return np.inf if math.isnan(distance) else distance


def _norm(array: np.ndarray) -> float:
    norm = _length(array)
    return norm if math.isfinite(norm) else _length(np.where(np.isfinite(array), array, 0))


def _length(array: np.ndarray) -> float:
    flat = np.ravel(array)
    return math.sqrt(np.einsum("i,i", flat, flat, dtype=np.float64))
