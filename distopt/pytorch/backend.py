"""The `Backend` of a PyTorch module, which runs as converted graphs or eagerly. It needs no torch for graphs."""

from collections.abc import Callable, Mapping
from pathlib import Path
from typing import Any, cast

import jax

from distopt.adapters.settings import Adapter
from distopt.errors import listed
from distopt.pytorch import placement, weights
from distopt.pytorch.converted import Converted
from distopt.pytorch.outline import describe_state_dict
from distopt.pytorch.records import ExportedModule
from distopt.system import gpus
from distopt.tasks.backend import Arrays, Backend, Config, Observations
from distopt.training.pipeline.statistics import STATE


class TorchBackend(Backend):
    """What both executions share: the module's weights."""

    remedy: str  # for a difference from PyTorch

    def __init__(self, converted: Converted) -> None:
        self.portable = self._converted = converted
        self.batch_limit = converted.limit

    @property
    def frozen(self) -> Arrays:
        return self._converted.frozen

    @property
    def frozen_params(self) -> Arrays:
        return {name: self.frozen[name] for name in self._converted.module.arrays.frozen_params}

    def move_frozen(self, place: Callable[[Arrays], dict[str, jax.Array]] | None) -> None:
        self._converted.move_frozen(place)

    def hash_frozen(self) -> str | None:
        return self._converted.digest if self.frozen else None

    def draw_weights(self, seed: int) -> Arrays | None:
        draw = self._converted.initial
        return weights.name_arrays(self._converted, draw(seed)) if draw else None

    def complete_weights(self, arrays: Arrays, file: Path, seed: int) -> Arrays:
        if not (drawn := self.draw_weights(seed)):
            return arrays
        converted = self._converted
        weights.require_frozen(file, converted)
        optional = [name for name in drawn if name.startswith(STATE) or name in converted.module.arrays.fresh]
        given = weights.name_arrays(converted, arrays)
        trained = {name: array for name, array in given.items() if name not in self.frozen}
        return {name: drawn[name] for name in optional} | trained

    def list_loaded_weights(self) -> Mapping[str, int]:
        return self._converted.loaded

    def has_stale_weights(self) -> bool:
        return self._converted.has_stale_weights()

    def outline_weights(self, settings: Config) -> dict[str, Any]:
        return describe_state_dict(self._converted, settings)._asdict()

    def list_faults(self, batch_size: int, workers: int) -> list[str]:
        faults = [f"{difference}; {self.remedy}" for difference in self._converted.differences(batch_size)]
        if (layers := self._converted.module.synchronized_layers) and workers > 1:
            faults.append(
                f"SyncBatchNorm ({listed(layers, 3)}) is not synchronized, so each worker would normalize with its "
                "own batch, unlike under DDP; use BatchNorm for that, or GroupNorm"
            )
        return faults


class ConvertedBackend(TorchBackend):
    """JAX runs the module's graphs."""

    execution = "converted"
    remedy = "set adapter.execution=auto"

    @property
    def frozen_on_device(self) -> Mapping[str, jax.Array]:
        return self._converted.on_device

    def find_obstacle(self, batch_size: int) -> str | None:
        differences = self._converted.differences(batch_size)
        return differences[-1] if differences else None

    def list_warnings(self, config: Config, batch_size: int) -> list[str]:
        module = self._converted.module
        warnings = placement.warn_of_idle_gpu(config)
        if batch_size == 1 and isinstance(module, ExportedModule) and module.single_sample_warning:
            warnings.append(f"model={config['model']['name']}: {module.single_sample_warning}")
        return warnings


class EagerBackend(TorchBackend):
    """PyTorch runs the module, on a device of its own."""

    execution = "eager"
    remedy = "keep such state in a buffer, a tensor or a number"

    def __init__(self, converted: Converted, move: placement.Move) -> None:
        super().__init__(converted)
        self.observed = cast(Observations, converted.module)
        self._move = move

    def select_framework(self, config: Config) -> gpus.Framework | None:
        return gpus.TORCH if Adapter.of(config).device in ("auto", "cuda") else None

    def check_for_workers(self, config: Config) -> None:
        placement.check_for_workers(config, self._move)

    def place(self, config: Config) -> list[str]:
        return placement.place(config, self._move)

    def release(self) -> None:
        placement.release()
