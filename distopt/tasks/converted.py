"""A PyTorch module after its conversion: graphs and arrays, from which a process without torch builds the task.

A module that runs eagerly has no graphs. Every process that computes builds it again.
"""

import sys
from collections.abc import Callable, Mapping
from dataclasses import dataclass, field, replace
from functools import cached_property
from typing import Any, Literal, NamedTuple

import jax
import jax.numpy as jnp
import numpy as np

from distopt.records import Kind
from distopt.system.files import digest

Arrays = Mapping[str, np.ndarray]
ALIGNMENT = 64  # bytes; on a CPU, JAX uses an array that is aligned so without a copy
Mode = Literal["train", "eval", "statistics"]  # of an eager call; the last gives the running statistics of its batch


class ConversionError(ValueError):
    """A module has no graphs, because of an obstacle, and eager execution was ruled out."""

    def __init__(self, obstacle: str) -> None:
        super().__init__(f"{obstacle}; adapter.execution=auto runs a module eagerly if it does not convert")
        self.obstacle = obstacle


class Inputs(NamedTuple):
    """All that an eager call depends on."""

    params: Any
    state: Any
    x: Any  # the batch: an array, or a tuple of its fields
    seed: Any  # uint32 of shape (2,)


class Placement(NamedTuple):
    """Where an eager module computes, if not on the CPU."""

    device: str  # PyTorch's name for it
    precision: str | None = None  # the setting `matmul_precision`


@dataclass(frozen=True, eq=False)
class Converted:
    """What a module computes and holds. Arrays go by their names in PyTorch.

    Attributes:
        description: plain JSON.
            `train`, `eval`: the graph of each mode, see `distopt.adapters.aten`.
            `params`, `state`: shape and dtype of each trained parameter, and of each buffer that training changes.
            `rounded`: the frozen parameters, which mixed precision holds in bfloat16; buffers keep their type.
            `names`: the array that each key of the module's `state_dict` is; tied weights share one.
            `fresh`: arrays that a pretrained model lacks, such as a new head; they start at random.
            `largest`: numbers of the largest activation of one sample.
            `shape`, `classes`, `kind`: of the data.
            `dtype`: in which the module gets its samples, if that is not theirs.
            `structure`, `terms`: of the batch and of the outputs, if it computes its own loss.
            `evaluation_only`: those of its metrics that training does not measure.
            `differences`: from eager PyTorch, as the check found them. `single`: a warning for batches of one sample.
            `limit`: None, or the batch size from which the graphs do not hold, and that difference in words.
            `notes`, `warnings`: those of its task, if it has any.
            `execution`: `eager` if it has no graphs. Then `differences` are what eager execution cannot keep, and:
            `obstacle`: why it is not converted, unless that was asked for. `outputs`: their shape for the example.
            `layout`: the fields of each `Parameter`. `running`: the state that holds running statistics.
            `learnt`: the other state that trial steps have changed, if evaluation reads it.
            `flops`: of one sample, in evaluation and in a training step. `draws`: whether evaluation is random.
            `activations`: `softmax` or `sigmoid` if that is its last operation, in evaluation and in training.
        frozen: frozen parameters, other buffers and constants.
        initial: from a seed to the initial parameters and state. It stays in the process that converted.
        loaded: checksums of the arrays that do not depend on the seed, of a user's module. These stay there too.
        rebuild: builds that module again, and returns the checksums of all its arrays.
        load: from frozen arrays, a number of threads and perhaps a `Placement` to the `Executor` of an eager module. It
            stays there too, and raises ValueError if the module fails its check on that device.
    """

    description: Mapping[str, Any]
    frozen: Arrays
    initial: Callable[[int], Arrays] | None = None
    loaded: Mapping[str, int] = field(default_factory=dict)
    rebuild: Callable[[], Mapping[str, int]] | None = None
    load: Callable[..., Any] | None = None

    def __reduce__(self) -> tuple[Any, ...]:
        return Converted, (self.description, self.frozen)

    @property
    def kind(self) -> Kind:
        """The kind of the data."""
        kind: Kind = self.description["kind"]
        return kind

    @property
    def is_eager(self) -> bool:
        """Whether PyTorch runs the module, and not JAX its graphs."""
        return self.description.get("execution") == "eager"

    @property
    def limit(self) -> int:
        """The smallest batch size for which the graphs do not hold."""
        return int((self.description.get("limit") or [sys.maxsize])[0])

    def differences(self, batch_size: int) -> list[str]:
        """Return how the graphs differ from PyTorch with batches of a size."""
        told = self.description
        return [*(told.get("differences") or (told["limit"][1:] if batch_size >= self.limit else ()))]

    @cached_property
    def on_device(self) -> dict[str, jax.Array]:
        """The frozen arrays, once for all workers and runs of this process."""
        return jax.device_put(dict(self.frozen), may_alias=True)

    def move_frozen(self, place: Callable[[Arrays], dict[str, jax.Array]] | None) -> None:
        """Drop `on_device`, and replace it by what a function makes of the host's arrays, such as their shards."""
        vars(self).pop("on_device", None)
        if place is not None:
            vars(self)["on_device"] = place(dict(self.frozen))

    @cached_property
    def digest(self) -> str:
        """A hash of the frozen arrays."""
        return digest.of_arrays(np.ravel(self.frozen[name]).view(np.uint8) for name in sorted(self.frozen))[:32]

    def has_stale_weights(self) -> bool:
        """Return whether the module would load other weights now than when it was converted."""
        return bool(self.loaded and self.rebuild and not self.loaded.items() <= self.rebuild().items())

    def noting(self, *warnings: str, **notes: str) -> "Converted":
        """Return the same with more warnings and notes for its task."""
        told = self.description
        more = {"notes": told.get("notes", {}) | notes, "warnings": [*told.get("warnings", ()), *warnings]}
        return replace(self, description={**told, **more})

    def rounded(self) -> "Converted":
        """Return the same with frozen parameters in bfloat16."""
        names = [name for name in self.description["rounded"] if self.frozen[name].dtype != jnp.bfloat16]
        changed = {name: aligned(self.frozen[name], jnp.bfloat16) for name in names}
        return replace(self, frozen={**self.frozen, **changed}) if names else self


def aligned(array: np.ndarray, dtype: Any = None) -> np.ndarray:
    """Return a contiguous copy that JAX can share."""
    dtype = np.dtype(dtype or array.dtype)
    room = np.empty(array.size * dtype.itemsize + ALIGNMENT, np.uint8)
    start = -room.ctypes.data % ALIGNMENT
    copy = room[start : start + array.size * dtype.itemsize].view(dtype).reshape(array.shape)
    copy[...] = array
    return copy
