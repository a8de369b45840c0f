"""The short form of `make chaos`: two disturbed runs on real processes, and how their accounts are made."""

import json
import random
from pathlib import Path
from types import SimpleNamespace

import numpy as np
import pytest

import distopt
from distopt.runs.results import load
from distopt.schema.run import RELEASE
from scripts.chaos import __main__ as command
from scripts.chaos.account import Account, account, interval
from scripts.chaos.disturb import disturbed, plan
from scripts.chaos.page import summary, write

TASK = [
    "launcher=ray",
    "workers=4",
    "launcher.workers_per_actor=2",
    "batch_size=128",
    "epochs=200",
    "evaluate.points=1",
    "budget=per_worker",  # with which the others take over a lost worker's steps
]


@pytest.mark.slow
@pytest.mark.ray
@pytest.mark.parametrize(("optimizer", "loss"), [("adag", "continue"), ("easgd", "replace")])
def test_a_disturbed_run_applies_every_commit_once(tmp_path: Path, optimizer: str, loss: str) -> None:
    faults = plan(random.Random(1), kills=1, stops=1)
    overrides = [*TASK, f"optimizer={optimizer}", f"launcher.on_worker_loss={loss}"]
    folder, done = disturbed(tmp_path / "chaos", overrides, seed=1, faults=faults, commits=112, latency=0.3)
    found = account(folder, done)
    assert "worker killed" in done
    assert (found.duplicated, found.lost, found.identical) == (0, 0, True)
    assert found.recoveries == 1
    assert found.calls >= found.applied > 100
    assert sum(found.faults.values()) > len(done)
    run = load(folder)
    expected = {"lost", "orphaned", "taken over"} if loss == "continue" else {"lost", "replaced"}
    assert expected <= set(run.events["kind"])
    assert run.events.loc[run.events["kind"] == "lost", "worker"].tolist() in ([0, 1], [2, 3])
    assert (len(found.away_s) > 0) == (loss == "replace")
    assert run.events.loc[run.events["kind"] == "replaced", "kept"].eq(1).all(), "the local optimizers began anew"
    for name in ("first", "second"):  # the second is one of the first
        trace = [f"launcher.trace={folder}", "launcher=replay", f"output={tmp_path}", f"name={name}"]
        folder = distopt.run([*trace, *TASK[1:2], *TASK[3:], f"optimizer={optimizer}"]).folder
    with np.load(tmp_path / "first/model.npz") as first, np.load(tmp_path / "second/model.npz") as second:
        assert all((first[name] == second[name]).all() for name in first.files)


def test_the_plan_is_that_of_its_seed() -> None:
    first, same, other = (plan(random.Random(seed), kills=2, stops=3) for seed in (1, 1, 2))
    assert first == same != other
    assert sorted(fault.kind for fault in first) == ["worker killed"] * 2 + ["worker stopped"] * 3
    assert all(0.05 <= fault.after <= 0.5 for fault in first)


@pytest.mark.slow
def test_the_interval_holds_one_more_run_of_the_same_kind() -> None:
    rng = np.random.default_rng(0)
    inside = 0
    for _ in range(1000):
        *known, one_more = rng.normal(0.9, 0.02, size=6)
        low, high = interval(known, samples=10**6)
        inside += low <= one_more <= high
    assert 930 < inside < 970
    assert interval([0.9, 0.9, 0.9], samples=200) == pytest.approx((0.89, 0.91))


def test_the_page_says_what_was_found_and_keeps_the_rest(tmp_path: Path) -> None:
    page = tmp_path / "page.md"
    page.write_text("above\n<!-- chaos -->\nold\n<!-- /chaos -->\nbelow\n")
    good = Account(
        "adag", "replace", {"worker killed": 2, "call: late": 3}, 110, 100, 0, 0, True, 0.9, (0.8, 1), (5.0,)
    )
    bad = good._replace(name="easgd", duplicated=1, identical=False, accuracy=0.5, away_s=())
    write([good, bad], page)
    text = page.read_text()
    assert text.startswith("above\n")
    assert text.endswith("below\n")
    assert "old" not in text
    assert not good.sound, "nothing shows that its kills came in time"
    assert good._replace(recoveries=2).sound
    assert "1 applied twice, 0 lost" in text
    assert "1 of 2 runs as accurate" in text
    assert "outside that interval, with `replace`: easgd\n" in text
    assert "| easgd | replace | 2 | 0 | 3 | 110 | 100 | 1 | 0 | different | 0.500 | 0.800 | 1.000 |  |" in text
    assert summary([good])[0] == "1 runs, 5 faults (3 call: late, 2 worker killed)"


def test_a_sound_account_of_this_release_is_not_made_again(tmp_path, monkeypatch):
    def make(name, release):
        return Account(name, "replace", {}, 1, 1, 0, 0, True, 0.9, None, [], 0, release)

    kept = tmp_path / "accounts.jsonl"
    kept.write_text("".join(json.dumps(each._asdict()) + "\n" for each in (make("ace", RELEASE), make("adag", "0.10"))))
    played = []
    monkeypatch.setattr(command, "play", lambda scene: played.append(scene.name) or make(scene.name, RELEASE))
    list(command._accounts([SimpleNamespace(name=name) for name in ("ace", "adag")], kept))
    assert played == ["adag"]
