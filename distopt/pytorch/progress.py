"""Shows that a long stage of a conversion is still at work. A short one prints nothing."""

import sys
import threading
import time
from collections.abc import Iterator
from contextlib import contextmanager, suppress

from distopt.system.terminal import say

FIRST_SECONDS, INTERVAL_SECONDS = 5.0, 20.0


@contextmanager
def report_progress(module: object, stage: str) -> Iterator[None]:
    """Print the stage and its time so far at intervals, while a block runs."""
    stream = sys.stderr  # now, since an export redirects it
    began, finished = time.monotonic(), threading.Event()

    def print_lines() -> None:
        pause = FIRST_SECONDS
        with suppress(OSError, ValueError):  # the stream is closed
            while not finished.wait(pause):
                seconds, pause = time.monotonic() - began, INTERVAL_SECONDS
                say(f"{type(module).__name__}: {stage}, {seconds:.0f} s so far", file=stream, flush=True)

    thread = threading.Thread(target=print_lines, name="conversion progress", daemon=True)
    thread.start()
    try:
        yield
    finally:
        finished.set()
        thread.join()
