"""A PyTorch module after its conversion: graphs and arrays, from which a process without torch builds the task.

A module that runs eagerly has no graphs. Every process that computes builds it again.
"""

import sys
from collections.abc import Callable, Mapping
from dataclasses import dataclass, field, replace
from functools import cached_property, partial
from typing import Any, Literal, NamedTuple, Self

import jax
import jax.numpy as jnp
import numpy as np

from distopt.pytorch.records import EagerModule, ExportedModule
from distopt.system.files import digest
from distopt.tasks.alignment import aligned
from distopt.tasks.backend import Arrays, PortableModel
from distopt.tasks.module_call import UNRESOLVED, ModuleCall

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
class Converted(PortableModel):
    """What a module computes and holds. Arrays go by their names in PyTorch.

    Attributes:
        module: describes it.
        frozen: frozen parameters, other buffers and constants.
        initial: from a seed to the initial parameters and state. It stays in the process that converted.
        loaded: checksums of the arrays that do not depend on the seed, of a user's module. These stay there too.
        rebuild: builds that module again, and returns the checksums of all its arrays.
        load: from frozen arrays, a number of threads and perhaps a `Placement` to the `Executor` of an eager module. It
            stays there too, and raises ValueError if the module fails its check on that device. With the keyword
            `is_strict=False`, the executor accepts faults.
    """

    module: ExportedModule | EagerModule
    frozen: Arrays
    initial: Callable[[int], Arrays] | None = None
    loaded: Mapping[str, int] = field(default_factory=dict)
    rebuild: Callable[[], Mapping[str, int]] | None = None
    load: Callable[..., Any] | None = None
    call: ModuleCall = UNRESOLVED

    def __reduce__(self) -> tuple[Any, ...]:
        return partial(Converted, call=self.call), (self.module, self.frozen)

    @property
    def is_eager(self) -> bool:
        """Whether PyTorch runs the module, and not JAX its graphs."""
        return isinstance(self.module, EagerModule)

    @property
    def needs_code(self) -> bool:
        """See `PortableModel`."""
        return self.is_eager

    @property
    def limit(self) -> int:
        """The smallest batch size for which the graphs do not hold."""
        return self.module.batch_limit.size if self.module.batch_limit else sys.maxsize

    def differences(self, batch_size: int) -> list[str]:
        """Return how the module trains unlike in PyTorch with batches of a size."""
        limit = self.module.batch_limit
        if limit and batch_size >= limit.size and not self.module.differences:
            return [limit.cause]
        return list(self.module.differences)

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

    def noting(self, *warnings: str, **notes: str) -> Self:
        """Return the same with more warnings and notes for its task."""
        return self.replace_fields(notes={**self.module.notes, **notes}, warnings=[*self.module.warnings, *warnings])

    def with_call(self, call: ModuleCall) -> Self:
        """Return the same with the resolved call of its module."""
        return replace(self, call=call)

    def with_faults(self, *faults: str) -> Self:
        """Return the same with more faults for its task, for which a run is refused in either execution."""
        return self.replace_fields(faults=[*self.module.faults, *faults])

    def replace_fields(self, **fields: Any) -> Self:
        """Return the same with other fields of `module`."""
        return replace(self, module=replace(self.module, **fields))

    def rounded(self) -> Self:
        """Return the same with frozen parameters in bfloat16."""
        names = [name for name in self.module.arrays.frozen_params if self.frozen[name].dtype != jnp.bfloat16]
        changed = {name: aligned(self.frozen[name], jnp.bfloat16) for name in names}
        return replace(self, frozen={**self.frozen, **changed}) if names else self
