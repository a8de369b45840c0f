"""The initial center reaches servers on other nodes once, in pieces that Ray does not request again."""

import asyncio

import jax
import jax.numpy as jnp
import numpy as np
import pytest

import distopt
from distopt.launchers.ray import worker_actor
from distopt.launchers.ray.transport.download import download_tree, read_bytes
from tests.launchers.ray.thread_nodes import spread_actors

RAY_RETRY_S = 10


@pytest.mark.parametrize(("bytes_per_s", "most_pieces"), [(1e4, 62), (1e5, 17), (1e9, 4)])
def test_pieces_suit_the_link_and_give_the_same_tree(bytes_per_s, most_pieces):
    rng = np.random.default_rng(0)
    tree = [rng.random(7).astype(jnp.bfloat16), np.zeros((0, 2)), rng.random((1000, 500)).T, np.array(3, np.float32)]
    shapes = [jax.ShapeDtypeStruct(leaf.shape, leaf.dtype) for leaf in tree]
    seconds = []

    async def fetch_bytes(offset, size):
        piece = read_bytes(tree, offset, size)
        seconds.append(len(piece) / bytes_per_s)
        return piece

    downloaded = asyncio.run(download_tree(shapes, fetch_bytes, clock=lambda: sum(seconds)))
    for actual, expected in zip(downloaded, tree, strict=True):
        np.testing.assert_array_equal(actual, expected, strict=True)
    assert max(seconds) < RAY_RETRY_S
    assert len(seconds) <= most_pieces


@pytest.mark.threads
@pytest.mark.parametrize(
    ("hosts", "overrides", "downloads"),
    [((1, 0), "", 0), ((1, 2), "", 1), ((1, 2), "cluster.server.colocated=true", 0)],
)
def test_only_a_node_without_workers_downloads_the_center(monkeypatch, tmp_path, hosts, overrides, downloads):
    reads = []
    monkeypatch.setattr(worker_actor, "read_bytes", lambda *arguments: reads.append(1) or read_bytes(*arguments))
    spread_actors(monkeypatch, *hosts)
    task = f"model=booth dataset=none workers=2 optimizer=synchronous steps=2 evaluate.every=1 output={tmp_path}"
    run = distopt.run(f"{task} {overrides}")
    assert len(reads) == downloads
    np.testing.assert_allclose(run.evals["loss"], distopt.run(f"{task} launcher=sim").evals["loss"], rtol=1e-6)
