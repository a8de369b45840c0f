"""What more builds of a module show: the weights that it loads, and what does not train."""

import zlib
from collections.abc import Callable
from dataclasses import replace
from functools import partial
from typing import Any

import numpy as np
import torch

from distopt.errors import listed
from distopt.pytorch import eager, lightning, modules, side_effects
from distopt.pytorch.conversion import ModuleSource
from distopt.pytorch.converted import Converted
from distopt.pytorch.executor import without_compiler
from distopt.pytorch.modules import Wrapped
from distopt.system import randomness


def inspect_module(converted: Converted, source: ModuleSource, wrapped: Wrapped, loss: Any, instead: str) -> Converted:
    """Add the arrays that a module loads, and warnings of unseeded weights, untrained tensors and unused hooks."""
    module_type = type(wrapped.module)
    first, second, of_other_seed = (compute_checksums(source.make, seed) for seed in (0, 0, 1))
    loaded = {key: checksum for key, checksum in first.items() if of_other_seed.get(key) == checksum}
    converted = replace(converted, loaded=loaded, rebuild=partial(compute_checksums, source.make))
    if first != second:
        converted = converted.noting(f"{module_type.__name__}: {randomness.UNSEEDED}")
    if untrained := _describe_untrained(source, converted):
        cause = f"tensors require a gradient, but do not train: {listed(untrained, 6)}"
        converted = converted.noting(f"{module_type.__name__}: {cause}; {modules.REGISTER}")
    return converted.noting(*lightning.list_warnings(module_type, loss, instead))


def _describe_untrained(source: ModuleSource, converted: Converted) -> list[str]:
    """Return the place and shape of each tensor that a training pass differentiates, and that a run does not train."""
    wrapped = source.build()
    with source.seed_generators(), without_compiler():
        earlier, leaves = (eager.list_leaves(wrapped, source.x) for _ in range(2))
    trained = {id(each) for name, each in wrapped.module.named_parameters() if name in converted.module.arrays.params}
    lasting = {*map(id, earlier)}  # unlike the inputs of a gradient penalty, which each pass makes anew
    weights = [leaf for leaf in leaves if id(leaf) in lasting or isinstance(leaf, torch.nn.Parameter)]
    names = side_effects.name_holders(wrapped)
    return sorted(f"{names.get(id(it), 'one')} of shape {tuple(it.shape)}" for it in weights if id(it) not in trained)


def compute_checksums(make: Callable[[], Any], seed: int = 0) -> dict[str, int]:
    """Build a module with a seed, and return a checksum of each array that it holds, also as a plain attribute."""
    with randomness.seed_globals(seed):
        module = make()
    values = modules.held(module)
    for path, layer in module.named_modules():
        for name, value in vars(layer).items():
            values[f"{path}.{name}"] = value
    checksums = {}
    for name, value in values.items():
        if isinstance(value, torch.Tensor) and not torch.nn.parameter.is_lazy(value):
            checksums[name] = side_effects.checksum(value)
        elif isinstance(value, np.ndarray) and not value.dtype.hasobject:
            checksums[name] = zlib.crc32(value.tobytes())
    return checksums
