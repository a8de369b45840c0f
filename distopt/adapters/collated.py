"""The fields of a batch that a user's `collate_fn` makes, to bind them to arguments and to count labels."""

import copy
from collections.abc import Iterator, Mapping, MutableMapping, Sequence
from functools import reduce
from operator import getitem
from typing import Any

import numpy as np

from distopt import plugins
from distopt.system import randomness
from distopt.system.files.untrusted import reason
from distopt.system.torch_devices import keep_on_cpu
from distopt.tasks.fields import Example, Field, Path, Structure


def expand_example(example: Example) -> Example:
    """Return the example as the user's code gets it; raises ValueError if the `collate_fn` fails."""
    batch, size = _collate(example, example.batch), len(example.batch[0])
    values = dict(_list_values(batch, (), size))
    pair = dict(zip(values, "xy", strict=True)) if list(values) == [(0,), (1,)] else {}
    fields = []
    for path, value in values.items():
        name = pair.get(path) or ".".join(map(str, path)) or "batch"
        dtype = str(value.dtype).removeprefix("torch.") if _is_array(value) else type(value).__name__
        fields.append(Field(name, path, dtype, tuple(value.shape[1:]) if _is_array(value) else ()))
    return Example(Structure(tuple(fields), unchanged=True), example.content, tuple(map(_to_numpy, values.values())))


def expand_batch(example: Example, batch: Sequence[np.ndarray], structure: Structure) -> list[np.ndarray]:
    """Return the fields of some of the example's samples."""
    return [_to_numpy(value) for value in pick_fields(_collate(example, batch), structure)]


def make_batch(example: Example, numbers: Any) -> Any:
    """Collate the samples whose numbers a tensor has on the CPU, and move the batch to that tensor's device."""
    if numbers.is_cpu:
        return example.collate(numbers.tolist())
    with keep_on_cpu():
        batch = example.collate(numbers.tolist())
    return _move_batch(batch, numbers.device)


def _move_batch(batch: Any, device: Any) -> Any:
    """Return a batch on a device, in containers of the same types. Other objects stay as they are."""
    if hasattr(batch, "to"):
        moved = batch.to(device)
        return batch if moved is None else moved
    if isinstance(batch, MutableMapping):
        moved = copy.copy(batch)
        moved.update({key: _move_batch(value, device) for key, value in batch.items()})
        return moved
    if type(batch) in (list, tuple) or hasattr(batch, "_make"):  # the latter is a named tuple
        return getattr(batch, "_make", type(batch))(_move_batch(part, device) for part in batch)
    return batch


def pick_fields(batch: Any, structure: Structure) -> list[Any]:
    """Return the fields of a batch."""
    return [reduce(getitem, field.path, batch) for field in structure.fields]


def _collate(example: Example, batch: Sequence[np.ndarray]) -> Any:
    try:
        with randomness.borrowed(randomness.generators(example.collate.code)) as seed, keep_on_cpu():
            seed(0)
            return example.collate(batch[0].tolist())
    except Exception as error:  # code of others may fail in any way
        cause = f"{type(error).__name__}: {reason(error)}{plugins.line_of(error)}"
        raise ValueError(f"the collate_fn of its data fails on {len(batch[0])} samples ({cause}); fix it") from None


def _list_values(value: Any, path: Path, size: int) -> Iterator[tuple[Path, Any]]:
    """Yield the entries of mappings, and of an outermost sequence unless it has one for each of `size` samples."""
    if isinstance(value, Mapping):
        for key, part in value.items():
            yield from _list_values(part, (*path, key), size)
    elif not path and isinstance(value, tuple | list) and len(value) != size:
        for position, part in enumerate(value):
            yield from _list_values(part, (position,), size)
    else:
        yield path, value


def _is_array(value: Any) -> bool:
    return hasattr(value, "requires_grad") and value.ndim > 0 and not (value.is_sparse or value.is_nested)


def _to_numpy(tensor: Any) -> np.ndarray:
    """Return an empty array for what is no tensor."""
    if not _is_array(tensor):
        return np.empty(0)
    return np.asarray((tensor.float() if tensor.is_floating_point() else tensor).numpy(force=True))
