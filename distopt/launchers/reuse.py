"""What a launcher keeps from one run of a sweep or tuning to the next, such as a Ray cluster and its actors."""

from collections.abc import Callable, Iterator
from contextlib import AbstractContextManager, ExitStack, contextmanager
from typing import Any

_scopes = 0  # open calls of `across_runs`
_held: list[Any] = []  # at most one resource
_closing = ExitStack()


@contextmanager
def across_runs() -> Iterator[None]:
    """Let the runs of a block share a `resource`; the outermost block releases it."""
    global _scopes
    _scopes += 1
    try:
        yield
    finally:
        _scopes -= 1
        if not _scopes:
            release()


@contextmanager
def resource[T](make: Callable[[], AbstractContextManager[T]], suits: Callable[[T], bool]) -> Iterator[T]:
    """Yield the resource of the run before if it suits, else a new one; after an exception none is kept."""
    if _held and not suits(_held[0]):
        release()
    with across_runs():
        if not _held:
            _held.append(_closing.enter_context(make()))
        try:
            yield _held[0]
        except BaseException:
            release()
            raise


def lasting() -> bool:
    """Return, inside `resource`, whether further runs may follow."""
    return _scopes > 1


def release() -> None:
    """Free what is kept; the next run starts afresh."""
    _held.clear()
    _closing.close()
