"""What computes a task. The default is plain JAX; `distopt.pytorch` has the backend of PyTorch's modules."""

import sys
from collections.abc import Callable, Mapping, Sequence
from pathlib import Path
from typing import Any, Protocol, Self

import jax
import numpy as np

from distopt.rules.layout import Parameter
from distopt.system import gpus
from distopt.tasks.module_call import ModuleCall

Arrays = Mapping[str, np.ndarray]
Config = Mapping[str, Any]
UNBOUNDED = "unbounded"  # in place of a last activation: the outputs are linear in some trained parameter


class Observations(Protocol):
    """What trial steps have shown of a model that JAX cannot trace, and would otherwise read from its program."""

    obstacle: str | None  # why it cannot be traced, unless that was asked for
    activation_size: int  # entries of the largest activation of one sample
    output_shape: Sequence[int]  # for the trial's batch
    layout: Sequence[Parameter]
    learnt_state: Sequence[str]
    eval_flops: int  # of one sample
    train_flops: int
    is_random_in_eval: bool
    eval_activation: str  # `softmax` or `sigmoid` if that is its last operation, `UNBOUNDED`, or empty
    train_activation: str
    idle_params: Sequence[str]  # trained parameters that are known to lack a gradient in some steps
    multiplies_samples: bool  # in evaluation a matrix product sums over the samples

    @property
    def trained_params(self) -> Sequence[str]:
        """The names of the parameters that are trained."""


class PortableModel:
    """A model of another framework, from which a process builds its task. It can be sent to workers."""

    @property
    def needs_code(self) -> bool:
        """Whether a process must still import the user's code and its framework."""
        raise NotImplementedError

    def noting(self, *warnings: str, **notes: str) -> Self:
        """Return the same with more warnings and notes for its task."""
        raise NotImplementedError

    def with_faults(self, *faults: str) -> Self:
        """Return the same with more faults for its task."""
        raise NotImplementedError

    def with_call(self, call: ModuleCall) -> Self:
        """Return the same with the resolved call of its module."""
        raise NotImplementedError


class Backend:
    """Plain JAX: the task's functions are the whole model, and `init` draws all its weights."""

    execution: str | None = None  # as `run.json` records it
    portable: PortableModel | None = None  # what other processes get in place of the user's code
    observed: Observations | None = None  # None: JAX traces the model
    batch_limit: int = sys.maxsize  # the smallest batch that it cannot take

    @property
    def frozen(self) -> Arrays:
        """The weights that are not trained, and that no run stores."""
        return {}

    @property
    def frozen_params(self) -> Arrays:
        """Those of them that are parameters, and no buffers or constants."""
        return {}

    @property
    def frozen_on_device(self) -> Mapping[str, jax.Array]:
        """Those of them that JAX's programs take as an argument."""
        return {}

    def move_frozen(self, place: Callable[[Arrays], dict[str, jax.Array]] | None) -> None:
        """Let a function put them on the devices, or with None drop them from there."""

    def hash_frozen(self) -> str | None:
        """Return a hash of the frozen weights; None without any."""
        return None

    def draw_weights(self, seed: int) -> Arrays | None:
        """Return the initial weights by their names in `model.npz`; None: those of the task's `init`."""
        return None

    def complete_weights(self, arrays: Arrays, file: Path, seed: int) -> Arrays:
        """Return the weights that a run starts from, given those of a file; raises ValueError."""
        return arrays

    def list_loaded_weights(self) -> Mapping[str, int] | None:
        """Return checksums of the weights that its code has loaded; None: a trace of the task shows them."""
        return None

    def has_stale_weights(self) -> bool:
        """Return whether its code would load other weights now."""
        return False

    def outline_weights(self, settings: Config) -> dict[str, Any] | None:
        """Return what an export must know of its weights, given the group `model`."""
        return None

    def find_obstacle(self, batch_size: int) -> str | None:
        """Return why its traced form does not hold for batches of a size, so that it should run untraced."""
        return None

    def list_faults(self, batch_size: int, workers: int) -> list[str]:
        """Return how it would train unlike in its own framework, each with a remedy."""
        return []

    def list_warnings(self, config: Config, batch_size: int) -> list[str]:
        """Return what is doubtful about it in a run."""
        return []

    def select_framework(self, config: Config) -> gpus.Framework | None:
        """Return the framework to which a run's GPUs are given; None if it computes on another device."""
        return gpus.JAX

    def check_for_workers(self, config: Config) -> None:
        """Raise ConfigError if real workers are known to lack its device."""

    def place(self, config: Config) -> list[str]:
        """Move it to a device that is not JAX's, and return warnings; raises ConfigError."""
        return []

    def release(self) -> None:
        """Undo `place`."""


PLAIN_JAX = Backend()
