"""A recorded commit order gives the same center, another order another one, and an impossible order an error."""

import json
import re
from pathlib import Path
from types import SimpleNamespace

import numpy as np
import pandas as pd
import pytest

import distopt
from distopt.cli import main
from distopt.commands.replay import _explain_rounding
from distopt.errors import ResultsError
from distopt.launchers.replay import differences
from distopt.launchers.trace import Trace, read
from distopt.records import Event
from distopt.rules import ASYNCHRONOUS
from distopt.rules.message_sizes import Traffic
from distopt.runs.results import Run
from tests.launchers.records import REPEATED, assert_same, center
from tests.marks import slow

pytestmark = pytest.mark.vectorized

SETTINGS = ["workers=3", "epochs=4", "evaluate.points=2"]
FAILING = ["cluster.failures.mean_time_s=0.3", "cluster.failures.downtime_s=0.1", "workers=3", "epochs=1"]


def simulated(folder: Path, optimizer: str) -> Run:
    return distopt.run(
        ["launcher=sim", "cluster=heterogeneous", *SETTINGS, f"optimizer={optimizer}", f"output={folder}"]
    )


def replayed(folder: Path, trace: Path, *overrides: str) -> Run:
    return distopt.run(["launcher=replay", f"launcher.trace={trace}", *SETTINGS, f"output={folder}", *overrides])


@pytest.mark.parametrize("optimizer", ["adag", slow("aeasgd"), "easgd", slow("synchronous")])
def test_the_replay_of_a_run_has_the_same_bits(tmp_path: Path, optimizer: str) -> None:
    original = simulated(tmp_path, optimizer)
    again = replayed(tmp_path, original.folder, f"optimizer={optimizer}")
    assert again.status == "done"
    assert center(again) == center(original)
    assert_same(again.commits, original.commits, [*REPEATED, "server_s"])


@pytest.mark.slow
def test_swapping_two_neighbouring_commits_changes_the_center(tmp_path: Path) -> None:
    original = simulated(tmp_path, "adag")
    order = original.commits["worker"].tolist()
    i = next(i for i in range(3, len(order)) if order[i] != order[i + 1])
    order[i], order[i + 1] = order[i + 1], order[i]
    trace = tmp_path / "trace.csv"
    pd.DataFrame({"worker": order}).to_csv(trace, index=False)
    again = replayed(tmp_path, trace)
    assert again.status == "done"
    assert center(again) != center(original)


@pytest.mark.parametrize(
    ("optimizer", "order", "said"),
    [
        ("adag", [0, 1, 3], "worker 3"),
        ("adag", [0, -1], "worker -1"),
        ("adag", [0] * 1000, "budget"),
        ("easgd", [0, 1, 0], "twice"),
    ],
)
def test_an_order_no_run_can_have_is_refused(tmp_path: Path, optimizer: str, order: list[int], said: str) -> None:
    trace = tmp_path / "trace.csv"
    pd.DataFrame({"worker": order}).to_csv(trace, index=False)
    with pytest.raises(ResultsError, match=said):
        replayed(tmp_path / "results", trace, f"optimizer={optimizer}", "budget=per_worker")
    assert not (tmp_path / "results").exists()


@pytest.mark.slow
def test_an_order_alone_is_refused_where_workers_start_late(tmp_path: Path) -> None:
    trace = tmp_path / "trace.csv"
    pd.DataFrame({"worker": [0, 0, 0, 1]}).to_csv(trace, index=False)
    with pytest.raises(ResultsError, match=r"optimizer\.warm_start.*give the run's folder"):
        replayed(tmp_path, trace, "optimizer=downpour", "optimizer.warm_start=3")


@pytest.mark.slow
def test_a_trace_of_another_configuration_is_refused_with_what_differs(tmp_path: Path) -> None:
    original = distopt.run(["launcher=sim", "workers=3", "epochs=1", f"output={tmp_path}"])
    with pytest.raises(ResultsError, match=r"optimizer\.gamma was 0\.0001, is 0\.5"):
        replayed(tmp_path, original.folder, "workers=3", "epochs=1", "optimizer.gamma=0.5")


@pytest.mark.slow
def test_a_run_whose_workers_failed_is_refused_without_its_events(tmp_path: Path) -> None:
    original = distopt.run(["launcher=sim", *FAILING, f"output={tmp_path}"])
    (original.folder / "events.parquet").unlink()
    with pytest.raises(ResultsError, match="no events say when"):
        replayed(tmp_path, original.folder, *FAILING)


@pytest.mark.parametrize(
    "content", ["", "worker\n", "machine\n1\n", "worker\nfirst\n", "worker\n1.5\n", "worker\n\n,\n"]
)
def test_a_file_that_holds_no_order_is_refused_before_anything_starts(tmp_path: Path, content: str) -> None:
    trace = tmp_path / "trace.csv"
    trace.write_text(content)
    with pytest.raises(ResultsError, match=r"launcher\.trace"):
        replayed(tmp_path / "results", trace)
    assert not (tmp_path / "results").exists()


@pytest.mark.parametrize(
    "content",
    [
        b"Worker,Steps ,Time_s\n0,2,0.25\n1,3,1.5\n",
        b"worker;steps;Time (s)\r\n0;2;0,25\r\n;;\r\n1;3;1,5\r\n;;\r\n",
        "Order of commits\n\nnote\tworker\tsteps\ttime_s\nä\t0\t2\t0.25\nb\t1\t3\t1.5\n".encode("utf-16"),
    ],
    ids=["capitals", "semicolons", "title"],
)
def test_an_order_is_read_like_any_other_table(tmp_path, content):
    (tmp_path / "order.csv").write_bytes(content)
    commits = read(tmp_path / "order.csv").commits[["worker", "steps", "time_s"]]
    pd.testing.assert_frame_equal(commits, pd.DataFrame({"worker": [0, 1], "steps": [2, 3], "time_s": [0.25, 1.5]}))


@pytest.mark.parametrize(
    ("row", "told"),
    [
        ("1,2.5,1", "steps=2.5 must be a whole number"),
        ("1,2,#N/A", "time_s=#N/A must be a number"),
        (",2,1", "worker="),
    ],
)
def test_a_wrong_cell_of_an_order_is_refused_with_its_line(tmp_path, row, told):
    (tmp_path / "order.csv").write_text(f"worker,steps,time_s\n0,1,0.5\n\n{row}\n0,1,2\n")
    with pytest.raises(ResultsError, match=f"order.csv: line 4: {told}"):
        read(tmp_path / "order.csv")


def test_windows_that_workers_took_over_are_repeated_as_such() -> None:
    frame = pd.DataFrame({"worker": [0, 0], "update": [1, 2], "sequence": [1, 2], "steps": [10, 5]})
    lost = Event(1, 0.0, 1, "orphaned", owner=1, first_step=30)
    taken = Event(1, 0.0, 0, "taken over", sequence=1, owner=1, first_step=30)
    events = pd.DataFrame([lost.row(), taken.row()])
    first, second = Trace(frame, events).updates(Traffic(8, 8, 0, ASYNCHRONOUS), pull=False)
    assert (first.left, first.joined, first.commits[0].share) == ((), (), None)
    assert (second.left, second.joined, second.commits[0].share) == ((1,), ((0, 1, 30),), (1, 30))


def test_a_relative_path_of_an_older_run_is_the_file_it_named(tmp_path: Path, monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.chdir(tmp_path)
    now = {"dataset": {"file": str(tmp_path / "t.csv"), "label": "y"}}
    assert differences({"dataset": {"file": "t.csv", "label": "y"}}, now) == []
    [told] = differences({"dataset": {"file": "u.csv", "label": "y"}}, now)
    assert told.startswith("dataset.file was u.csv, is ")


@pytest.mark.slow
def test_a_run_on_gpus_is_the_same_within_a_tolerance(tmp_path: Path, capsys: pytest.CaptureFixture[str]) -> None:
    """Here the run was on a CPU, and its folder says otherwise."""
    folder = distopt.run(["launcher=sim", "workers=2", "steps=10", "evaluate.points=1", f"output={tmp_path}"]).folder
    with np.load(folder / "model.npz") as model:
        np.savez(folder / "model.npz", **{name: model[name] * np.float32(1.00001) for name in model.files})
    info = json.loads((folder / "run.json").read_text())
    (folder / "run.json").write_text(json.dumps(info | {"device": "NVIDIA H100 80GB HBM3"}))
    assert main(["replay", str(folder)]) == 0
    assert main(["replay", str(folder), "--tolerance", "0"]) == 1
    alike, different = capsys.readouterr().out.splitlines()
    assert alike.startswith("alike: 2 commits replayed")
    assert alike.endswith("by 1e-05 of their norm, within the tolerance of 0.0001")
    assert different.startswith("different: ")
    assert different.endswith("the run was on NVIDIA H100 80GB HBM3, its replay on cpu")
    with np.load(folder / "model.npz") as model:
        np.savez(folder / "model.npz", **{name: model[name] * np.float32(1.0003) for name in model.files})
    assert main(["replay", str(folder)]) == 1
    told = capsys.readouterr().out
    assert told.startswith("inconclusive: ")
    assert told.endswith("repeat with matmul_precision=highest\n")
    config = folder / "config.yaml"
    config.write_text(re.sub("matmul_precision: .*", "matmul_precision: highest", config.read_text()))
    assert main(["replay", str(folder)]) == 1
    assert re.fullmatch("inconclusive: .*, so repeat a shorter run\n", capsys.readouterr().out)


@pytest.mark.parametrize("tolerance", ["nan", "-1"])
def test_a_tolerance_is_a_finite_number_from_0_on(capsys: pytest.CaptureFixture[str], tolerance: str) -> None:
    with pytest.raises(SystemExit):
        main(["replay", "run", "--tolerance", tolerance])
    assert f"{tolerance} is not a finite number >= 0" in capsys.readouterr().err


@pytest.mark.slow
def test_a_run_without_commits_is_refused_with_its_status(tmp_path: Path, capsys: pytest.CaptureFixture[str]) -> None:
    diverging = ["dataset=none", "model=quadratic", "steps=20", "local=sgd", "local.learning_rate=1e30"]
    run = distopt.run(["launcher=sim", "workers=2", *diverging, f"output={tmp_path}"])
    assert main(["replay", str(run.folder)]) == 1
    assert f"{run.folder}: has no commits to repeat; the run is diverged" in capsys.readouterr().err


@pytest.mark.slow
def test_a_difference_is_inconclusive_only_if_the_run_was_vectorized_with_others(tmp_path, capsys):
    folder = distopt.run(f"launcher=sim model=booth dataset=none steps=20 evaluate.points=1 output={tmp_path}").folder
    np.savez(folder / "model.npz", x=np.ones(2, np.float32))
    assert main(["replay", str(folder)]) == 1
    info = json.loads((folder / "run.json").read_text())
    (folder / "run.json").write_text(json.dumps(info | {"trained_together": 3}))
    assert main(["replay", str(folder)]) == 1
    alone, together = capsys.readouterr().out.splitlines()
    assert alone.startswith("different: ")
    assert together.startswith("inconclusive: ")
    assert together.endswith("repeat it with launcher.width=1")


@pytest.mark.slow
def test_a_run_with_shared_programs_replays_although_it_is_not_vectorized(tmp_path):
    settings = "launcher=sim launcher.share_programs=true model.hidden=[6] model.activation=tanh evaluate.points=1"
    run = distopt.run(f"{settings} steps=20 optimizer=easgd optimizer.equilibrium=relative output={tmp_path}")
    assert not run.info["vectorized"]
    assert main(["replay", str(run.folder)]) == 0
    assert main(["replay", str(run.folder), "--tolerance", "0"]) == 0


@pytest.mark.slow
def test_a_simulation_that_amplifies_rounding_is_repeated_in_its_own_engine(tmp_path, capsys):
    settings = "launcher=sim model.hidden=[16] evaluate.points=1 steps=600 optimizer=diloco optimizer.window=4"
    run = distopt.run(f"{settings} compression=topk local.learning_rate=0.03 output={tmp_path}")
    assert run.info["vectorized"]
    assert main(["replay", str(run.folder), "--tolerance", "0"]) == 0
    assert capsys.readouterr().out.startswith("identical: 600 commits replayed")
    run.commits.iloc[:-4].to_parquet(run.folder / "commits.parquet")
    assert main(["replay", str(run.folder)]) == 1
    assert capsys.readouterr().out.startswith("different: 596 commits replayed")


FLAGGED = """
import jax.numpy as jnp
from flax import nnx


class Flagged(nnx.Module):
    def __init__(self):
        self.layer, self.doubles = nnx.Linear(64, 10, rngs=nnx.Rngs(0)), nnx.Variable(jnp.array(True))

    def __call__(self, x):
        return self.layer(x.reshape(len(x), -1)) * (1 + self.doubles[...])


def build():
    return Flagged()
"""


@pytest.mark.slow
def test_a_model_with_boolean_state_is_replayed(tmp_path, capsys):
    (tmp_path / "flagged.py").write_text(FLAGGED)
    run = distopt.run(f"launcher=sim model={tmp_path}/flagged.py:build workers=2 steps=5 output={tmp_path}")
    with np.load(run.folder / "model.npz") as arrays:
        assert any(array.dtype == bool for array in arrays.values())
    assert main(["replay", str(run.folder)]) == 0
    assert "identical" in capsys.readouterr().out


def test_the_rounding_of_a_real_all_reduce_is_no_proof_of_a_fault():
    def explain(all_reduced):
        run = SimpleNamespace(config={"launcher": {"name": "ray"}}, info={}, all_reduced=all_reduced)
        return _explain_rounding(run, on_gpu=False)

    assert "added in another order" in explain(True)
    assert explain(False) is None
