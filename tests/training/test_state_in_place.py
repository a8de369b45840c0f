"""A server neither copies a table with a row for each worker or client, nor holds it twice."""

import weakref

import jax
import jax.numpy as jnp
import numpy as np
import pytest

from distopt.optimizers.adpsgd import adpsgd
from distopt.optimizers.downpour import downpour
from distopt.rules import Links, ServerRule, Update
from distopt.training.server.server import Server
from distopt.training.server.update import compile_fold, fold_lists, state_first
from distopt.trees import InPlace, owned

ONE = np.ones(1, np.int32)


def test_only_arrays_in_place_stay_uncopied_and_only_once():
    table, other = jnp.ones((4, 2)), jnp.ones(2)
    (first, second), copied = (state := owned(lambda: (InPlace((table, table)), other)))[0].rows, state[1]
    assert first is table
    assert second is not table
    assert copied is not other


def test_a_server_frees_its_table_before_it_makes_another_and_warming_up_leaves_no_trace():
    tables, alive = [], []

    def init(center, workers):
        alive.extend(table() is not None and not table().is_deleted() for table in tables)
        tables.append(weakref.ref(rows := jnp.zeros((workers, 1))))
        return InPlace(rows)

    rule = ServerRule(init, lambda commits, state, center: Update(center, InPlace(state.rows + 1)))
    server = Server(downpour()._replace(server=rule), jnp.zeros(1), 3)
    server.warm_up(jnp.zeros(1))
    np.testing.assert_array_equal(server.state.rows, np.zeros((3, 1)))
    server.reset(jnp.zeros(1), 3)
    assert alive == [False] * 3


def describe_meeting(delta, partner):
    return [delta], ONE, 0 * ONE, ONE, None, Links(np.array([[1, partner]]), np.full((1, 2), 0.5, np.float32))


def test_a_meeting_copies_no_values_of_others():
    center, values = jnp.zeros(1000), jnp.zeros((100, 1000))
    program = jax.jit(state_first(fold_lists(adpsgd(order="paper"))), donate_argnums=1)
    compiled = program.lower(center, values, *describe_meeting(center, 2)).compile()
    assert compiled.memory_analysis().temp_size_in_bytes < values.nbytes / 10


@pytest.mark.parametrize(
    ("delta", "partner", "expected"), [(1, 2, [0, 4, 3]), (1, 1, [0, 3, 4]), (np.inf, 2, [0, 2, 4])]
)
def test_a_meeting_writes_its_two_rows_unless_the_commit_is_not_finite(delta, partner, expected):
    values, meeting = jnp.array([[0.0], [2.0], [4.0]]), describe_meeting(jnp.full(1, delta, jnp.float32), partner)
    update = compile_fold(adpsgd(order="paper"))(jnp.zeros(1), values, *meeting).update
    np.testing.assert_array_equal(update.state[:, 0], expected)
    assert update.replies[0] == expected[1]
