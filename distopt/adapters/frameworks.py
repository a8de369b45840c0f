"""The protocol by which a user's module of any framework is probed, and the records that it takes and returns."""

from collections.abc import Callable, Collection, Mapping
from dataclasses import dataclass, field
from typing import Any, ClassVar, Literal, NamedTuple, Protocol

import numpy as np

from distopt.adapters.labelling import Differentiate, Labelling
from distopt.adapters.losses import UserLoss
from distopt.adapters.settings import DEFAULT, Adapter
from distopt.records import Kind
from distopt.tasks import Task
from distopt.tasks.backend import PortableModel
from distopt.tasks.fields import Example

PYTORCH = "distopt.pytorch.framework:PyTorch"
#: by the Python module that defines a framework's class `Module`
FRAMEWORKS = {
    "flax.linen.module": "distopt.adapters.linen:Linen",
    "flax.nnx.module": "distopt.adapters.nnx:Nnx",
    "equinox.": "distopt.adapters.equinox:Equinox",
    "torch.nn.modules.module": PYTORCH,
}
BuildModule = Callable[[Any], Any]
"""Calls the user's constructor, given a key, an nnx `Rngs` or None."""


class ModelRequest(NamedTuple):
    """What a model is built for; see `distopt.models.build`."""

    shape: tuple[int, ...]  # empty without data
    classes: int
    kind: Kind
    sparse: bool = False
    adapter: Adapter = DEFAULT
    example: Example | None = None
    loss_function: Callable[..., Any] | None = None  # that `model.loss` names

    @property
    def is_binary(self) -> bool:
        """Whether the data have two classes, for which one output is enough."""
        return self.kind == "classes" and self.classes == 2

    def make_pair(self, dtype: str) -> tuple[np.ndarray, np.ndarray]:
        """Return the inputs and labels with which a module's loss is tried."""
        assert self.example is not None, "only modules on dense samples get their labels"
        x, y = self.example.batch[:2]
        if self.kind == "tokens":
            return x[:2].astype(np.int64), y[:2].astype(np.int64)
        if self.kind == "numbers":  # in the domain of any loss
            y = np.linspace(0.1, 0.6, len(y))
        return x.astype(dtype), y.astype(np.int64 if self.kind == "classes" else np.float32)

    @property
    def is_collated(self) -> bool:
        """Whether batches come from the user's `collate_fn`."""
        return bool(self.example and self.example.collate)


@dataclass(frozen=True, eq=False)
class ModuleSetup:
    """How a module is constructed, and what it minimizes."""

    replaced_defaults: Collection[str]  # arguments that get the data's sizes although they have a default
    extra_settings: Mapping[str, Any] = field(default_factory=dict)  # for a function that passes `**kwargs` on
    dtype: str = "float32"  # of the samples, without a loss
    loss: UserLoss | None = None  # None: it returns logits, and the kind of the data chooses the loss
    step: Literal["training_step", "validation_step"] | None = None  # the last of a module's own that the loss calls
    is_tentative: bool = False  # it keeps defaults that a later setup replaces, so its failure is no error


@dataclass(frozen=True, eq=False)
class CallConvention:
    """One way to call a module."""

    setup: ModuleSetup
    layout: str | None  # of the samples, a key of `layouts.LAYOUTS`; None if they leave no choice
    labelling: Labelling | None = None  # of a module that returns logits, and with its labels a loss


class Probe(NamedTuple):
    """A module that has worked with a convention."""

    adapt: Callable[[], Task | PortableModel]  # does the expensive rest
    misreads_channels: bool = False  # its first convolution takes an image's width or height for the channels
    has_single_output: bool = False  # for two classes
    is_labelled: bool = False  # it gets its labels, and returns a loss beside its logits


class OwnSteps(NamedTuple):
    """The losses that call the steps of a Lightning module."""

    training: Callable[..., Any]
    validating: Callable[..., Any] | None  # also calls `validation_step`, if the module defines both
    is_defined: bool  # else its `training_step` is empty, or a placeholder


class Framework(Protocol):
    """Calls the modules of one framework. A probe is cheap, and raises whatever the user's code does."""

    has_channels_first: ClassVar[bool]  # whether its convolutions expect that of images
    request: ModelRequest

    def __init__(self, request: ModelRequest) -> None:
        self.request = request

    def find_steps(self, module_type: type) -> OwnSteps | None:
        """Return the losses of a class that has a `training_step`."""
        return None

    def probe_outputs(self, build: BuildModule, convention: CallConvention) -> Probe:
        """Call a module with samples, and raise ValueError unless it returns their logits."""

    def prepare_gradient(self, build: BuildModule) -> Differentiate:
        """Return the function that calls a module with its labels, and differentiates the loss that it returns."""

    def probe_loss(self, build: BuildModule, convention: CallConvention, loss: UserLoss) -> Probe:
        """Call a module through a loss that is bound to the convention."""


def find_framework(module_type: type) -> str | None:
    """Return the name of the `Framework` of which a class is a module, without importing any."""
    for base in module_type.__mro__:
        for home, framework in FRAMEWORKS.items():
            if base.__name__ == "Module" and base.__module__.startswith(home):
                return framework
    return None
