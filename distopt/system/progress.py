"""The progress of a pass over many bytes, on standard error."""

import threading

from tqdm import tqdm

from distopt.system.terminal import printable

INTERVAL_S = 2.0  # between two updates, each of which stays in a log file


class ByteProgress(tqdm):
    """A bar without tqdm's background thread and semaphore, which a forked or killed process would leave behind."""

    monitor_interval = 0

    def __init__(self, activity: str, total: int | None, delay_s: float = 0.0) -> None:
        """Show an activity on `total` bytes, if it lasts longer than `delay_s`."""
        super().__init__(
            desc=printable(activity), total=total, unit="B", unit_scale=True, delay=delay_s, mininterval=INTERVAL_S
        )


ByteProgress.set_lock(threading.RLock())
