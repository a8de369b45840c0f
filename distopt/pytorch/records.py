"""Records that describe an exported or an eager PyTorch module, without its arrays. They need no torch.

Arrays go by their names in PyTorch.
"""

import json
from collections.abc import Mapping, Sequence
from dataclasses import astuple, dataclass, field
from typing import Any, NamedTuple

from distopt.records import Kind
from distopt.rules.layout import Parameter
from distopt.tasks.fields import Structure
from distopt.tasks.terms import Term

Graph = Mapping[str, Any]
"""The ATen operators of one mode, as `distopt.pytorch.aten` runs them."""


class ArraySpec(NamedTuple):
    """The shape and type of an array."""

    shape: tuple[int, ...]
    dtype: str


class DataSignature(NamedTuple):
    """The data that a module was prepared for."""

    shape: tuple[int, ...]  # of one sample
    classes: int
    kind: Kind
    dtype: str | None = None  # in which the module gets its samples, if that is not theirs


class ArrayIndex(NamedTuple):
    """What each array of a module is."""

    params: Mapping[str, ArraySpec]  # the trained parameters
    state: Mapping[str, ArraySpec]  # the buffers and attributes that training changes
    frozen_params: Sequence[str]  # which mixed precision holds in bfloat16; buffers keep their type
    state_dict: Mapping[str, str]  # the array that each of its keys is; tied weights share one
    fresh: Sequence[str] = ()  # what a pretrained model lacks, such as a new head; it starts at random


class LossSignature(NamedTuple):
    """The batch and the outputs of a module that computes its own loss."""

    structure: Structure
    terms: Sequence[Term]
    evaluation_only: tuple[str, ...]  # the metrics that training does not measure


class BatchLimit(NamedTuple):
    """The smallest batch size for which exported graphs do not hold."""

    size: int
    cause: str


@dataclass(frozen=True, kw_only=True)
class TorchModule:
    """What is known of any PyTorch module."""

    data: DataSignature
    arrays: ArrayIndex
    activation_size: int  # entries of the largest activation of one sample
    differences: Sequence[str]  # between its training here and in a PyTorch script
    batch_limit: BatchLimit | None = None  # only graphs have one
    loss: LossSignature | None = None  # None: it returns one output per class
    notes: Mapping[str, str] = field(default_factory=dict)  # of its task
    warnings: Sequence[str] = ()
    faults: Sequence[str] = ()
    synchronized_layers: Sequence[str] = ()  # that would share their statistics with other workers under DDP
    has_router_loss: bool = False  # its outputs have one more class, whose entries are a term of the objective
    takes_labels: bool = False  # it gets pairs (x, y), and the entries of one more class are the loss that it returns


@dataclass(frozen=True, kw_only=True)
class ExportedModule(TorchModule):
    """A module whose graphs JAX runs."""

    train_graph: Graph
    eval_graph: Graph
    single_sample_warning: str | None  # for batches of one sample


@dataclass(frozen=True, kw_only=True)
class EagerModule(TorchModule):
    """A module that PyTorch runs, with what trial steps have shown in place of graphs."""

    obstacle: str | None  # why it is not exported, unless that was asked for
    output_shape: Sequence[int]  # for the trial's batch
    layout: Sequence[Parameter]
    running_statistics: Sequence[str]  # names of state
    learnt_state: Sequence[str]  # the other state, unless nothing suggests that training changes it
    eval_flops: int  # of one sample
    train_flops: int
    is_random_in_eval: bool
    eval_activation: str  # `softmax` or `sigmoid` if that is its last operation, `UNBOUNDED`, or empty
    train_activation: str
    idle_params: Sequence[str] = ()  # trained parameters that are known to lack a gradient in some steps
    multiplies_samples: bool = False  # in evaluation a matrix product sums over the samples

    @property
    def trained_params(self) -> Sequence[str]:
        """The names of the parameters that are trained."""
        return tuple(self.arrays.params)


def dump_module(module: TorchModule) -> str:
    """Return the JSON of a module without a loss of its own."""
    assert module.loss is None, "only pretrained models are stored, and they get distopt's loss"
    return json.dumps(vars(module), default=astuple)


def parse_module(text: str) -> ExportedModule | EagerModule:
    """Return the module that `dump_module` wrote; raises ValueError, TypeError or KeyError."""
    fields = json.loads(text)
    shape, *other_sizes = fields["data"]
    fields["data"] = DataSignature(tuple(shape), *other_sizes)
    params, state, *names = fields["arrays"]
    fields["arrays"] = ArrayIndex(_parse_specs(params), _parse_specs(state), *names)
    if fields["batch_limit"]:
        fields["batch_limit"] = BatchLimit(*fields["batch_limit"])
    if "train_graph" in fields:
        return ExportedModule(**fields)
    fields["layout"] = [Parameter(name, role, *map(tuple, axes)) for name, role, *axes in fields["layout"]]
    return EagerModule(**fields)


def _parse_specs(specs: Mapping[str, Any]) -> dict[str, ArraySpec]:
    return {name: ArraySpec(tuple(shape), dtype) for name, (shape, dtype) in specs.items()}
