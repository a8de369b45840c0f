"""A run that goes on from a checkpoint is the run that was never cut off, bit by bit."""

import pytest

from distopt.launchers.inprocess import loop, windows
from distopt.launchers.inprocess.one_by_one import Single
from distopt.launchers.inprocess.vectorized.run import Batched
from tests.launchers.checkpointed import BOOTH, FAILING, train
from tests.marks import repetition


@pytest.mark.parametrize(
    ("engine", "overrides"),
    [
        (Single, ["optimizer=adag", *BOOTH, *FAILING]),
        (Single, ["optimizer=adag", *BOOTH, *FAILING, "cluster.server.pull=queued", "cluster.server.seconds=0.02"]),
        (Single, ["optimizer=gem", *BOOTH, *FAILING]),
        repetition(Single, ["optimizer=aeasgd", "optimizer.equilibrium=relative", *BOOTH, *FAILING]),
        repetition(Single, ["optimizer=fedbuff", "optimizer.buffer=3", "compression=topk", "model=logistic"]),
        repetition(Single, ["optimizer=zealous", "cluster.server.seconds=0.02", *BOOTH, *FAILING]),
        repetition(Batched, ["optimizer=downpour", "optimizer.warm_start=10", *BOOTH, *FAILING]),
        repetition(Single, ["optimizer=ssp", "optimizer.bound=0", *BOOTH, "cluster.step.law=exponential"]),
        (Batched, ["optimizer=aeasgd", *BOOTH, *FAILING]),
        repetition(Batched, ["optimizer=downpour", "model=logistic", "stop.updates=null", "epochs=4"]),
        (Single, ["optimizer=sgp", "optimizer.overlap=2", *BOOTH, *FAILING]),
        repetition(Single, ["optimizer=adpsgd", *BOOTH, *FAILING]),
        (Single, ["optimizer=diloco", "fragments.count=2", "fragments.overlap=2", "compression=int8", *BOOTH]),
        repetition(Single, ["optimizer=downpour", "fragments.overlap=1", *BOOTH, *FAILING]),
        (Single, ["optimizer=hierarchical", "optimizer.period=2", "cluster=wan", *BOOTH, *FAILING]),
        repetition(Single, ["optimizer=halos", "optimizer.period=4", "cluster=wan", *BOOTH, *FAILING]),
        repetition(Batched, ["optimizer=adpsgd", *BOOTH, *FAILING]),
        repetition(Batched, ["optimizer=ssp", "optimizer.bound=0", *BOOTH, *FAILING]),
        repetition(Batched, ["optimizer=ringmaster", "optimizer.threshold=2", *BOOTH, *FAILING]),
        repetition(Batched, ["optimizer=d2", *BOOTH, *FAILING]),
        repetition(Batched, ["optimizer=gem", *BOOTH, *FAILING]),
        repetition(Batched, ["optimizer=zealous", "cluster.server.seconds=0.02", *BOOTH, *FAILING]),
        repetition(Batched, ["optimizer=choco", "model=logistic", "stop.updates=null", "epochs=12"]),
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


def test_checkpoints_change_nothing() -> None:
    for width in (1, 4):
        overrides = [*BOOTH, "optimizer=downpour", f"launcher.width={width}"]
        with_them, without = train(overrides), train([*overrides, "checkpoint.every=null"])
        assert with_them[2]
        assert not without[2]
        assert repr(with_them[:2]) == repr(without[:2])
        assert with_them[3].center["x"].tobytes() == without[3].center["x"].tobytes()


def test_a_checkpoint_that_becomes_due_while_news_are_written_lacks_no_row(monkeypatch: pytest.MonkeyPatch) -> None:
    """Time passes between two questions: here the answer changes with each of them."""
    asked = iter(range(10**6))
    monkeypatch.setattr(loop.Due, "__call__", lambda self, version, stopping: next(asked) % 5 == 4)
    overrides = ["optimizer=adag", *BOOTH, "launcher.width=1"]
    _, _, taken, _ = train(overrides)
    assert len(taken) > 5
    assert [rows for rows, _, _ in taken] == [held.update for _, _, held in taken]
