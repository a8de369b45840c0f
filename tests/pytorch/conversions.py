"""A module's outputs in PyTorch and after conversion."""

import json

from distopt.pytorch import eager, export
from distopt.pytorch.aten.evaluation import Point, Program
from distopt.pytorch.batch_sizes import LARGEST
from distopt.pytorch.conversion import convert_module
from distopt.pytorch.modules import Wrapped, held, to_numpy
from distopt.pytorch.records import DataSignature


def convert(make, shape, classes, kind, strict=True):
    """Return the conversion of a module that takes samples as they are; `strict` raises what differs from PyTorch."""
    converted = convert_module(make, DataSignature(shape, classes, kind), lambda module, x: module(x))
    if strict and (differences := converted.differences(LARGEST)):
        raise ValueError(differences[0])
    return converted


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
