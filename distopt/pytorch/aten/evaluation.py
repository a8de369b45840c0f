"""A graph's outputs, gradients and buffers, as the conversion check needs them: computed on the CPU."""

from collections.abc import Iterator, Sequence
from dataclasses import dataclass
from functools import cached_property
from typing import Any, NamedTuple

import jax
import numpy as np

from distopt.pytorch import aten
from distopt.system import gpus
from distopt.system.compiler import choose_hasty_options
from distopt.system.files.untrusted import reason
from distopt.tasks.backend import Arrays


class Point(NamedTuple):
    """Where a module is evaluated. Gradients are those of the outputs' product with a fixed random direction."""

    x: Any  # an array, or a tuple of the fields of a batch
    params: Arrays  # that replace the module's own
    scale: float = 1.0  # of the direction

    def direction(self, shape: tuple[int, ...]) -> np.ndarray:
        """Return the direction for outputs of a shape."""
        return self.scale * np.random.default_rng(1).standard_normal(shape, np.float32)


class Result(NamedTuple):
    """What a module computes at a point; gradients in training mode only."""

    outputs: np.ndarray
    gradients: Arrays
    buffers: Arrays


@dataclass
class Program:
    """A graph with its arrays, the parameters whose gradients are wanted, and the shape of its outputs."""

    graph: aten.Graph
    arrays: Arrays
    trained: Sequence[str]
    shape: tuple[int, ...]

    def at(self, *points: Point) -> Iterator[Result]:
        """Return the results, with the buffers that the graph updates; raises ValueError if it cannot be run.

        They are computed on demand, to save memory.
        """
        return map(self._result, points)

    def _result(self, point: Point) -> Result:
        others = {**self.arrays, **point.params}
        given = {name: others.pop(name) for name in self.trained}, others, point.x, point.direction(self.shape)
        try:
            with jax.default_device(gpus.find_host()), jax.default_matmul_precision("highest"):
                return Result(*jax.device_get(self._compiled(*jax.device_put(given, may_alias=True))))
        except (TypeError, ValueError, IndexError, NotImplementedError) as error:
            raise ValueError(f"its conversion cannot be run ({reason(error)})") from None

    @cached_property
    def _compiled(self) -> Any:
        graph = self.graph

        def computed(params: Arrays, others: Arrays, x: jax.Array, direction: jax.Array) -> Any:
            y, pull, changed = jax.vjp(lambda own: aten.run(graph, {**others, **own}, x, None), params, has_aux=True)
            return y, pull(direction)[0], changed

        return jax.jit(computed, compiler_options=choose_hasty_options())
