"""Workers that add up their commits among themselves: the numbers of a server, repetitions, losses, and refusals."""

import re
import signal
from collections.abc import Sequence
from pathlib import Path

import numpy as np
import pytest

import distopt
from distopt.errors import ConfigError
from distopt.runs import results
from distopt.runs.results import Run
from scripts.chaos.disturb import recorded
from scripts.tools.processes import Launched
from tests.launchers.ray.threads import command
from tests.launchers.records import assert_complete, assert_same

pytestmark = pytest.mark.slow

TASK = ["epochs=3", "evaluate.points=4", "model=logistic", "optimizer.window=2"]
TOGETHER = ["launcher=ray", "launcher.exchange=allreduce", "launcher.cpus_per_actor=0.5"]
ENDLESS = [*TOGETHER, "model=logistic", "optimizer=diloco", "optimizer.window=5", "name=run", "evaluate.every=20"]
ENDLESS += ["epochs=null", "stop.seconds=200"]
CHAOS = "launcher.chaos={seed:1,request:0.03,reply:0.03,late:0.03,twice:0.03}"


def center(run: Run) -> np.ndarray:
    with np.load(run.folder / "model.npz") as arrays:
        return np.concatenate([arrays[name].ravel() for name in sorted(arrays.files)])


@pytest.mark.ray
@pytest.mark.parametrize(
    "chosen",
    [
        ("diloco", "local.on_pull=reset"),
        ("synchronous", "schedule=cosine", "schedule.clock=updates"),
        ("averaging", CHAOS),
        ("slowmo", "stop.updates=7"),
        ("fedopt",),
        ("post_local", "optimizer.warmup=5"),
    ],
    ids=lambda chosen: chosen[0],
)
def test_two_workers_have_the_numbers_of_a_server_and_a_rings_bytes(tmp_path: Path, chosen: Sequence[str]) -> None:
    task = ["workers=2", *TASK, f"optimizer={chosen[0]}"]
    run = distopt.run([*TOGETHER, *task, *chosen[1:], f"output={tmp_path / 'real'}"])
    assert run.status in ("done", "stopped")
    assert_complete(run.commits, 2)
    virtual = ["launcher=sim", "launcher.width=1", "cluster.network.collective=ring"]
    shared = [word for word in chosen[1:] if word != CHAOS]
    same = distopt.run([*virtual, *task, *shared, f"output={tmp_path / 'virtual'}"])
    assert_same(run.commits, same.commits, ["update", "worker", "sequence", "samples", "bytes_up", "bytes_down"])
    assert_same(run.evals, same.evals, ["update", "samples"])
    # The compiler may round a server's Adam otherwise in a program that gets the sum instead of the commits.
    off = 1e-5 if chosen[0] in ("synchronous", "fedopt") else 0
    for column in ["loss", *({"clock", "rate"} & {*same.commits.columns})]:
        np.testing.assert_allclose(run.commits[column], same.commits[column], rtol=off)
    np.testing.assert_allclose(run.evals["loss"], same.evals["loss"], rtol=off)
    np.testing.assert_allclose(run.commits["commit_norm"], same.commits["commit_norm"], rtol=1e-5)
    np.testing.assert_allclose(center(run), center(same), rtol=10 * off, atol=off / 10)


@pytest.mark.ray
def test_fragments_are_added_up_each_for_itself(tmp_path: Path) -> None:
    task = ["workers=2", *TASK, "optimizer=fedopt", "fragments.count=3"]
    run = distopt.run([*TOGETHER, *task, f"output={tmp_path}"])
    told = command("replay", str(run.folder), cwd=tmp_path)
    assert told.returncode == 0, told.stdout + told.stderr


@pytest.mark.ray
def test_three_workers_with_unequal_budgets_repeat_their_bits_and_come_close_to_a_server(tmp_path: Path) -> None:
    task = ["workers=3", *TASK, "optimizer=averaging", "dataset.partition=dirichlet", "dataset.alpha=1"]
    task += ["budget=per_worker", "clients.weighting=equal"]
    first, second = (distopt.run([*TOGETHER, *task, f"output={tmp_path / name}"]) for name in "ab")
    ends = first.commits.groupby("worker")["sequence"].max()
    assert ends.nunique() > 1, "budgets are to differ"
    assert first.evals["update"].max() == ends.max()
    assert_complete(first.commits, 3)
    np.testing.assert_array_equal(center(first), center(second))
    told = command("replay", str(first.folder), cwd=tmp_path)
    assert told.returncode == 0, told.stdout + told.stderr
    assert told.stdout.startswith(("identical", "alike"))
    told = command("calibrate", str(first.folder), cwd=tmp_path)
    assert told.returncode == 1
    assert "had no server to calibrate" in told.stderr


@pytest.mark.ray
@pytest.mark.parametrize(
    ("workers", "which", "how", "why"),
    [
        (2, 1, signal.SIGKILL, r"workers \d failed: ActorDiedError"),
        (4, 1, signal.SIGKILL, r"workers \d failed: ActorDiedError"),  # one of them is no neighbour of the lost one
        (2, 0, signal.SIGKILL, r"workers \d failed: ActorDiedError"),
        (2, 1, signal.SIGSTOP, r"workers \d failed: silent for launcher.timeout=40 seconds"),
    ],
)
def test_a_lost_worker_ends_the_run_which_says_why(
    tmp_path: Path, workers: int, which: int, how: int, why: str
) -> None:
    folder = tmp_path / "results" / "run"
    many = [f"workers={workers}", "launcher.cpus_per_actor=0.25", "launcher.timeout=40"]
    with Launched("run", *ENDLESS, *many, cwd=tmp_path) as launched:
        launched.wait_for(lambda: launched.process.poll() is None and recorded(folder) > 100)
        launched.workers()[which].send_signal(how)
        assert launched.end() == 1
        assert launched.left_over() == []
    run = results.load(folder)
    assert run.status == "failed"
    assert re.match(why, run.info["reason"])
    assert "Gloo" not in launched.output
    assert_complete(run.commits, workers)
    assert np.isfinite(center(run)).all()


@pytest.mark.ray
@pytest.mark.parametrize("which", [0, 1])  # of the processes, whose order is not that of the workers
def test_either_survivor_saves_the_latest_center(tmp_path, which):
    folder = tmp_path / "results" / "run"
    with Launched("run", *ENDLESS, "workers=2", "evaluate.every=100000", cwd=tmp_path) as launched:
        launched.wait_for(lambda: launched.process.poll() is None and recorded(folder) > 100)
        launched.workers()[which].kill()
        assert launched.end() == 1
    run = results.load(folder)
    assert run.evals["update"].max() >= run.commits["update"].max() - 1 > 0, run.info["reason"]


@pytest.mark.parametrize(
    ("words", "why"),
    [
        (("optimizer=adag",), "all-reduce needs a barrier over all workers"),
        (("optimizer=easgd",), "its replies differ from worker to worker"),
        (("optimizer=diloco", "launcher.on_worker_loss=continue"), "set launcher.on_worker_loss=fail"),
        (("optimizer=diloco", "launcher.workers_per_actor=2"), "all-reduce needs a process per worker"),
        (("optimizer=diloco", "launcher.gpus_per_actor=0.5"), "NCCL needs a GPU for each process"),
    ],
)
def test_what_needs_a_server_is_refused_before_anything_starts(tmp_path: Path, words: Sequence[str], why: str) -> None:
    with pytest.raises(ConfigError, match=why):
        distopt.run([*TOGETHER, "workers=2", *TASK, *words, f"output={tmp_path}"])
    assert list(tmp_path.iterdir()) == []
