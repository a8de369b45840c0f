"""A run that goes on from a checkpoint is the run that was never cut off, bit by bit."""

import pytest

from distopt.launchers.inprocess import loop, windows
from distopt.launchers.inprocess.one_by_one import Single
from distopt.launchers.inprocess.vectorized.run import Batched
from tests.launchers.checkpointed import BOOTH, FAILING, train


@pytest.mark.parametrize(
    ("engine", "overrides"),
    [
        (Single, ["optimizer=adag", *BOOTH, *FAILING]),
        (Single, ["optimizer=adag", *BOOTH, *FAILING, "cluster.server.pull=queued", "cluster.server.seconds=0.02"]),
        (Single, ["optimizer=gem", *BOOTH, *FAILING]),
        (Batched, ["optimizer=aeasgd", *BOOTH, *FAILING]),
        (Single, ["optimizer=sgp", "optimizer.overlap=2", *BOOTH, *FAILING]),
        (Single, ["optimizer=diloco", "fragments.count=2", "fragments.overlap=2", "compression=int8", *BOOTH]),
        (Single, ["optimizer=hierarchical", "optimizer.period=2", "cluster=wan", *BOOTH, *FAILING]),
    ],
)
def test_every_checkpoint_leads_to_the_same_end(
    engine: type, overrides: list[str], monkeypatch: pytest.MonkeyPatch
) -> None:
    monkeypatch.setattr(windows, "WORTHWHILE", 0)  # checkpoints also hold windows that were computed ahead
    used: list[type] = []
    for kind in (Single, Batched):
        init = kind.__init__
        monkeypatch.setattr(kind, "__init__", lambda self, *a, k=kind, f=init: (used.append(k), f(self, *a))[1])
    overrides = [*overrides, f"launcher.width={1 if engine is Single else 4}"]
    commits, evals, taken, outcome = train(overrides)
    assert set(used) == {engine}
    assert len(taken) >= 3
    for rows, evaluated, start in (taken[0], taken[-2]):
        later, more, again, end = train(overrides, start)
        assert repr(later) == repr(commits[rows:])
        assert repr(more) == repr(evals[evaluated:])
        assert [held.update for _, _, held in again] == [
            held.update for *_, held in taken if held.update > start.update
        ]
        assert (end.status, end.reason, end.details) == (outcome.status, outcome.reason, outcome.details)
        assert all(end.center[name].tobytes() == array.tobytes() for name, array in outcome.center.items())


@pytest.mark.slow
def test_a_checkpoint_that_becomes_due_while_news_are_written_lacks_no_row(monkeypatch: pytest.MonkeyPatch) -> None:
    """Time passes between two questions: here the answer changes with each of them."""
    asked = iter(range(10**6))
    monkeypatch.setattr(loop.Due, "__call__", lambda self, version, stopping: next(asked) % 5 == 4)
    overrides = ["optimizer=adag", *BOOTH, "launcher.width=1"]
    _, _, taken, _ = train(overrides)
    assert len(taken) > 5
    assert [rows for rows, _, _ in taken] == [held.update for _, _, held in taken]
