"""How often Python looks for garbage: rarely while a process gets ready, and then not in what it got ready with."""

import atexit
import gc
import sys
from collections.abc import Callable

RARELY = 100_000  # more objects than before: importing JAX makes a million, and none of them is garbage
GROWTH = 2**26  # bytes of arrays that repay a look
_USUAL = gc.get_threshold()
_held = 0  # the fewest bytes of arrays since the last such look


def look_rarely() -> None:
    """Save a tenth of the time to start, and a fifth of a second to end."""
    gc.set_threshold(RARELY)
    atexit.register(_prepare_exit)


def _prepare_exit() -> None:
    if "torch" in sys.modules:  # whose extensions report each object that is not freed as a leak
        gc.unfreeze()
    else:
        gc.freeze()


def look_as_usual() -> None:
    """Undo that, and leave out all that is there by now: to look through JAX takes a fifth of a second."""
    if gc.get_threshold()[0] == RARELY:
        gc.freeze()
        gc.set_threshold(*_USUAL)


def look_if_grown(held: Callable[[], int]) -> None:
    """Look if the bytes of arrays have grown. Python counts only objects, and a few in a cycle hold all replicas."""
    global _held
    _held = min(_held, now := held())
    if now - _held > GROWTH:
        gc.collect()
        _held = held()
