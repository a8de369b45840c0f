"""Where distopt keeps what it can make or fetch again, and how much room a folder has."""

import os
import shutil
from pathlib import Path

SHARED = Path("/dev/shm")  # its files are shared memory


def cache(name: str) -> Path:
    """Return the folder for what is kept between commands: $XDG_CACHE_HOME or ~/.cache, then distopt/NAME."""
    base = os.environ.get("XDG_CACHE_HOME") or Path.home() / ".cache"
    return Path(base) / "distopt" / name


def count_free_bytes(folder: Path | str) -> int | None:
    """Return the free space that a folder's file system reports; None if it has a size of 0, as cloud mounts do.

    The number ignores quotas and may be wrong, so it refuses nothing: only a failed write or reservation does.
    """
    try:
        usage = shutil.disk_usage(folder)
    except OSError:
        return None
    return usage.free if usage.total else None
