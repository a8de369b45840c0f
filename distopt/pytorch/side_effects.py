"""Finds state that a forward pass changes outside its buffers. An export fixes such state at one value."""

import inspect
import itertools
import pickle
import random
import zlib
from collections import deque
from collections.abc import Callable, Sequence
from contextlib import suppress
from functools import partial
from types import FunctionType
from typing import Any

import numpy as np
import torch
from torch.utils._pytree import tree_leaves

from distopt import plugins
from distopt.pytorch import eager, lines
from distopt.pytorch.modules import Wrapped, held, to_numpy
from distopt.system import randomness

GENERATORS = random.Random, np.random.Generator, np.random.RandomState
LIBRARIES = "torch.", "transformers.", "peft."  # whose global variables are registries and loggers
INTERNAL = frozenset(vars(torch.nn.Module()))
DEPTH = 3  # of containers and objects within an attribute
Places = dict[str, tuple[Any, str]]
"""The namespace and key of each variable, by its name in messages."""


class _WriteOnly:
    """Stands in for a counter or a log: it can be added to, and any reading fails."""

    def _written(self, *_: Any) -> "_WriteOnly":
        return self

    def _read(self, *_: Any) -> bool:
        raise TypeError

    __add__ = __sub__ = __setitem__ = append = extend = _written
    __bool__ = __eq__ = _read
    __hash__ = object.__hash__  # which `__eq__` would take away; torchmetrics hashes its states


class _Attributes:
    """The attributes of a class or of a closure's cell, as a namespace."""

    def __init__(self, owner: Any) -> None:
        self._owner = owner

    def get(self, key: str) -> Any:
        with suppress(ValueError):  # a cell may be empty
            return getattr(self._owner, key, None)

    def __setitem__(self, key: str, value: Any) -> None:
        setattr(self._owner, key, value)


def hash_state(wrapped: Wrapped) -> tuple[bytes, dict[str, Any]]:
    """Return what a call without side effects leaves as it is."""
    return _global_generators(), _states(_places(wrapped))


def find_obstacle(wrapped: Wrapped, x: Any, *, training: bool) -> str | None:
    """Return a side effect that a graph would lose, of a module that has already run in this mode."""

    def call(batch: Any = x) -> bool:
        """Return whether a call draws from the global generators."""
        before = _global_generators()
        eager.outputs(wrapped, batch, training=training)
        return before != _global_generators()

    draws: list[bool] = []
    changed = _list_changing(wrapped, lambda batch: draws.append(call(batch)), x)
    generators = {
        name: (space, key) for name, (space, key) in changed.items() if isinstance(space.get(key), GENERATORS)
    }
    if all(draws) or generators:  # a single draw may be another thread's
        line = lines.changing(lambda: (_global_generators(), _states(generators)), call)
        return f"its forward pass draws Python's or NumPy's random numbers{line}"
    name = _name_read(changed, call, lambda: eager.outputs(wrapped, x, training=not training))
    return name and f"its forward pass changes {name}"


def find_first_call(used: Wrapped, fresh: Wrapped, x: Any) -> str | None:
    """Return a side effect of the first call alone, given a module that has seen `x` and one that has seen nothing."""
    before, after = (_states(_list_attributes(each.module)) for each in (fresh, used))
    if not (names := [name for name, state in after.items() if state != before.get(name)]):
        return None
    first, later = (eager.outputs(each, another(x), training=True) for each in (fresh, used))
    if np.allclose(first, later, 1e-4, 1e-6, equal_nan=True):
        return None
    return f"its forward pass keeps `{names[0]}` from its first batch"


def find_state(
    wrapped: Wrapped, call: Callable[[Any], Any], x: Any, known: Sequence[tuple[dict[str, Any], str]]
) -> str | None:
    """Return the name and line of a variable that calls change and read, other than those in some places."""
    metrics = [layer for layer in wrapped.module.modules() if type(layer).__module__.startswith("torchmetrics.")]
    ignored = {(id(space), key) for space, key in known} | {(id(vars(it)), key) for it in metrics for key in vars(it)}
    changed = _list_changing(wrapped, call, x)
    others = {name: (space, key) for name, (space, key) in changed.items() if (id(space), key) not in ignored}
    return _name_read(others, lambda: call(x))


def list_generators(wrapped: Wrapped) -> list[randomness.Generator]:
    """Return the global generators, and those of a module, its loss and its data, in the same order everywhere."""
    values = (space.get(key) for space, key in _places(wrapped).values())
    attributes = [value for value in values if isinstance(value, (*GENERATORS, torch.Generator))]
    return randomness.generators([wrapped.module, *wrapped.beside, *attributes][: randomness.WIDTH])


def _list_changing(wrapped: Wrapped, call: Callable[[Any], Any], x: Any) -> Places:
    """Return what differs between calls with the same batch; so caches and stored activations do not count."""
    call(x)
    places = _places(wrapped)
    before = _states(places)
    call(another(x))
    call(x)
    after = _states(places)
    call(x)  # for what alternates
    return {name: places[name] for name, state in _states(places).items() if not before[name] == after[name] == state}


def _name_read(changed: Places, call: Callable[[], Any], *other_calls: Callable[[], Any]) -> str | None:
    """Return the first variable that some calls use, with the line at which the first call changes it."""
    for name, place in changed.items():
        if any(_is_read(*place, each) for each in (call, *other_calls)):
            return f"`{name}`{lines.changing(partial(_states, {name: place}), call)}"
    return None


def another(x: Any) -> Any:
    """Return a different batch that is as valid."""
    if isinstance(x, tuple):
        return tuple(np.concatenate([each[1:], each[-1:]]) for each in x)
    return x // 2 if x.dtype.kind in "iu" else np.flip(x).copy()


def checksum(tensor: torch.Tensor) -> int:
    """Return a hash of a tensor's values."""
    return 0 if tensor.is_meta else zlib.crc32(np.ravel(to_numpy(tensor.to_dense())).view(np.uint8).data)


def name_holders(wrapped: Wrapped) -> dict[int, str]:
    """Return the attribute or global variable that holds a tensor, also in a list or a layer, by the tensor's id."""
    names = {id(tensor): f"self.{name}" for name, tensor in held(wrapped.module).items()}
    for name, (space, key) in _places(wrapped).items():
        for item in tree_leaves(space.get(key)):
            for tensor in item.parameters() if isinstance(item, torch.nn.Module) else [item]:
                names.setdefault(id(tensor), name)
    return names


def _global_generators() -> bytes:
    return pickle.dumps((random.getstate(), np.random.get_state()))  # noqa: NPY002


def _places(wrapped: Wrapped) -> Places:
    """Return the same as `_list_attributes`, then attributes of classes, and what helpers and closures hold."""
    places = _list_attributes(wrapped.module, *wrapped.beside)
    pending = [*wrapped.beside, *(space.get(key) for space, key in places.values())]
    for layer in wrapped.module.modules():
        pending += [*layer._forward_pre_hooks.values(), *layer._forward_hooks.values()]
    for kind in _list_own_classes(wrapped.module):
        pending += vars(kind).values()
        for key, value in vars(kind).items():
            if isinstance(value, int | float | list | dict | torch.Tensor) and not key.startswith("__"):
                places[f"{kind.__name__}.{key}"] = _Attributes(kind), key
    seen = set()
    for value in pending:
        is_function = isinstance(value, FunctionType | staticmethod | classmethod)
        function = inspect.unwrap(value) if is_function else None
        if not inspect.isfunction(function) or function in seen or not plugins.line_of(function):
            continue
        seen.add(function)
        for key in function.__code__.co_names:
            if key in function.__globals__:
                places.setdefault(key, (function.__globals__, key))
                pending.append(function.__globals__[key])
        for key, cell in zip(function.__code__.co_freevars, function.__closure__ or (), strict=True):
            if key != "__class__":
                places.setdefault(key, (_Attributes(cell), "cell_contents"))
    return places


def _list_attributes(module: Any, *functions: Any) -> Places:
    """Return the attributes of all layers, and the global variables that their methods and some functions name."""
    places: Places = {}
    for path, layer in module.named_modules(prefix="self"):
        places |= {f"{path}.{key}": (vars(layer), key) for key in vars(layer) if key not in INTERNAL}
    own = _list_own_classes(module)
    for method in filter(inspect.isfunction, [*(value for each in own for value in vars(each).values()), *functions]):
        space = method.__globals__
        places |= {key: (space, key) for key in method.__code__.co_names if key in space}
    return places


def _list_own_classes(module: Any) -> list[type]:
    classes = dict.fromkeys(base for layer in module.modules() for base in type(layer).__mro__)
    return [each for each in classes if not each.__module__.startswith(LIBRARIES)]


def _states(places: Places) -> dict[str, Any]:
    return {name: _state(space.get(key), DEPTH) for name, (space, key) in places.items()}


def _state(value: Any, depth: int) -> Any:
    """Return a snapshot of a value that can be compared; None of what is no data, or is watched elsewhere."""
    if isinstance(value, torch.nn.Module | torch.nn.Parameter | random.SystemRandom) or inspect.ismodule(value):
        return None
    if isinstance(value, torch.Tensor):
        return checksum(value)
    if isinstance(value, GENERATORS):
        return pickle.dumps(value)
    if isinstance(value, np.ndarray):
        return zlib.crc32(value.tobytes())
    if isinstance(value, int | float | str | np.generic | itertools.count):
        return repr(value)
    if not depth:
        return None
    parts = value if isinstance(value, list | tuple | set | deque | dict) else dict(getattr(value, "__dict__", {}))
    return [_state(each, depth - 1) for each in [*(parts.values() if isinstance(parts, dict) else parts)]]


def _is_read(space: Any, key: str, call: Callable[[], Any]) -> bool:
    """Return whether the forward pass uses a variable, rather than only counts or logs in it."""
    own, space[key] = space.get(key), _WriteOnly()
    try:
        call()
    except ValueError:
        return True
    finally:
        space[key] = own
    return False
