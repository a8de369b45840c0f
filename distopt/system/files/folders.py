"""Where distopt keeps what it can make or fetch again."""

import os
from pathlib import Path

SHARED = Path("/dev/shm")  # its files are shared memory


def cache(name: str) -> Path:
    """Return the folder for what is kept between commands: $XDG_CACHE_HOME or ~/.cache, then distopt/NAME."""
    base = os.environ.get("XDG_CACHE_HOME") or Path.home() / ".cache"
    return Path(base) / "distopt" / name
