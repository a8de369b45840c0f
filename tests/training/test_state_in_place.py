"""A server neither copies a table with a row for each worker or client, nor holds it twice."""

import re
import weakref
from collections import OrderedDict

import jax
import jax.numpy as jnp
import numpy as np
import pandas as pd
import pytest

import distopt
from distopt.config import choices, compose, validate
from distopt.migrations.checkpoints import UPGRADED
from distopt.optimizers.adpsgd import adpsgd
from distopt.optimizers.downpour import downpour
from distopt.rules import Links, ServerRule, Update
from distopt.runs import checkpoints
from distopt.training.building import build
from distopt.training.plan import program_cache
from distopt.training.server import bundles
from distopt.training.server.server import Server
from distopt.training.server.update import compile_fold
from distopt.trees import InPlace, name_of, owned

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


WORKERS, PARAMETERS = 37, 11
ONES = str([1.0] * PARAMETERS).replace(" ", "")
TASK = f"launcher=sim model=quadratic model.start={ONES} model.curvatures={ONES} dataset=none workers={WORKERS} steps=8"
FORGETFUL = "ace optimizer.forget_after=5"
ENGINES = {"one by one": "launcher.width=1", "batched": "launcher.width=4", "chained": "launcher.share_programs=true"}


def is_asynchronous(name):
    return build(validate(compose(f"{TASK} optimizer={name}"))).budget.quorum == 1


def list_whole_table_operations(words, monkeypatch, folder):
    """Return the instructions of a run's updates that copy or select a row for each worker."""
    texts, compile_program = [], jax.stages.Lowered.compile

    def note_text(lowered, *given, **options):
        texts.append((compiled := compile_program(lowered, *given, **options)).as_text())
        return compiled

    def jit_and_compile(function, **options):
        program = jit(function, **options)
        if "donate_argnums" not in options or getattr(function, "__name__", "") != "function":
            return program
        return lambda *arguments: program.lower(*arguments).compile()(*arguments)

    jit = jax.jit
    monkeypatch.setattr(jax.stages.Lowered, "compile", note_text)
    monkeypatch.setattr(program_cache, "_programs", OrderedDict())
    monkeypatch.setattr(jax, "jit", jit_and_compile)
    distopt.run(words, "stop.updates=2", output=folder)
    updates = [text for text in texts if re.match(r"HloModule jit_+(function|serve|take_chain)", text)]
    assert updates
    table = rf"= f32\[(1,)?{WORKERS},{PARAMETERS}\]\S* (copy\(|select\(.*where)"
    return [line for text in updates for line in text.splitlines() if re.search(table, line)]


@pytest.mark.slow
@pytest.mark.parametrize("engine", ENGINES)
@pytest.mark.parametrize("settings", [*sorted(choices("optimizer")), "downpour compression=both", FORGETFUL])
def test_no_update_of_one_commit_copies_the_rows_of_all_workers(tmp_path, monkeypatch, settings, engine):
    if is_asynchronous(settings):
        words = f"{TASK} optimizer={settings} {ENGINES[engine]}"
        assert list_whole_table_operations(words, monkeypatch, tmp_path) == []


@pytest.mark.parametrize(
    ("delta", "partner", "expected"), [(1, 2, [0, 4, 3]), (1, 1, [0, 3, 4]), (np.inf, 2, [0, 2, 4])]
)
def test_a_meeting_writes_its_two_rows_unless_the_commit_is_not_finite(delta, partner, expected):
    values, meeting = jnp.array([[0.0], [2.0], [4.0]]), describe_meeting(jnp.full(1, delta, jnp.float32), partner)
    update = compile_fold(adpsgd(order="paper"))(jnp.zeros(1), InPlace(values), *meeting).update
    np.testing.assert_array_equal(update.state.rows[:, 0], expected)
    assert update.replies[0] == expected[1]


@pytest.mark.slow
@pytest.mark.parametrize("optimizer", ["synchronous", "scaffold", "diloco quorum.size=150"])
def test_an_update_of_many_commits_takes_few_arguments(tmp_path, monkeypatch, optimizer):
    words = f"{TASK} model.noise=0.1 workers=160 optimizer={optimizer} optimizer.window=2 launcher.width=1"
    bundled = distopt.run(words, "cluster=heterogeneous", output=tmp_path)
    assert len(jax.tree.leaves(bundles.bundle([np.ones(3)] * 1000))) == 16
    monkeypatch.setattr(bundles, "LONG", 160)
    listed = distopt.run(words, "cluster=heterogeneous", output=tmp_path)
    np.testing.assert_array_equal(bundled.params["x"], listed.params["x"])
    np.testing.assert_array_equal(bundled.commits["distance"], listed.commits["distance"])
    pd.testing.assert_frame_equal(bundled.commits, listed.commits, rtol=1e-5, atol=0)


def mark_as_upgraded(checkpoint, version):
    return checkpoint._replace(arrays={**checkpoint.arrays, UPGRADED: np.zeros(0)})


@pytest.mark.slow
@pytest.mark.parametrize("engine", ENGINES)
@pytest.mark.parametrize("settings", ["adpsgd", "ensemble", "downpour compression=both"])
def test_a_checkpoint_with_the_former_names_of_a_table_resumes(tmp_path, monkeypatch, settings, engine):
    words = f"{TASK} model.noise=0.1 workers=5 optimizer={settings} optimizer.window=1 {ENGINES[engine]}"
    with monkeypatch.context() as patch:
        patch.setattr(checkpoints, "name_of", lambda path: name_of(path).replace("/rows", ""))
        whole = distopt.run(words, "checkpoint.every=15", output=tmp_path)
    expected = whole.params
    (whole.folder / "summary.json").unlink()
    monkeypatch.setattr(checkpoints, "upgrade_checkpoint", mark_as_upgraded)
    resumed = distopt.run(f"resume={whole.folder}")
    assert resumed.info["resumed"][0]["update"] > 0
    np.testing.assert_array_equal(resumed.params["x"], expected["x"])
