"""Reads the layout of a model's parameters from its forward pass.

Models of all frameworks end as JAX operations, and these say what a parameter is. A product or convolution with
activations makes it a layer's weight, and names the axes that are summed. A lookup makes it an embedding. Names and
classes of layers play no part, so `x @ self.w` and Hugging Face's transposed `Conv1D` need no special case.
"""

from collections.abc import Callable, Mapping
from dataclasses import replace
from typing import Any

import jax

from distopt.rules import Params
from distopt.rules.layout import Layout, Parameter, Role
from distopt.tasks import Batch, ModelState, Task
from distopt.tasks.layers.uses import ACTIVATION, CONSTANT, Kind, Recorder, Use, Value
from distopt.tasks.layers.views import Shape, View
from distopt.trees import paths


def trace_layout(task: Task, batch: Batch, sparse: bool = False) -> Layout:
    """Return the layout of a task's parameters; nothing is computed.

    Args:
        task: whose forward pass is traced as in training.
        batch: arrays, or their shapes.
        sparse: the batch holds sparse features.
    """
    if task.backend.observed:
        return Layout(tuple(task.backend.observed.layout))
    arrays = task.backend.frozen_params  # a frozen head still makes the layers before it hidden ones
    frozen = {name: jax.ShapeDtypeStruct(array.shape, array.dtype) for name, array in arrays.items()}

    def forward(params: Params, frozen: Params, state: ModelState, batch: Batch) -> Any:
        return task.holding(frozen).forward(params, state, batch, jax.random.key(0))[0]

    params, state = task.initial
    return read_layout(forward, params, frozen, state, batch, dict(task.roles), sparse)


def read_layout(
    forward: Callable[[Params, Params, ModelState, Batch], Any],
    params: Params,
    frozen: Params,
    state: ModelState,
    batch: Batch,
    stated_roles: Mapping[str, Role] = {},
    sparse: bool = False,
) -> Layout:
    """Return the layout of `params` in a function of the next four arguments, which may be shapes."""
    trained = paths(params)
    weights = list(zip([*trained, *paths(frozen)], jax.tree.leaves((params, frozen)), strict=True))
    arguments = [Value({name: View.from_parameter(leaf.shape)}) for name, leaf in weights]
    arguments += [CONSTANT] * len(jax.tree.leaves(state)) + [ACTIVATION] * len(jax.tree.leaves(batch))
    shapes = {name: leaf.shape for name, leaf in weights}
    recorder = Recorder(shapes, sparse)
    recorder.follow_jaxpr(jax.make_jaxpr(forward)(params, frozen, state, batch), arguments)

    parameters = []
    for name in dict.fromkeys([*recorder.uses, *trained]):
        if name not in frozen:
            use = recorder.uses.get(name, Use(Kind.OTHER))
            parameter = _describe_parameter(name, shapes[name], use, name in recorder.feeding)
            parameters.append(replace(parameter, role=stated_roles.get(name, parameter.role)))
    return Layout(tuple(parameters))


def _describe_parameter(name: str, shape: Shape, use: Use, feeds: bool) -> Parameter:
    """Return a parameter with all its axes, also those that its use does not show."""
    inputs = use.inputs
    outputs = tuple(axis for axis in use.outputs if axis not in inputs)
    stacked = tuple(axis for axis in dict.fromkeys(use.stacked) if axis not in (*inputs, *outputs))
    if all(size == 1 or axis in stacked for axis, size in enumerate(shape)):  # single numbers are no layers
        stacked = ()
    axes = tuple(axis for axis in range(len(shape)) if axis not in stacked)
    long_axes = [axis for axis in axes if shape[axis] > 1]
    role: Role
    if use.kind < Kind.PREPARED or len(axes) < 2:
        if use.kind is Kind.BIAS or len(long_axes) < 2:
            return Parameter(name, "other", (), axes, stacked)
        role = "embedding" if use.kind is Kind.ADDED else "other"
        return Parameter(name, role, tuple(axis for axis in axes if axis != long_axes[-1]), (long_axes[-1],), stacked)

    # A product does not show axes of size 1, nor the rank of a weight's factors.
    unseen = sorted((axis for axis in axes if axis not in (*inputs, *outputs)), key=lambda axis: shape[axis] == 1)
    if unseen and not outputs:
        outputs = (unseen.pop(0),)
    if use.kind is Kind.LOOKUP:
        role = "embedding"
    elif feeds or use.kind is Kind.PREPARED:
        role = "hidden"
    else:
        role = "head"
    return Parameter(name, role, (*inputs, *unseen), outputs, stacked)
