"""Workers that exchange with neighbours on real processes: the numbers of virtual time, replays, and losses."""

import signal
from collections.abc import Sequence
from contextlib import ExitStack
from pathlib import Path

import numpy as np
import pytest

import distopt
from distopt.runs import results
from distopt.runs.results import Run
from distopt.training.building import build
from scripts.chaos.disturb import recorded
from scripts.chaos.node import Node
from scripts.tools.processes import ACCESS, Cluster, Launched
from tests.launchers.ray.gossip import evaluated, replayed, same_center
from tests.launchers.records import assert_complete, assert_same
from tests.marks import threads

pytestmark = [pytest.mark.slow, pytest.mark.ray]

TASK = ["workers=4", "epochs=4", "evaluate.points=4", "model=logistic", "optimizer.window=2"]
PAIRS = ["launcher=ray", "launcher.workers_per_actor=2"]
SINGLE = ["launcher=ray", "launcher.workers_per_actor=1", "launcher.cpus_per_actor=0.5"]
LONG = [*SINGLE, "workers=4", "name=run", "batch_size=8", "optimizer.window=4", "epochs=40", "evaluate.points=8"]
LONG += ["budget=per_worker"]  # so that the steps of each worker are known
ENDLESS = [*LONG, "epochs=null", "stop.seconds=200", "evaluate.every=20"]
CHAOS = "launcher.chaos={seed:1,request:0.03,reply:0.03,late:0.03,twice:0.03}"
ROUNDS, MEETINGS = "optimizer=dpsgd", "optimizer=adpsgd"


def whole(run: Run) -> None:
    """Check that all workers took part in the last round."""
    last = run.commits[run.commits["update"] == run.commits["update"].max()]
    assert last["worker"].tolist() == [0, 1, 2, 3]


@pytest.mark.parametrize(
    ("settings", "each"),
    [
        (("topology=one_peer", "workers=3"), 2),
        threads(("topology=ring", "optimizer.order=cta", "local=adam"), 2),
        threads(("topology=star", "workers=12"), 6),  # more messages than are added without a loop
        threads(("topology=torus", "dataset.partition=dirichlet", "dataset.alpha=0.3"), 2),
    ],
)
@pytest.mark.shared_actors
def test_rounds_have_the_numbers_of_virtual_time_and_of_their_replay(
    tmp_path: Path, settings: Sequence[str], each: int
) -> None:
    task = [*TASK, *settings, ROUNDS]
    run = distopt.run(["launcher=ray", f"launcher.workers_per_actor={each}", *task, f"output={tmp_path / 'real'}"])
    assert run.status == "done"
    assert_complete(run.commits, run.config["workers"])
    evaluated(run)
    virtual = distopt.run(["launcher=sim", "launcher.width=1", *task, f"output={tmp_path / 'virtual'}"])
    same_center(run, virtual)
    assert_same(run.evals, virtual.evals, ["update", "loss", "consensus_distance"])
    columns = ["update", "worker", "sequence", "loss", "samples", "bytes_up", "bytes_down"]
    assert_same(run.commits, virtual.commits, columns)
    np.testing.assert_allclose(run.commits["commit_norm"], virtual.commits["commit_norm"], rtol=1e-6)
    replayed(run, tmp_path)


@pytest.mark.threads
@pytest.mark.parametrize(
    "method",
    [
        ("d2",),
        ("exact_diffusion",),
        ("gradient_tracking", "topology=torus"),
        ("sgp", "optimizer.overlap=2"),
        ("choco", "compression@optimizer.encoder=topk", "optimizer.encoder.share=0.1"),
        ("gossip_pga", "optimizer.period=3"),
        ("noloco",),
    ],
)
def test_every_method_in_rounds_has_the_bits_of_virtual_time_and_of_its_replay(
    tmp_path: Path, method: Sequence[str]
) -> None:
    task = [*TASK, f"optimizer={method[0]}", *method[1:], "epochs=3"]
    run = distopt.run([*PAIRS, *task, f"output={tmp_path / 'real'}"])
    assert run.status == "done"
    same_center(run, distopt.run(["launcher=sim", "launcher.width=1", *task, f"output={tmp_path / 'virtual'}"]))
    replayed(run, tmp_path)


@pytest.mark.parametrize("settings", [(), threads(("optimizer.order=paper", "topology=star", "local=momentum"))])
@pytest.mark.shared_actors
def test_meetings_are_counted_once_and_repeated_bit_by_bit(tmp_path: Path, settings: Sequence[str]) -> None:
    run = distopt.run([*PAIRS, *TASK, MEETINGS, *settings, f"output={tmp_path / 'real'}"])
    assert run.status == "done"
    assert_complete(run.commits, 4)
    assert run.commits["steps"].sum() == run.info["local_steps"]
    evaluated(run)
    replayed(run, tmp_path)


@pytest.mark.threads
@pytest.mark.parametrize(("optimizer", "loss"), [(ROUNDS, "continue"), (MEETINGS, "fail")])
def test_lost_and_repeated_calls_lose_and_double_nothing(tmp_path: Path, optimizer: str, loss: str) -> None:
    on_loss = f"launcher.on_worker_loss={loss}"
    run = distopt.run([*SINGLE, *TASK, optimizer, on_loss, CHAOS, "epochs=8", f"output={tmp_path / 'real'}"])
    assert run.status == "done"
    assert sum(actor["repeated_calls"] for actor in run.info["actors"]) > 10
    assert_complete(run.commits, 4)
    assert run.commits["steps"].sum() == run.info["local_steps"]
    evaluated(run)
    replayed(run, tmp_path)


def killed(tmp_path: Path, *settings: str, times: int = 1, code: int = 0) -> Run:
    """Kill processes of workers while they train, and return the run."""
    folder = tmp_path / "results" / "run"
    with Launched("run", *LONG, *settings, cwd=tmp_path) as launched:
        for number in range(times):
            launched.wait_for(lambda n=number: recorded(folder) > 20 + 400 * n and len(launched.workers()) == 4)  # type: ignore[misc]
            victim = launched.workers()[-1]  # later its replacement, while the others may have finished
            victim.kill()
            launched.wait_for(lambda victim=victim: victim not in launched.workers())
        assert launched.end() == code, launched.output
        assert launched.left_over() == []
    return results.load(folder)


@pytest.mark.parametrize("optimizer", [ROUNDS, MEETINGS])
@pytest.mark.parametrize("calls", [(), (CHAOS,)])
def test_a_replaced_worker_goes_on_where_it_was(tmp_path: Path, optimizer: str, calls: Sequence[str]) -> None:
    run = killed(tmp_path, optimizer, "launcher.on_worker_loss=replace", "local=momentum", *calls, times=2)
    assert run.status == "done"
    assert run.events["kind"].tolist().count("lost") == 2
    assert run.events["kind"].tolist().count("replaced") in (1, 2)  # one may be killed before it has begun
    assert_complete(run.commits, 4)
    assert run.commits["steps"].sum() == run.info["local_steps"]
    evaluated(run)
    again = replayed(run, tmp_path)
    if optimizer == ROUNDS:  # as if nothing had happened
        same = [word for word in LONG if not word.startswith(("launcher", "name"))]
        virtual = ["launcher=sim", "launcher.width=1", f"output={tmp_path / 'virtual'}"]
        same_center(again, distopt.run([*virtual, *same, optimizer, "local=momentum"]))


@pytest.mark.parametrize("settings", [(ROUNDS,), (ROUNDS, "topology=complete", CHAOS), (MEETINGS,)])
def test_the_others_go_on_without_a_lost_worker(tmp_path: Path, settings: Sequence[str]) -> None:
    run = killed(tmp_path, *settings, "launcher.on_worker_loss=continue")
    assert run.status == "done"
    [lost] = run.events.loc[run.events["kind"] == "lost", "worker"].tolist()
    assert run.events.loc[run.events["kind"] == "orphaned", "worker"].tolist() == [lost]
    assert_complete(run.commits, 4)
    commits, windows = run.commits.groupby("worker").size(), build(run.config).budget.windows
    assert all(commits[k] == windows[k] for k in range(4) if k != lost)
    assert commits[lost] < windows[lost]
    evaluated(run)
    replayed(run, tmp_path)


@pytest.mark.parametrize("optimizer", [ROUNDS, MEETINGS])
def test_a_lost_worker_fails_the_run_and_all_end_in_one_round(tmp_path: Path, optimizer: str) -> None:
    run = killed(tmp_path, optimizer, "launcher.on_worker_loss=fail", code=1)
    [lost] = run.events.loc[run.events["kind"] == "lost", "worker"].tolist()
    assert run.status == "failed"
    assert f"workers {lost} failed" in run.info["reason"]
    assert_complete(run.commits, 4)
    evaluated(run)
    assert list(run.folder.glob("checkpoints/*.json"))
    if optimizer == ROUNDS:
        whole(run)  # the lost worker was replaced for that checkpoint
    replayed(run, tmp_path)


@pytest.mark.threads
@pytest.mark.parametrize(
    ("settings", "status"),
    [
        ((ROUNDS, "stop.updates=37"), "stopped"),
        ((MEETINGS, "stop.updates=37"), "stopped"),
        ((ROUNDS, "stop.seconds=1"), "stopped"),
        ((ROUNDS, "stop.accuracy=0.6", "evaluate.every=5"), "stopped"),
        ((MEETINGS, "stop.accuracy=0.6", "evaluate.every=20"), "stopped"),
        ((ROUNDS, "dataset.partition=dirichlet", "budget=per_worker"), "done"),
    ],
)
def test_training_ends_for_all_at_once(tmp_path: Path, settings: Sequence[str], status: str) -> None:
    run = distopt.run([*SINGLE, *TASK, "epochs=40", *settings, f"output={tmp_path / 'real'}"])
    assert run.status == status, run.info["reason"]
    assert_complete(run.commits, 4)
    evaluated(run)
    if "stop.updates=37" in settings:
        assert run.commits["update"].max() == 37
    if ROUNDS in settings and status == "stopped":
        whole(run)
        assert (run.commits.groupby("update").size() == 4).all()
    if status == "done":
        assert run.commits.groupby("worker").size().nunique() > 1, "equal budgets"
        assert run.commits["steps"].sum() == run.info["local_steps"]
    replayed(run, tmp_path)


@pytest.mark.parametrize(("optimizer", "number"), [(ROUNDS, signal.SIGINT), (MEETINGS, signal.SIGTERM)])
def test_signals_end_training_for_all_at_once(tmp_path: Path, optimizer: str, number: signal.Signals) -> None:
    folder = tmp_path / "results" / "run"
    with Launched("run", *ENDLESS, optimizer, cwd=tmp_path) as launched:
        launched.wait_for(lambda: recorded(folder) > 50)
        launched.process.send_signal(number)
        launched.end()
        assert launched.left_over() == []
    run = results.load(folder)
    assert run.status == "interrupted"
    assert_complete(run.commits, 4)
    evaluated(run)
    if optimizer == ROUNDS:
        whole(run)
    replayed(run, tmp_path)


@pytest.mark.parametrize(("optimizer", "loss"), [(ROUNDS, "fail"), (ROUNDS, "replace"), (MEETINGS, "fail")])
def test_messages_reach_other_nodes(tmp_path: Path, optimizer: str, loss: str) -> None:
    with ExitStack() as stack:
        address = stack.enter_context(Cluster(tmp_path))
        stack.enter_context(Node(tmp_path, address))
        joined = [f"launcher.address={address}", "launcher.placement=SPREAD", f"launcher.on_worker_loss={loss}"]
        settings = ["launcher=ray", "launcher.workers_per_actor=2", *TASK, "name=run", optimizer, *joined]
        launched = stack.enter_context(Launched("run", *settings, cwd=tmp_path, **ACCESS))
        assert launched.end() == 0, launched.output
    run = results.load(tmp_path / "results" / "run")
    is_pushed = (optimizer, loss) == (ROUNDS, "fail")
    assert sorted(actor["shared_memory"] for actor in run.info["actors"]) == [False, not is_pushed]
    assert not is_pushed or [actor["streams"] for actor in run.info["actors"]] == [1, 1]
    assert_complete(run.commits, 4)
    evaluated(run)
    replayed(run, tmp_path)
