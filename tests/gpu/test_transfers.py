"""A commit and its reply cross between a GPU and the host in one transfer each; a CPU stands in for the GPU."""

import threading
from collections import Counter

import jax
import jax.numpy as jnp
import numpy as np
import pytest

import distopt
from distopt.launchers.ray import startup
from distopt.launchers.ray.hosts.layout import Layout
from distopt.training.worker import transfers
from tests.gpu.pretend import pretend_gpu

pytestmark = pytest.mark.slow


def test_arrays_of_every_type_arrive_unchanged(monkeypatch):
    pretend_gpu(monkeypatch)
    bits = np.random.default_rng(0).integers(256, size=60, dtype=np.uint8)
    arrays = [bits.view(dtype)[:5] for dtype in (np.int8, np.uint8, np.float16, np.int32, np.float32)]
    arrays += [np.arange(6).astype(jnp.bfloat16).reshape(2, 3), bits[:7] > 128, np.zeros((0, 3), "f"), np.array(2, "f")]
    uploaded = transfers.upload_small(arrays)
    downloaded = transfers.download_small(uploaded)
    assert all(isinstance(array, jax.Array) for array in uploaded)
    assert all(isinstance(array, np.ndarray) for array in downloaded)
    for moved in (uploaded, downloaded):
        described = [(array.shape, array.dtype, np.asarray(array).tobytes()) for array in moved]
        assert described == [(array.shape, array.dtype, array.tobytes()) for array in arrays]


def test_large_arrays_and_keys_are_not_copied(monkeypatch):
    pretend_gpu(monkeypatch)
    large, key = jnp.zeros(transfers.SMALL_BYTES // 4 + 1), jax.random.key(0)
    found = transfers.download_small([large, key, jnp.ones(2)])
    assert (found[0] is large, found[1] is key, type(found[2])) == (True, True, np.ndarray)


@pytest.mark.threads
@pytest.mark.parametrize(
    ("optimizer", "downloads", "uploads"), [("adag", 1, 1), ("diloco", 1, 1), ("aeasgd", 1, 1), ("dpsgd", 2, 1)]
)
def test_a_commit_takes_one_transfer_each_way_and_compiles_nothing(
    monkeypatch, tmp_path, optimizer, downloads, uploads
):
    """Gossip mixes its message on the device, and so downloads the numbers of its row apart."""
    words = f"model=mlp workers=2 optimizer={optimizer} optimizer.window=2 steps=40 budget=per_worker evaluate.points=1"
    on_cpu = distopt.run(words, output=tmp_path)
    pretend_gpu(monkeypatch)
    monkeypatch.setattr(startup, "_plan_layout", lambda *_: (Layout([[0, 1]], 1, 1), []))
    counts, warmed = Counter(), set()

    def count(name):
        move = getattr(transfers, name)

        def counted(arrays):
            forms = name, transfers._read_forms(arrays)
            if threading.current_thread().name.startswith("worker"):  # a real server is on the host
                counts[name if forms in warmed else "compiled"] += 1
            warmed.add(forms)
            return move(arrays)

        monkeypatch.setattr(transfers, name, counted)

    count("_download")
    count("_upload")
    run = distopt.run(words, output=tmp_path)
    commits = len(run.commits)
    assert (run.status, commits, counts["compiled"]) == ("done", 40, 0)
    assert (counts["_download"] // commits, counts["_upload"] // commits) == (downloads, uploads)
    if optimizer in ("diloco", "dpsgd"):  # whose order is fixed
        assert run.summary["validation_loss_final"] == pytest.approx(on_cpu.summary["validation_loss_final"], rel=1e-4)
