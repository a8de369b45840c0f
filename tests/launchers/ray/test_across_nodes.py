"""Parameter servers whose workers are on other nodes: what they send, where shards are, and that runs replay."""

import asyncio
from functools import partial

import numpy as np
import pytest

import distopt
from distopt.errors import ResultsError
from distopt.launchers.ray.control.controller import Controller
from distopt.launchers.ray.modes.server.backend import ParameterServer
from distopt.launchers.ray.modes.shards.backend import FollowerShard, LeaderShard
from distopt.records import WIDE as WIDE_AREA
from distopt.runs import checkpoints
from distopt.runs.stops import SIGNALLED
from distopt.system.files import scratch
from scripts.tools.processes import LIMIT_S
from tests.launchers.ray.recovery import hold_back
from tests.launchers.ray.thread_nodes import NODES, spread_actors
from tests.launchers.ray.threads import command

pytestmark = [pytest.mark.slow, pytest.mark.threads]

TASK = "workers=3 steps=24 optimizer.window=4 evaluate.samples=8"
SMALL, WIDE = "model=logistic", "model.hidden=[512]"
COLOCATED = "cluster.server.colocated=true"
INT8 = "compression=both compression@compression.commits=int8"
SHARDED = f"optimizer=diloco {INT8} {COLOCATED}"
FAULTS = "launcher.chaos={seed:1,request:0.05,reply:0.05,late:0.05,twice:0.05,latency:0.03}"


@pytest.fixture
def spread(monkeypatch):
    return partial(spread_actors, monkeypatch)


def train(folder, settings, status="done"):
    run = distopt.run(f"{TASK} {settings} output={folder}")
    assert run.status == status, run.info["reason"]
    return run


def assert_replayed(run):
    told = command("replay", str(run.folder), cwd=run.folder)
    assert told.stdout.startswith("identical"), told.stdout + told.stderr


def list_server_nodes(run):
    return [NODES.index(node) for node in (run.info["placement"]["server"], *run.info["placement"]["shards"])]


def select_warnings(run, word):
    return [warning for warning in run.info["warnings"] if word in warning]


def resume_from_first_checkpoint(run):
    first = min(int(file.stem) for file in run.folder.glob("checkpoints/*.json"))
    (run.folder / "summary.json").unlink()
    checkpoints.forget(run.folder, after=first)
    resumed = distopt.run([f"resume={run.folder}"])
    assert resumed.status == "done", resumed.info["reason"]
    return resumed


def act_after_update(monkeypatch, update, action):
    """Call a function with the first server's controller once that has answered an update."""
    controllers, publish, start_clock = {}, ParameterServer.publish, Controller.start_clock

    def note_start(controller, delay_s):
        controllers[controller.backend] = controller
        start_clock(controller, delay_s)

    def publish_and_act(backend, applied, began):
        publish(backend, applied, began)
        if backend.setup.rank == 0 and applied.version == update:
            asyncio.get_running_loop().call_soon(action, controllers[backend])

    note_start.__dict__.update(start_clock.__dict__)  # the remote call that it serves
    monkeypatch.setattr(Controller, "start_clock", note_start)
    monkeypatch.setattr(ParameterServer, "publish", publish_and_act)


@pytest.mark.parametrize(
    ("settings", "remote_share"),
    [
        (f"optimizer=diloco {INT8}", 1),
        (f"{SHARDED} launcher.on_worker_loss=replace", 2 / 3),  # each worker has a shard on its own node
        # two workers have their region's server; a shared budget may end before the last exchange above
        ("optimizer=halos optimizer.period=2 optimizer.regions=2 budget=per_worker", 1 / 3),
    ],
)
def test_until_a_checkpoint_is_due_only_the_recorded_bytes_travel(tmp_path, spread, settings, remote_share):
    traffic = spread(1, 2, 3)
    run = train(tmp_path, f"{WIDE} local=adam {settings} checkpoint.seconds=600")
    recorded = remote_share * (run.commits["bytes_up"].sum() + run.commits["bytes_down"].sum())
    recorded += run.commits.filter(items=WIDE_AREA).sum().sum()
    assert recorded <= sum(traffic.pushes) <= 1.15 * recorded
    assert not traffic.calls["read_state"]
    assert run.info["mode"] != "shards" or not traffic.calls["fetch_snapshot"]
    assert not select_warnings(run, "on_worker_loss")


@pytest.mark.parametrize(("policy", "uploads"), [("replace", 18), ("continue", 3)])
def test_a_run_states_what_recovery_uploads(tmp_path, spread, policy, uploads):
    traffic = spread(1, 2, 3)
    words = f"{WIDE} local=adam optimizer=diloco {INT8} budget=per_worker"
    run = train(tmp_path, f"{words} launcher.on_worker_loss={policy}")
    state_bytes = 4 * 4 * run.info["parameters"]  # Adam's two moments, the residual, and the last reply
    extra_bytes = sum(traffic.pushes) - run.commits["bytes_up"].sum() - run.commits["bytes_down"].sum()
    assert round(extra_bytes / state_bytes) == uploads
    assert select_warnings(run, f"on_worker_loss={policy}: a worker on another node than its server uploads")


def test_with_a_shared_budget_nobody_uploads_a_state_for_taking_over(tmp_path, spread):
    traffic = spread(1, 2, 3)
    run = train(tmp_path, f"{WIDE} local=adam optimizer=diloco {INT8} launcher.on_worker_loss=continue")
    extra_bytes = sum(traffic.pushes) - run.commits["bytes_up"].sum() - run.commits["bytes_down"].sum()
    assert extra_bytes < 4 * run.info["parameters"]
    assert not select_warnings(run, "than its server uploads")


@pytest.mark.parametrize("settings", [f"optimizer=diloco {INT8}", SHARDED])
def test_a_checkpoint_has_the_states_that_workers_held(tmp_path, monkeypatch, spread, settings):
    traffic = spread(0, 1, 2)
    monkeypatch.setattr(scratch, "PIECE", 2**13)  # two for each state
    act_after_update(monkeypatch, 2, lambda controller: controller._checkpointer.request())
    run = train(tmp_path, f"{SMALL} {settings} checkpoint.seconds=600")
    assert traffic.calls["read_state"] == 2
    spread(0, 1, 1)
    resumed = resume_from_first_checkpoint(run)
    assert resumed.events["kept"].tolist() == [1, 1, 1]
    assert len(list_server_nodes(resumed)) == len(list_server_nodes(run))
    assert resumed.evals["update"].unique().tolist() == [*range(7)]
    assert_replayed(resumed)


@pytest.mark.parametrize(
    "settings",
    [
        "optimizer=halos optimizer.period=2 optimizer.regions=2 local=adam",
        f"optimizer=downpour compression=int8 {COLOCATED}",
        f"{SHARDED} fragments.overlap=2",
        "optimizer=ssp optimizer.bound=1 compression=int8 launcher.on_worker_loss=continue",
    ],
)
def test_held_states_survive_lost_late_and_repeated_calls(tmp_path, spread, settings):
    spread(1, 2, 3)
    run = train(tmp_path, f"{SMALL} {settings} {FAULTS} checkpoint.every=1 steps=96")
    resumed = resume_from_first_checkpoint(run)
    unfinished = resumed.events.query("kind == 'returned' and 0 < sequence < 24")
    assert unfinished["kept"].all()
    assert_replayed(resumed)


@pytest.mark.parametrize(
    ("hosts", "settings", "servers", "warning"),
    [
        ((1, 2, 1), "", [1, 2], None),
        ((1, 1, 1), "", [0], "all workers share one node"),
        ((0, 1, 2), "launcher.on_worker_loss=continue", [0], "shards refuse launcher.on_worker_loss=continue"),
    ],
)
def test_each_node_with_workers_gets_a_shard_or_the_run_says_why_not(
    tmp_path, spread, hosts, settings, servers, warning
):
    spread(*hosts)
    run = train(tmp_path, f"{SMALL} {SHARDED} {settings}")
    assert list_server_nodes(run) == servers
    assert run.info["mode"] == ("server" if warning else "shards")
    assert [warning in each for each in select_warnings(run, COLOCATED)] == [True] * bool(warning)


def test_behind_a_barrier_no_follower_waits_for_the_leader(tmp_path, monkeypatch, spread):
    traffic = spread(0, 1, 2)
    versions, exchange, publish = {1: 0, 2: 0}, LeaderShard.exchange, FollowerShard.publish

    def note_update(follower, applied, began):
        publish(follower, applied, began)
        versions[follower.setup.rank] = applied.version

    async def exchange_after_followers(leader, commit, *arguments):
        async with asyncio.timeout(LIMIT_S):
            while commit.sequence > 1 and min(versions.values()) < commit.sequence:
                await asyncio.sleep(0.001)
        return await exchange(leader, commit, *arguments)

    monkeypatch.setattr(FollowerShard, "publish", note_update)
    monkeypatch.setattr(LeaderShard, "exchange", exchange_after_followers)
    act_after_update(monkeypatch, 3, lambda controller: controller.request_stop(SIGNALLED))
    run = train(tmp_path, f"{SMALL} {SHARDED}", status="interrupted")
    assert run.commits["update"].max() == 4, "the announced round is completed"
    assert traffic.calls["announce_commits"] == 4 * 2
    assert_replayed(run)


@pytest.mark.parametrize(
    "settings",
    [
        f"optimizer=adag {INT8} evaluate.average=ema on_bad_commit=drop",
        "optimizer=aeasgd compression=bf16 compression.rounding=stochastic launcher.consistency=per_shard",
        f"optimizer=fedbuff {INT8} stop.updates=7 clients.share=1",
        f"optimizer=synchronous {INT8} compression@compression.replies=bf16",
        f"optimizer=diloco {INT8} quorum.size=2 model=mlp model.norm=batch model.statistics=average",
        "optimizer=averaging compression=both compression@compression.commits=none",
    ],
)
def test_quantized_shards_replay_bit_for_bit(tmp_path, settings):
    run = distopt.run(f"{TASK} {SMALL} launcher.servers=2 {settings} output={tmp_path}")
    assert run.finished, run.info["reason"]
    assert set(run.commits["shards"]) == {2}
    assert_replayed(run)


def test_quantized_shards_train_as_one_server_does_up_to_their_scales(tmp_path):
    sharded, single = (train(tmp_path, f"{SMALL} optimizer=diloco {INT8} launcher.servers={n}") for n in (3, 1))
    for column in ("commit_norm", "loss"):
        np.testing.assert_allclose(sharded.commits[column], single.commits[column], rtol=0.01)
    for column in ("bytes_up", "bytes_down"):  # both borders cut the kernel, and each adds a scale
        assert set(sharded.commits[column] - single.commits[column]) == {2 * 4}


def test_a_run_resumes_without_the_states_of_finished_workers(tmp_path, monkeypatch, spread):
    spread(1, 2, 3)
    act_after_update(monkeypatch, 17, lambda controller: controller._checkpointer.request())
    words = f"{SMALL} optimizer=downpour compression=int8 budget=per_worker"
    run = train(tmp_path, f"{words} checkpoint.seconds=600 {hold_back(24)}")
    resumed = resume_from_first_checkpoint(run)
    assert resumed.events["kept"].sum() <= 1
    assert_replayed(resumed)


def test_a_trace_with_a_wrong_number_of_shards_is_refused(tmp_path):
    trace = tmp_path / "order.csv"
    for first, second in [(2, 3), (0, 0), (1.5, 1.5), ("two", "two"), (2, ""), (651, 651), ("inf", "inf")]:
        trace.write_text(f"worker,shards\n0,{first}\n1,{second}\n")
        with pytest.raises(ResultsError, match="its column shards must hold the number of servers"):
            train(tmp_path, f"{SMALL} optimizer=downpour compression=int8 launcher=replay launcher.trace={trace}")
