"""Compiled programs on disk: a command need not compile what an earlier one has compiled.

JAX keeps them itself and finds them again by what they compute. Here is decided where: in a folder for each version of
the compiler, processor and number of threads, as a program runs well only where it was made for. JAX's own variables
decide otherwise: JAX_COMPILATION_CACHE_DIR names another folder, JAX_ENABLE_COMPILATION_CACHE=false keeps nothing.
"""

import hashlib
import os
import platform
import sys
import time
import warnings
from compression import zstd
from contextlib import suppress
from importlib.metadata import version
from pathlib import Path

from distopt.system.files.folders import cache

MOST_BYTES = 2**30  # then the older half goes
SETTINGS = {"jax_persistent_cache_min_compile_time_secs": 0.0, "jax_persistent_cache_min_entry_size_bytes": -1}
ENDING = "-cache"  # of the files that JAX writes


def keep() -> None:
    """Let this process, and those that it starts, keep the programs that they compile.

    Nothing is kept where the folder cannot be written to.
    """
    chosen = os.environ.get("JAX_COMPILATION_CACHE_DIR")
    home = cache("programs")
    if chosen is not None and Path(chosen).parent != home:  # by the user, not by a process that started this one
        return
    folder = home / _place()
    try:
        folder.mkdir(parents=True, exist_ok=True)
        _tidy(folder)
    except OSError:
        return
    # Another process may be writing the program that this one looks for; it is then compiled here too.
    warnings.filterwarnings("ignore", "Error reading persistent compilation cache", UserWarning)
    settings = {"jax_compilation_cache_dir": str(folder), **SETTINGS}
    os.environ |= {name.upper(): str(value) for name, value in settings.items()}
    if jax := sys.modules.get("jax"):  # it has read its variables
        for name, value in settings.items():
            jax.config.update(name, value)


def _place() -> str:
    """Return the name of the folder for this compiler, processor and number of threads."""
    processor = platform.machine() + platform.processor()
    with suppress(OSError):
        lines = Path("/proc/cpuinfo").read_text().splitlines()
        processor += "".join(sorted({line for line in lines if line.startswith(("model name", "flags", "Features"))}))
    which = hashlib.sha256(processor.encode()).hexdigest()[:8]
    return f"{version('jaxlib')}-{which}-{os.environ.get('PJRT_NPROC', 'all')}"


def _tidy(folder: Path) -> None:
    """Remove programs that were cut off while they were written, and old ones if all of them take too much room.

    JAX would neither read nor replace the former. It can remove old ones by itself, but then it looks at every program
    that there is before it keeps another, which takes longer than to compile a small one.
    """
    marker, now = folder / ".tidied", time.time()
    since = marker.stat().st_mtime if marker.exists() else 0.0
    there = {}
    for entry in os.scandir(folder):
        if entry.name.endswith(ENDING):
            with suppress(FileNotFoundError):  # another process tidies too
                path, told = Path(entry.path), entry.stat()
                if told.st_mtime < since or _is_whole(path.read_bytes()):
                    there[path] = told
                else:
                    path.unlink()
    left = sum(told.st_size for told in there.values())
    if left > MOST_BYTES:
        for path, told in sorted(there.items(), key=lambda each: each[1].st_mtime):
            if left <= MOST_BYTES // 2:
                break
            path.unlink(missing_ok=True)
            left -= told.st_size
    marker.touch()
    os.utime(marker, (now, now))


def _is_whole(program: bytes) -> bool:
    """Return whether a compressed program is complete."""
    try:
        return bool(zstd.decompress(program))
    except zstd.ZstdError:
        return False
