"""A module's outputs in PyTorch and after conversion."""

import json

from distopt.adapters.aten.evaluation import Point, Program
from distopt.adapters.pytorch import eager, export
from distopt.adapters.pytorch.modules import Wrapped, held, to_numpy


def results(module, x, mode="train"):
    """Return what the conversion computes, and what PyTorch does."""
    wrapped = Wrapped(module, lambda module, x: module(x))
    found = export.exported(wrapped, x[:2], training=mode == "train")
    graph = json.loads(json.dumps(found.graph))
    assert not found.branches
    arrays = {name: to_numpy(tensor) for name, tensor in held(module).items()} | found.constants
    point = Point(x.numpy(), {})
    expected = eager.reference(wrapped, point, training=mode == "train").result
    (ours,) = Program(graph, arrays, [*expected.gradients], expected.outputs.shape).at(point)
    return ours._replace(buffers={name: arrays[name] for name in expected.buffers} | ours.buffers), expected
