"""A PyTorch module as a function from a batch of distopt's samples to its outputs, and the tensors that it holds."""

from collections.abc import Callable, Iterator, Mapping
from contextlib import AbstractContextManager, ExitStack, contextmanager
from typing import Any, NamedTuple

import jax
import numpy as np
import torch

from distopt import plugins
from distopt.adapters.losses import UnbuiltError
from distopt.pytorch import auxiliary, counters
from distopt.pytorch.records import DataSignature
from distopt.pytorch.redirection import DeviceRedirection
from distopt.records import PADDING
from distopt.system.torch_devices import keep_on_cpu
from distopt.tasks.alignment import aligned

Call = Callable[[Any, Any], Any]
"""Calls a module with a batch: a tensor, or a tuple of its fields."""
CHECKED = 4  # samples of the check; of a text, one block
NARROW = {torch.int64: torch.int32, **dict.fromkeys((torch.float64, torch.float16, torch.bfloat16), torch.float32)}
REGISTER = "register them in the constructor: as nn.Parameter attributes, or in nn.ParameterList or nn.ModuleList"
NEEDS_FLOAT64 = "it computes in float64, and a run converts all its weights to float32"
NO_GRADIENT = f"no parameter gets a gradient; unfreeze some, or {REGISTER}"


class Wrapped(torch.nn.Module):
    """A module that is called in a certain way and returns one tensor: its logits, or its first output."""

    def __init__(self, module: Any, call: Call, *beside: Any) -> None:
        """`beside` are functions of the user that `call` runs."""
        super().__init__()
        self._had_float64 = any(tensor.dtype == torch.float64 for tensor in held(module).values())
        self.module, self.call, self.beside = module.float().cpu(), call, beside
        self.constructed = {name for name, _ in module.named_parameters()}  # a forward pass may build more
        self.device = torch.device("cpu")  # on which it computes
        #: the layers of a Lightning module that its constructor has put in evaluation mode, which its Trainer respects
        self.eval_layers: list[str] = []
        if hasattr(module, "training_step"):
            self.eval_layers = [name for name, layer in module.named_modules() if name and not layer.training]

    def train(self, mode: bool = True) -> "Wrapped":
        """Set the mode of all layers but `eval_layers`."""
        super().train(mode)
        for name in self.eval_layers:
            self.module.get_submodule(name).training = False
        return self

    def keep_on_device(self) -> AbstractContextManager[Any]:
        """Return a block in which the user's code gets the module's device, whichever it asks for."""
        return keep_on_cpu() if self.device.type == "cpu" else DeviceRedirection(self.device)

    def forward(self, x: Any) -> torch.Tensor:
        """Return the outputs; a single number per sample is a row."""
        try:
            with self.keep_on_device():
                found = self.call(self.module, x)
        except RuntimeError as error:
            if self._had_float64 and "double" in str(error).lower():
                raise UnbuiltError(f"{NEEDS_FLOAT64}{plugins.line_of(error)}; remove its casts to float64") from None
            raise
        if self.training:
            counters.count_pass(self.module)
        if isinstance(found, Mapping):
            found = found["logits"] if "logits" in found else next(iter(found.values()))
        outputs: torch.Tensor = found[0] if isinstance(found, tuple | list) else found
        if outputs.ndim == 1 or (outputs.ndim == 0 and len(x) == 1):
            return outputs.reshape(-1, 1)  # `squeeze()` removes the axis of a batch of one too, also in a graph
        return outputs[:, None] if outputs.ndim == 1 else outputs

    def materialized(self, x: Any, *, always: bool = False) -> "Wrapped":
        """Return itself once lazy layers have their parameters; with `always`, after an evaluation in any case."""
        if always or any(map(torch.nn.parameter.is_lazy, held(self.module).values())):
            with torch.no_grad():
                self.eval()(jax.tree.map(torch.clone, x))
        return self


class OutputTrace(NamedTuple):
    """What a module without a loss of its own does with a batch."""

    shape: tuple[int, ...]  # of its outputs
    convolved: int | None  # the input channels of its first 2-D convolution
    router_weight: float | None  # of the loss of a router, if it returns one; see `auxiliary`


def trace_outputs(wrapped: Wrapped, x: Any) -> OutputTrace:
    """Evaluate a module, which sizes its lazy layers; may raise anything."""
    with torch.no_grad(), _convolved(wrapped) as channels, auxiliary.collect_losses(wrapped.module) as losses:
        outputs = wrapped.materialized(x).eval()(jax.tree.map(torch.clone, x))
    router_weight = auxiliary.read_router_weight(wrapped.module) if auxiliary.ROUTER in losses else None
    return OutputTrace(tuple(outputs.shape), next(iter(channels), None), router_weight)


def list_synchronized_layers(wrapped: Wrapped) -> list[str]:
    """Return the layers that would share their statistics with other workers under DDP."""
    names = [name for name, layer in wrapped.module.named_modules() if isinstance(layer, torch.nn.SyncBatchNorm)]
    return [name for name in names if name not in wrapped.eval_layers]


@contextmanager
def _convolved(module: torch.nn.Module) -> Iterator[list[int]]:
    """Collect the input channels of 2-D convolutions, in the order of their calls."""
    seen: list[int] = []
    with ExitStack() as hooks:
        for layer in module.modules():
            if isinstance(layer, torch.nn.Conv2d):
                hooks.enter_context(layer.register_forward_hook(lambda it, *_: seen.append(it.in_channels)))
        yield seen


def make_example(data: DataSignature, vocabulary: int = 0) -> torch.Tensor:
    """Return a fixed random batch: of tokens if there is a vocabulary, and then all but the first row padded."""
    rng = np.random.default_rng(0)
    if data.kind == "tokens":
        return torch.from_numpy(rng.integers(data.classes, size=(1, *data.shape)))
    if not vocabulary:
        return torch.from_numpy(rng.random((CHECKED, *data.shape), np.float32))
    tokens = rng.integers(vocabulary, size=(CHECKED, *data.shape))
    tokens[1:, (data.shape[0] + 1) // 2 :] = PADDING
    return torch.from_numpy(tokens)


def choose_checked(samples: np.ndarray) -> torch.Tensor:
    """Return a batch of some integer samples with the extreme values among them, which an embedding may refuse."""
    extremes = [int(index) // samples[0].size for index in (samples.argmax(), samples.argmin())]
    rows = [*dict.fromkeys([*extremes, *range(CHECKED)])]
    return torch.tensor(samples[sorted(rows[:CHECKED])])


def held(module: Any) -> dict[str, torch.Tensor]:
    """Return parameters and buffers by name; tied ones once."""
    return dict(module.named_parameters()) | dict(module.named_buffers())


def read_mark(tensor: torch.Tensor) -> tuple[int, int]:
    """Return PyTorch's count of the writes to a tensor, and its address, which an assignment to `data` changes."""
    has_address = tensor.layout is torch.strided and (tensor.is_cpu or tensor.device.type != "lazy")
    return tensor._version, tensor.data_ptr() if has_address else 0


def to_numpy(tensor: torch.Tensor) -> np.ndarray:
    """Return a tensor's values with at most 32 bits. A parameter shares its memory, as nothing changes it."""
    array = tensor.detach().to("cpu", NARROW.get(tensor.dtype, tensor.dtype)).contiguous().numpy()
    return array if isinstance(tensor, torch.nn.Parameter) else aligned(array)
