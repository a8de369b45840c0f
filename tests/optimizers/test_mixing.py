"""How a simulated round of gossip mixes the messages of all workers."""

import jax
import jax.numpy as jnp
import numpy as np
import pytest

from distopt.optimizers.parts import PARAMETERS, in_rounds, neighbours, weighted
from distopt.rules import Commits, Links

pytestmark = pytest.mark.slow

WORKERS, PRESENT = 24, np.array([0, *range(2, 22)], np.int32)


def draw_round(degree, size):
    random = np.random.default_rng(degree)
    others = [random.permutation(PRESENT[worker != PRESENT])[: degree - 1] for worker in PRESENT]
    links = Links(np.column_stack([PRESENT, others]), random.random((len(PRESENT), degree), np.float32))
    messages = random.standard_normal((len(PRESENT), size), np.float32)
    return Commits(PRESENT, 0 * PRESENT, messages, None, 1 + 0 * PRESENT, links)


@pytest.mark.parametrize(
    ("degree", "lag", "gathered", "backend"),
    [(1, 0, 0, "cpu"), (3, 2, 0, "cpu"), (21, 0, 0, "cpu"), (21, 1, 2**18, "cpu"), (3, 0, 0, "gpu")],
)
def test_each_reply_has_the_bits_of_a_worker_that_mixes_by_itself(monkeypatch, degree, lag, gathered, backend):
    monkeypatch.setattr(neighbours, "GATHERED", gathered)
    monkeypatch.setattr(jax, "default_backend", lambda: backend)
    commits = draw_round(degree, 50)
    sent = np.random.default_rng(0).standard_normal((lag, WORKERS, 50), np.float32)
    update = jax.jit(in_rounds(PARAMETERS, lag=lag).server.update)
    replies = np.asarray(update(commits, neighbours.Mail(sent) if lag else (), jnp.zeros(50)).replies)
    own = dict(zip(PRESENT, commits.message, strict=True))
    for reply, (worker, *others), weights in zip(replies, *commits.links, strict=True):
        heard = np.stack([own[worker], *((sent[0] if lag else own)[other] for other in others)])
        np.testing.assert_allclose(reply, weights.astype(float) @ heard, atol=1e-5)
        np.testing.assert_array_equal(reply, jax.jit(weighted)(heard, weights))


@pytest.mark.parametrize("lag", [0, 1])
def test_the_memory_of_a_round_does_not_grow_with_the_neighbours(lag):
    commits, server, center = draw_round(16, 20_000), in_rounds(PARAMETERS, lag=lag).server, jnp.zeros(20_000)
    program = jax.jit(server.update).lower(commits, server.init(center, WORKERS), center).compile()
    assert program.memory_analysis().temp_size_in_bytes < 4 * commits.message.nbytes
