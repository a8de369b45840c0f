"""Signals that ask a job to stop: Ctrl-C, `kill` and `timeout`, a closed terminal, a scheduler's warning."""

import math
import signal
import sys
import threading
import time
from collections.abc import Callable, Iterable, Iterator
from contextlib import ExitStack, contextmanager, suppress
from types import FrameType

from distopt.system import process

STOP_SIGNALS = (signal.SIGINT, signal.SIGTERM, signal.SIGHUP, signal.SIGUSR1, signal.SIGUSR2)
ECHO_S = 0.25  # signals this close together count as one: `timeout` signals the command, then its process group

_received: list[int] = []  # every stop signal that was handled, for `passed_on`


@contextmanager
def _handled(react: Callable[[int], None], numbers: Iterable[signal.Signals] = STOP_SIGNALS) -> Iterator[None]:
    """Call a function on each stop signal that is not ignored, as under `nohup`; only in the main thread."""
    last = -math.inf

    def handle(number: int, frame: FrameType | None) -> None:
        nonlocal last
        _received.append(number)
        if time.monotonic() - last >= ECHO_S:
            last = time.monotonic()
            process.mute_unread_output()
            react(number)

    with ExitStack() as stack:
        for number in numbers if threading.current_thread() is threading.main_thread() else ():
            if signal.getsignal(number) not in (signal.SIG_IGN, None):
                stack.callback(signal.signal, number, signal.signal(number, handle))
        yield


@contextmanager
def as_keyboard_interrupt() -> Iterator[None]:
    """Treat every stop signal like Ctrl-C, so that locks are released and child processes are waited for."""
    with _handled(lambda number: signal.default_int_handler(number, None)):
        yield


@contextmanager
def blocked(numbers: Iterable[signal.Signals]) -> Iterator[None]:
    """Hold signals back in this thread during a block. The processes that it starts meanwhile inherit that."""
    mask = signal.pthread_sigmask(signal.SIG_BLOCK, numbers)
    try:
        yield
    finally:
        signal.pthread_sigmask(signal.SIG_SETMASK, mask)


@contextmanager
def passed_on() -> Iterator[list[int]]:
    """Collect the stop signals that a block handles; then give them to the program's handlers, as submitit's."""
    _received.clear()
    yield _received
    for number in dict.fromkeys(_received):
        if number != signal.SIGINT and callable(handler := signal.getsignal(number)):
            handler(number, None)


class Interrupt(ExitStack):
    """Turns the first stop signal into a request to stop, and a later Ctrl-C into KeyboardInterrupt.

    No other signal aborts: a scheduler follows its warning with SIGTERM, possibly while the run is being saved.
    """

    def __init__(self, *, listens: bool) -> None:
        """Prepare; without `listens` signals are left to the caller."""
        super().__init__()
        self.requested, self.listens = False, listens

    def __enter__(self) -> "Interrupt":
        """Install the handlers."""
        if self.listens:
            self.enter_context(_handled(self._react))
        return self

    def __call__(self) -> bool:
        """Return whether the run should stop."""
        return self.requested

    def _react(self, number: int) -> None:
        if not self.requested:
            self.requested = True
            with suppress(OSError, RuntimeError):  # the reader has gone, or the signal came during another write
                print(f"distopt: {signal.Signals(number).name}: stopping; Ctrl-C aborts at once", file=sys.stderr)
        elif number == signal.SIGINT:
            raise KeyboardInterrupt


class CallersInterrupt(Interrupt):
    """The request to stop a call from Python: a Ctrl-C that the caller does not handle. Other signals stay its own."""

    def __init__(self) -> None:
        """Prepare."""
        super().__init__(listens=False)

    def __enter__(self) -> "CallersInterrupt":
        """Install the handler."""
        if signal.getsignal(signal.SIGINT) is signal.default_int_handler:
            self.enter_context(_handled(self._react, [signal.SIGINT]))
        return self
