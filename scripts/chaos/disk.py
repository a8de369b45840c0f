"""A small disk in memory, which a disturbed run finds full. It needs Linux and root."""

import shutil
import subprocess
from collections.abc import Iterator
from contextlib import contextmanager, suppress
from pathlib import Path

SIZE = 2**26


@contextmanager
def mounted(folder: Path) -> Iterator[None]:
    """Let a new folder be a disk of its own during a block. Its files are then kept in the folder."""
    folder.mkdir()
    subprocess.run(["mount", "-t", "tmpfs", "-o", f"size={SIZE}", "none", str(folder)], check=True)
    copy = folder.with_name(f"{folder.name}-copy")
    try:
        yield
    finally:
        shutil.copytree(folder, copy)
        subprocess.run(["umount", "--lazy", str(folder)], check=True)
        copy.replace(folder)


@contextmanager
def filled(folder: Path) -> Iterator[None]:
    """Take all room on the `mounted` disk of a folder during a block."""
    assert shutil.disk_usage(folder).total <= SIZE, "it must not be a real disk"
    filler = folder / "filler"
    with suppress(OSError):
        filler.write_bytes(bytes(SIZE))
    try:
        yield
    finally:
        filler.unlink()
