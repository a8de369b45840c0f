"""Optional extras, such as a sample text, a figure, a count of operations or a tracker: their failure is a warning."""

from collections.abc import Callable, Iterator
from contextlib import contextmanager

from distopt.errors import DistoptError, unwritten
from distopt.system.files.untrusted import reason
from distopt.system.terminal import warn_once


@contextmanager
def optional(consequence: str, warn: Callable[[str], object] = warn_once) -> Iterator[None]:
    """End a block with a warning if it fails in any way but by Ctrl-C; the `consequence` is, say, "no figures"."""
    try:
        yield
    except Exception as error:  # the user's code, a library or a device may raise anything
        warn(f"{consequence}: {_describe_error(error)}")


def _describe_error(error: Exception) -> str:
    if isinstance(error, OSError) and error.filename:
        return unwritten(error)
    return str(error) if isinstance(error, DistoptError) else f"{type(error).__name__}: {reason(error)}"
