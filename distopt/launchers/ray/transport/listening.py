"""Connections that others open to a process: each is served by a thread of its own."""

import errno
import threading
import time
from collections.abc import Callable
from typing import TypeVar

PAUSE_S = 0.1  # after a connection that could not be taken

Connection = TypeVar("Connection")


def listen(accept: Callable[[], Connection], serve: Callable[[Connection], None], name: str) -> None:
    """Take connections until the listener is closed, in threads that do not keep the process alive.

    Args:
        accept: waits for the next connection; raises OSError if there are too many, or its other end is gone already.
        serve: answers one until it ends.
        name: of the threads.
    """

    def take() -> None:
        while True:
            try:
                connection = accept()
            except OSError as error:
                if error.errno in (errno.EBADF, errno.EINVAL):
                    return
                time.sleep(PAUSE_S)
                continue
            threading.Thread(target=serve, args=(connection,), daemon=True, name=name).start()

    threading.Thread(target=take, daemon=True, name=f"{name}: listening").start()
