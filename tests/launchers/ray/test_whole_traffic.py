"""In a whole command with a checkpoint, every array crosses nodes once, on a stream, and only if it has to."""

from typing import NamedTuple

import numpy as np
import pytest

import distopt
from distopt.launchers.ray import worker_actor
from distopt.launchers.ray.control.client import Client
from distopt.launchers.ray.modes import MODES
from distopt.launchers.ray.protocol import ServerApi
from distopt.launchers.ray.transport import sockets
from distopt.launchers.ray.transport.link import Link
from distopt.records import WIDE
from distopt.runs import checkpoints
from tests.launchers.ray import threads
from tests.launchers.ray.gossip import same_center
from tests.launchers.ray.thread_group import replace_group
from tests.launchers.ray.thread_nodes import spread_actors

pytestmark = [pytest.mark.slow, pytest.mark.threads]

TASK = "workers=2 model.hidden=[1024] batch_size=4 local=adam steps=20 optimizer.window=2 evaluate.samples=4"
BOTH_WAYS = ("bytes_up", "bytes_down")


class Row(NamedTuple):
    """What crosses between the driver's node with worker 0, and that of worker 1. Sizes are in models."""

    overrides: str
    columns: tuple[str, ...]  # of the commits
    share: float  # of their bytes
    checkpoint: float  # of which Adam's moments are 2
    snapshot: float = 0
    once: float = 0


ROWS = {
    "server": Row("optimizer=diloco", BOTH_WAYS, 1 / 2, checkpoint=2),
    # Half of the center and of the outer momentum. The warm-up of the evaluator and model.npz read a snapshot again.
    "shards": Row("optimizer=diloco cluster.server.colocated=true", BOTH_WAYS, 1 / 2, 3, snapshot=1 / 2, once=1),
    "regions": Row("optimizer=hierarchical optimizer.period=2", WIDE, 1 / 2, checkpoint=None, once=1),  # the remainder
    "allreduce": Row("optimizer=diloco launcher.exchange=allreduce", (), 0, checkpoint=2),  # beside its collectives
    "gossip": Row("optimizer=dpsgd", ("bytes_up",), 1, checkpoint=3, snapshot=1, once=-1),  # all start alike
}


def checkpoint_before_window(monkeypatch, number):
    def begin_window(client, worker, sequence, state):
        if (worker, sequence) == (0, number):
            setup = threads._context().current_actor._host._service._setup
            ServerApi(Link(setup.servers[0])).request_checkpoint()

    monkeypatch.setattr(Client, "begin_window", begin_window)


@pytest.mark.parametrize("mode", MODES)
def test_a_command_sends_its_messages_its_checkpoint_and_no_more(tmp_path, monkeypatch, mode):
    row = ROWS[mode]
    traffic = spread_actors(monkeypatch, 0, 1)
    replace_group(monkeypatch, workers=2)
    checkpoint_before_window(monkeypatch, 4)
    monkeypatch.setattr(worker_actor, "estimate_transfer_s", lambda *_: 100.0)  # a slow link
    run = distopt.run(f"{TASK} {row.overrides} evaluate.every=1 checkpoint.seconds=600", output=tmp_path)
    assert (run.status, run.info["mode"]) == ("done", mode)
    (checkpoint,) = run.folder.glob("checkpoints/*.npz")
    model_bytes = 4 * run.info["parameters"]
    if row.checkpoint is None:  # all that the second region has stored
        with np.load(checkpoint) as arrays:
            stored = sum(arrays[name].nbytes for name in arrays.files if name.startswith("server2/"))
        row = row._replace(checkpoint=stored / model_bytes)
    recorded = row.share * run.commits[list(row.columns)].sum().sum() / model_bytes
    expected = recorded + row.checkpoint + row.snapshot * run.evals["update"].nunique() + row.once
    assert not traffic.ray_bytes
    assert sum(traffic.stream_bytes) / model_bytes == pytest.approx(expected, abs=0.3)
    assert 0 < run.summary["checkpoint_s"] < run.summary["time_s"]


@pytest.mark.parametrize("mode", ["shards", "gossip"])
def test_behind_a_firewall_a_run_warns_and_has_the_same_result(tmp_path, monkeypatch, mode):
    def time_out(address, silence_s):
        raise TimeoutError("timed out")

    traffic = spread_actors(monkeypatch, 0, 1)
    checkpoint_before_window(monkeypatch, 4)
    task = f"{TASK} {ROWS[mode].overrides} checkpoint.seconds=600 output={tmp_path}"
    connected = distopt.run(task)
    assert " port " not in " ".join(connected.info["warnings"])
    monkeypatch.setattr(sockets, "connect", time_out)
    run = distopt.run(task)
    assert "no connection to 127.0.0.1 port " in " ".join(run.info["warnings"])
    assert traffic.ray_bytes
    assert checkpoints.exists(run.folder)
    same_center(run, connected)
