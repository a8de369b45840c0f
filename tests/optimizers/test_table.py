"""The running mean of a table is the mean of its rows, whatever has happened before."""

import jax
import jax.numpy as jnp
import numpy as np
import pytest

from distopt.optimizers.parts.table import Table
from distopt.rules import NOBODY, Commits

pytestmark = pytest.mark.slow

WORKERS = 7


def follow(workers, messages, forget_after=None):
    """Return the last table, and the mean after each update."""

    def put(table, update):
        who, message = update
        table, _ = table.put(Commits(who, None, message, None), forget_after)
        return table, table.mean

    return jax.lax.scan(put, Table.empty(jnp.zeros(messages.shape[2]), WORKERS), (workers, messages))


def average_rows(workers, messages, forget_after):
    last = {}
    for update, (who, sent) in enumerate(zip(workers, messages.astype(float), strict=True)):
        last |= {worker: (update, row) for worker, row in zip(who, sent, strict=True) if worker != NOBODY}
        rows = [row for at, row in last.values() if forget_after is None or update - at <= forget_after]
        yield sum(rows, np.zeros(sent.shape[1])) / WORKERS


@pytest.mark.parametrize(("quorum", "forget_after"), [(1, None), (1, 1), (1, 9), (3, 2)])
def test_the_mean_is_that_of_the_rows_that_count(quorum, forget_after):
    rng = np.random.default_rng(0)
    speeds = np.arange(1, WORKERS + 1) / sum(range(1, WORKERS + 1))
    workers = np.array([np.sort(rng.choice(WORKERS, quorum, replace=False, p=speeds)) for _ in range(200)])
    workers[rng.random(200) < 0.1, -1] = NOBODY
    messages = rng.normal(size=(200, quorum, 3)).astype(np.float32)
    _, means = follow(workers, messages, forget_after)
    np.testing.assert_allclose(means, [*average_rows(workers, messages, forget_after)], atol=1e-6)


def test_a_huge_row_leaves_no_trace_after_as_many_updates_as_workers():
    workers, messages = np.arange(40)[:, None] % WORKERS, np.full((40, 1, 1), 1e-3, np.float32)
    messages[8] = 1e9  # replaced at 15
    table, means = follow(workers, messages)
    np.testing.assert_allclose(means[15 + WORKERS - 1 :], 1e-3, rtol=1e-6)
    np.testing.assert_array_equal(table.rows.rows, messages[:WORKERS, 0])


def test_an_update_reads_no_row_that_stays():
    table, _ = follow(np.arange(WORKERS)[:, None], np.ones((WORKERS, 1, 1), np.float32))
    poisoned = table._replace(rows=table.rows._replace(rows=table.rows.rows.at[2:].set(jnp.nan)))
    after, replaced = poisoned.put(Commits(jnp.array([1]), None, jnp.array([[3.0]]), None), forget_after=WORKERS - 1)
    assert after.mean[0] == pytest.approx((WORKERS + 2 - 1) / WORKERS)  # the row of worker 0 has expired
    assert replaced.tolist() == [[1]]
