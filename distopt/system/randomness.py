"""Seeds the random generators that a user's data set or model may draw from, and restores them afterwards."""

import gc
import inspect
import pickle
import random
import sys
from collections.abc import Callable, Iterator, Mapping, Sequence
from contextlib import contextmanager
from functools import partial
from threading import RLock
from typing import Any, NamedTuple

import numpy as np

STREAM = 3  # separates these random numbers from all others of the same seed
DEPTH, WIDTH = 10, 200  # to which generators are sought in attributes; a longer container holds data
VISITED = 20_000  # objects, at most
LOCK = RLock()  # global generators belong to all threads, and a user's data set need not be thread-safe
UNSEEDED = (
    "two builds with the same seed differ, so runs start from different weights and cannot be replayed; draw from the "
    "framework, np.random or random, or make your generator where it is used, as "
    "np.random.default_rng(np.random.randint(2**31)). An operation that does not round alike each time, such as "
    "torch.linalg.lstsq, has the same effect, but changes only the last digits"
)


class Generator(NamedTuple):
    """A random generator of any library."""

    get: Callable[[], Any]
    set: Callable[[Any], Any]
    seed: Callable[[int], Any]

    def state(self) -> bytes:
        """Return its state in a form that can be compared."""
        found = self.get()
        return pickle.dumps(found.numpy() if hasattr(found, "numpy") else found)


def list_globals() -> list[Generator]:
    """Return the global generators of Python, NumPy and PyTorch."""
    return generators()[:3]


def generators(holder: Any = None) -> list[Generator]:
    """Return the global generators of Python, NumPy and PyTorch, then those that an object or its code holds."""
    torch = sys.modules.get("torch")
    absent = random.Random(0)  # keeps the places, and so the seeds, of the generators after it
    level, found = [random, np.random, torch.default_generator if torch else absent, holder], []
    seen: dict[int, Any] = {}
    for _ in range(DEPTH):
        new = {id(each): each for each in level[:VISITED] if id(each) not in seen}
        seen |= new
        found += [generator for each in new.values() if (generator := _generator(each))]
        level = [part for each in new.values() for part in _parts(each)]
    return found


def _generator(it: Any) -> Generator | None:
    if it is random or type(it) is random.Random:
        return Generator(it.getstate, it.setstate, it.seed)
    if it is np.random or type(it) is np.random.RandomState:
        return Generator(it.get_state, partial(_set_numpy_state, it), it.seed)
    if type(it) is np.random.Generator:
        bits = it.bit_generator
        put = partial(setattr, bits, "state")
        return Generator(lambda: bits.state, put, lambda number: put(type(bits)(number).state))
    if (torch := sys.modules.get("torch")) and type(it) is torch.Generator:
        return Generator(it.get_state, it.set_state, it.manual_seed)
    return None


def _set_numpy_state(generator: Any, state: Any) -> None:
    if isinstance(state, tuple):  # NumPy reads a list five times as fast as its own array
        state = (state[0], state[1].tolist(), *state[2:])
    generator.set_state(state)


def _parts(it: Any) -> list[Any]:
    """Return what an object refers to: items, attributes, and the variables that its code names."""
    if type(it) in (list, tuple, dict):
        return [*(it.values() if isinstance(it, Mapping) else it)] if len(it) <= WIDTH else []
    if inspect.isfunction(it):
        named = [it.__globals__.get(name) for name in it.__code__.co_names]
        return [*named, *(it.__defaults__ or ()), *(it.__closure__ or ())]
    if inspect.ismodule(it) or inspect.isclass(it) or type(it).__module__ == "logging":
        return []
    if type(it).__module__ in ("builtins", "functools"):  # cells, bound methods and partial functions
        return gc.get_referents(it)[:WIDTH]
    own = [each for each in vars(type(it)).values() if inspect.isfunction(each) or _generator(each)]
    return [*getattr(it, "__dict__", {}).values(), *own]


@contextmanager
def borrowed(found: Sequence[Generator]) -> Iterator[Callable[..., None]]:
    """Yield a function that seeds generators by some whole numbers; afterwards they have their former states."""

    def seed(*key: int) -> None:
        numbers = np.random.SeedSequence([STREAM, len(key), *key]).generate_state(len(found)).tolist()
        for generator, number in zip(found, numbers, strict=True):
            generator.seed(number)

    with LOCK:
        states = [generator.get() for generator in found]
        try:
            yield seed
        finally:
            for generator, state in zip(found, states, strict=True):
                generator.set(state)


@contextmanager
def seed_globals(seed: int) -> Iterator[list[Generator]]:
    """Seed the global generators of Python, NumPy and PyTorch as a script would, and yield them."""
    python, numpy, torch = global_generators = list_globals()
    with borrowed(global_generators):
        python.seed(seed)
        numpy.seed(seed % 2**32)
        torch.seed(seed)
        yield global_generators
