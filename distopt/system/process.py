"""What every process that trains sets up before it imports JAX."""

import ctypes
import os
import select
from collections.abc import Mapping
from contextlib import suppress

from distopt.system import garbage, gpus
from distopt.system.files import programs

MOST_BYTES = 2**30  # of an array whose memory is kept
OLD_BYTES = 2**25  # the same with glibc before 2.35, which refuses more and would stay at 128 KiB
MMAP_THRESHOLD, TRIM_THRESHOLD, ARENA_MAX = -3, -1, -8  # glibc's names begin with M_
LIMITS = (MMAP_THRESHOLD, OLD_BYTES), (MMAP_THRESHOLD, MOST_BYTES), (TRIM_THRESHOLD, MOST_BYTES)
FRUGAL = (MMAP_THRESHOLD, 2**20), (TRIM_THRESHOLD, 2**22)
KEPT_UP_TO = 2**26

_limited = False  # whether distopt owns this process, and has set its limits


def set_up(variables: Mapping[str, str] | None = None) -> None:
    """Let this process start fast, and keep the programs that it compiles and the memory that it frees.

    Args:
        variables: with which a driver has given it its devices; None: it is a driver, see `distopt.system.gpus`.
    """
    gpus.adopt(variables or {})
    garbage.look_rarely()
    programs.keep()
    keep_memory()
    gpus.allocate_on_demand()
    if variables is None:
        gpus.withhold()


def is_own() -> bool:
    """Return whether this is a process of distopt, and not the user's program."""
    return _limited


def mute_unread_output() -> None:
    """Send output nowhere whose reader has gone, as with a closed terminal: to write there would end the run."""
    outputs = select.poll()
    for number in (1, 2):
        outputs.register(number, 0)
    for number, event in outputs.poll(0):
        if event & (select.POLLERR | select.POLLHUP):  # macOS has another event for every terminal
            nowhere = os.open(os.devnull, os.O_WRONLY)
            os.dup2(nowhere, number)
            os.close(nowhere)


def keep_memory() -> None:
    """Let the next array have the memory of the last one.

    Without this glibc hands the memory of large arrays back to the system, and gets new memory for the next ones page
    by page. That takes longer than an update, which only reads and writes such arrays. Other C libraries stay as they
    are.

    Only the main arena holds a block above 64 MiB, such as the temporary arrays of an update. So a process with one
    compute thread gets no other arena; several threads would wait for its lock. `MALLOC_ARENA_MAX` overrides both.
    """
    _limit(LIMITS)
    if os.environ.get("PJRT_NPROC") == "1" and not os.environ.get("MALLOC_ARENA_MAX"):
        _limit(((ARENA_MAX, 1),))


def expect_model(size: int) -> None:
    """Suspend `keep_memory` for a model of more than `KEPT_UP_TO` bytes, of which it would keep several copies."""
    if _limited:
        _limit(LIMITS if size <= KEPT_UP_TO else FRUGAL)


def _limit(limits: tuple[tuple[int, int], ...]) -> None:
    global _limited
    _limited = True
    with suppress(AttributeError, OSError):
        libc = ctypes.CDLL(None)
        libc.gnu_get_libc_version  # noqa: B018 - raises AttributeError elsewhere
        for parameter, value in limits:
            libc.mallopt(parameter, value)


def forget_peak_memory() -> None:
    """Let the peak of this process's memory count from now on, on Linux."""
    with suppress(OSError), open("/proc/self/clear_refs", "w") as counters:
        counters.write("5")


def hand_back_memory() -> None:
    """Give the system what was freed so far: compilers take several times as much as the arrays of most models."""
    with suppress(AttributeError, OSError):
        ctypes.CDLL(None).malloc_trim(0)
