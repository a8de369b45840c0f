"""Errors a user can cause; one or two lines name the key, the value and the way out."""

import errno
import re
from collections.abc import Iterable, Sequence

#: in the messages of XLA, CUDA's libraries, Python and Ray, and of the checks before a run
LACK_OF_MEMORY = re.compile(
    r"RESOURCE_EXHAUSTED|(?i:out.of.memory)|ALLOC_FAILED|MemoryError|of GPU memory|(B|bytes) are (free|left)"
)
LACK_OF_ROOM = (errno.ENOSPC, errno.EDQUOT)


class DistoptError(Exception):
    """A failure whose message is meant for the user as it stands."""


class ConfigError(DistoptError):
    """One or more mistakes in a configuration, all reported together."""

    def __init__(self, problems: str | Sequence[str]) -> None:
        self.problems = [problems] if isinstance(problems, str) else list(problems)
        super().__init__("\n".join(self.problems))


class DataError(ConfigError):
    """A data set that is missing, damaged or does not fit the run."""


class ResultsError(DistoptError):
    """A results folder that cannot be written, or cannot be read."""


class UnwritableError(ResultsError, OSError):
    """An output folder that takes no files, at least for the moment."""


def listed(names: Iterable[str], most: int = 20) -> str:
    """Return the first names, separated by commas, and how many others there are."""
    every = list(names)
    more = len(every) - most
    return ", ".join(every[:most]) + (f" and {more} more" if more > 0 else "")


def unwritten(error: OSError) -> str:
    """Return what could not be written or read, why, and the way out: a disk is full, read-only or denies access."""
    remedy = "make room or choose another place" if error.errno in LACK_OF_ROOM else "choose another place"
    return f"{error.filename or 'output'}: {error.strerror or error}; {remedy}"


def is_lack_of_memory(reason: str) -> bool:
    """Return whether the reason why a run failed, which may come from another process, is a lack of memory."""
    return LACK_OF_MEMORY.search(reason) is not None


def out_of_memory(error: BaseException) -> str | None:
    """Return a message if an error means lack of memory, else None; JAX's own name for it is RESOURCE_EXHAUSTED."""
    words = (str(error).strip() or type(error).__name__).splitlines()[0]
    if not isinstance(error, MemoryError) and "RESOURCE_EXHAUSTED" not in words:
        return None
    way = "take fewer samples, workers or runs, or in simulation a lower launcher.width"
    return f"out of memory ({words.partition('RESOURCE_EXHAUSTED: ')[2] or words}); {way}"


def advise_installing(extra: str) -> str:
    """Return how to install an extra of distopt in the tested versions."""
    return f"in distopt's folder run `pip install -c constraints.txt '.[{extra}]'`"
