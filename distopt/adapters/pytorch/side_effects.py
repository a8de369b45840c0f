"""Finds state that a forward pass changes outside its buffers. An export fixes such state at one value."""

import inspect
import itertools
import pickle
import random
import zlib
from collections import deque
from collections.abc import Callable, Iterator
from typing import Any

import numpy as np
import torch

from distopt.adapters.pytorch import eager, lines
from distopt.adapters.pytorch.modules import Wrapped, to_numpy

GENERATORS = random.Random, np.random.Generator, np.random.RandomState
INTERNAL = frozenset(vars(torch.nn.Module()))
LIBRARIES = "torch.", "transformers.", "peft."  # whose global variables are registries and loggers
DEPTH = 3  # of containers and objects within an attribute
Places = dict[str, tuple[dict[str, Any], str]]
"""The namespace and key of each variable, by its name in messages."""


class _WriteOnly:
    """Stands in for a counter or a log: it can be added to, and any reading fails."""

    def _written(self, *_: Any) -> "_WriteOnly":
        return self

    def _read(self, *_: Any) -> bool:
        raise TypeError

    __add__ = __sub__ = append = _written
    __bool__ = __eq__ = _read


def found(wrapped: Wrapped, x: Any, *, training: bool) -> Iterator[str]:
    """Yield each side effect with its remedy, of a module that has already run in this mode.

    Two calls with the same batch must leave the same state, whatever came between them. So caches and stored
    activations do not count.
    """

    def call(batch: Any = x) -> bool:
        """Return whether a call draws from the global generators."""
        before = _global_generators()
        eager.outputs(wrapped, batch, training=training)
        return before != _global_generators()

    draws = [call()]
    places = _places(wrapped.module, *wrapped.beside)
    before = _states(places)
    draws += call(another(x)), call()
    changed = {name: places[name] for name, state in _states(places).items() if state != before[name]}
    generators = {
        name: (space, key) for name, (space, key) in changed.items() if isinstance(space.get(key), GENERATORS)
    }
    if all(draws) or generators:  # a single draw may be another thread's
        line = lines.changing(lambda: (_global_generators(), _states(generators)), call)
        yield (
            f"its forward pass draws Python's or NumPy's random numbers{line}, which a conversion draws only once; "
            "use torch.rand and torch.where"
        )
    elif name := next((name for name, place in changed.items() if _is_read(*place, call)), None):
        line = lines.changing(lambda: _states({name: places[name]}), call)
        yield (
            f"its forward pass changes `{name}`{line}, which a conversion fixes at one value; "
            "keep it in a tensor with `register_buffer`"
        )


def another(x: Any) -> Any:
    """Return a different batch that is as valid."""
    if isinstance(x, tuple):
        return tuple(np.concatenate([each[1:], each[-1:]]) for each in x)
    return x // 2 if x.dtype.kind in "iu" else np.flip(x).copy()


def checksum(tensor: torch.Tensor) -> int:
    """Return a hash of a tensor's values."""
    return 0 if tensor.is_meta else zlib.crc32(to_numpy(tensor.to_dense()).tobytes())


def _global_generators() -> bytes:
    return pickle.dumps((random.getstate(), np.random.get_state()))  # noqa: NPY002


def _places(module: Any, *functions: Any) -> Places:
    """Return the attributes of all layers, and the global variables that their methods and some functions name."""
    places: Places = {}
    for path, layer in module.named_modules(prefix="self"):
        places |= {f"{path}.{key}": (vars(layer), key) for key in vars(layer) if key not in INTERNAL}
    classes = dict.fromkeys(base for layer in module.modules() for base in type(layer).__mro__)
    own = [each for each in classes if not each.__module__.startswith(LIBRARIES)]
    for method in filter(inspect.isfunction, [*(value for each in own for value in vars(each).values()), *functions]):
        space = method.__globals__
        places |= {key: (space, key) for key in method.__code__.co_names if key in space}
    return places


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


def _is_read(space: dict[str, Any], key: str, call: Callable[[], Any]) -> bool:
    """Return whether the forward pass uses a variable, rather than only counts or logs in it."""
    own, space[key] = space.get(key), _WriteOnly()
    try:
        call()
    except ValueError:
        return True
    finally:
        space[key] = own
    return False
