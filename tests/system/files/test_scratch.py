"""Arrays in scratch files keep their values, leave the process's memory, and leave no file."""

import os
from pathlib import Path

import jax.numpy as jnp
import numpy as np
import pytest

from distopt.system.files import npz, scratch
from tests.marks import needs_linux

LINUX = needs_linux("/proc")


def assorted():
    rng = np.random.default_rng(0)
    large = rng.standard_normal((3, scratch.IN_MEMORY // 10), np.float32)
    arrays = {"scalar": np.array(3), "empty": np.zeros((0, 4)), "flags": np.array([True, False, True]), "large": large}
    return arrays | {"transposed": large[:, :30_000].T, "bf16": np.arange(70_001).astype(jnp.bfloat16), "twin": large}


def assert_equal(found, arrays):
    assert found.keys() == arrays.keys()
    assert found["twin"] is found["large"]
    for name, array in arrays.items():
        assert (found[name].shape, found[name].dtype) == (array.shape, array.dtype)
        assert found[name].tobytes() == array.tobytes()
        assert not np.shares_memory(found[name], array)


def resident(array):
    """Return the bytes in memory of the mapping in which an array lies."""
    lines = Path("/proc/self/smaps").read_text().splitlines()
    heads = {i: line.split()[0].split("-") for i, line in enumerate(lines) if not line.split()[0].endswith(":")}
    (first,) = (i for i, (low, high) in heads.items() if int(low, 16) <= array.ctypes.data < int(high, 16))
    return 1024 * int(next(line for line in lines[first:] if line.startswith("Rss:")).split()[1])


@pytest.mark.slow
def test_copies_are_equal_and_leave_no_file(tmp_path, monkeypatch):
    monkeypatch.setenv("TMPDIR", str(tmp_path))
    monkeypatch.setattr("tempfile.tempdir", None)
    arrays = assorted()
    assert_equal(scratch.copies(arrays), arrays)
    assert scratch.folder() == tmp_path
    assert not [*tmp_path.iterdir()]


@pytest.mark.slow
@LINUX
def test_a_large_array_is_not_resident_after_it_was_copied_or_saved(tmp_path):
    kept = scratch.Scratch().add(assorted()["large"])
    assert resident(kept) < kept.nbytes / 4  # the kernel maps some pages around each one that is touched
    assert np.isfinite(kept).all()
    assert resident(kept) >= kept.nbytes
    with (tmp_path / "a.npz").open("wb") as file:
        npz.write_arrays(file, {"kept": kept})
    read = npz.spilled_arrays(tmp_path / "a.npz")["kept"]
    assert max(resident(kept), resident(read)) < kept.nbytes / 4
    np.testing.assert_array_equal(read, assorted()["large"])
    np.testing.assert_array_equal(np.load(tmp_path / "a.npz")["kept"], read)


@LINUX
def test_files_are_closed_with_their_arrays(monkeypatch):
    monkeypatch.setattr(scratch, "FILE", 4096)
    before = len(os.listdir("/proc/self/fd"))
    room = scratch.Scratch(in_memory=0)
    arrays = [room.add(np.full(1000, i, np.float32)) for i in range(5)]
    assert [array[-1] for array in arrays] == [0, 1, 2, 3, 4]
    del room, arrays
    assert len(os.listdir("/proc/self/fd")) <= before


def test_an_ordinary_array_is_not_released():
    array = np.ones(2**20)
    scratch.release(array[5:])
    assert array.all()


def test_a_full_disk_is_a_warning_while_memory_is_ample_and_then_an_error(monkeypatch):
    def full(*_):
        raise OSError(28, "No space left on device")

    monkeypatch.setattr(os, "posix_fallocate", full, raising=False)
    monkeypatch.setattr(scratch.memory, "free", lambda: 50_000)
    monkeypatch.setattr(scratch, "run_warnings", set())
    storage = scratch.Scratch(in_memory=0)
    assert not scratch.is_mapped(storage.empty((4096,)))
    assert "TMPDIR" in scratch.run_warnings.pop()
    with pytest.raises(OSError, match=r"no room for 4,096 bytes in .* \(No space left on device\).*TMPDIR"):
        storage.empty((4096,))
