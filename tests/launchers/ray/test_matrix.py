"""Every feature and every message fault in every mode with a server or a registry: each run equals its replay."""

import pytest

import distopt
from distopt.launchers.ray.modes.shards import Sharded
from distopt.runs import checkpoints
from distopt.training.checks.support import FEATURES, REFUSED
from tests.launchers.ray.threads import command
from tests.launchers.records import assert_complete

pytestmark = [pytest.mark.slow, pytest.mark.threads]

TASK = "workers=4 steps=48 model.hidden=[8] local=sgd optimizer.window=4 evaluate.points=1"
MODES = {  # all-reduce needs processes: see test_features.py
    "server": "optimizer=diloco",
    "shards": "optimizer=diloco launcher.servers=2",
    "regions": "optimizer=halos optimizer.period=3 budget=per_worker",
    "gossip": "optimizer=dpsgd",
}
IN_THREADS = [name for name in FEATURES if name != "team"]  # which needs processes too: see team/
FAULTS = "launcher.chaos={seed:1,request:0.05,reply:0.05,late:0.05,twice:0.05,latency:0.02}"
DISTURBED = [
    *MODES.values(),
    "optimizer=adpsgd",
    "optimizer=hierarchical optimizer.period=3",
    "optimizer=ssp optimizer.bound=1 launcher.servers=2",
    "optimizer=dynsgd launcher.servers=2 launcher.consistency=per_shard",
    "optimizer=diloco fragments.count=2 fragments.overlap=2 fragments.blend=0.5 compression=int8",
]


def assert_replayed(run):
    assert run.status == "done", run.info["reason"]
    assert_complete(run.commits, run.info["workers"])
    assert run.commits["steps"].sum() == run.info["local_steps"]
    told = command("replay", str(run.folder), cwd=run.folder)
    assert told.stdout.startswith("identical"), told.stdout + told.stderr


@pytest.mark.parametrize(("mode", "name"), [(m, name) for m in MODES for name in IN_THREADS if name not in REFUSED[m]])
def test_a_supported_feature_trains(tmp_path, mode, name):
    method = "optimizer=hierarchical" if (mode, name) == ("regions", "weighting") else MODES[mode]  # it needs rounds
    run = distopt.run(f"{TASK} {method} {FEATURES[name].example} output={tmp_path}")
    assert run.info["mode"] == mode
    assert_replayed(run)


@pytest.mark.parametrize("settings", DISTURBED)
def test_a_run_with_lost_late_and_repeated_calls_resumes_from_a_checkpoint(tmp_path, settings):
    run = distopt.run(f"{TASK} {settings} {FAULTS} checkpoint.every=2 output={tmp_path}")
    assert_replayed(run)
    first = min(int(file.stem) for file in run.folder.glob("checkpoints/*.json"))
    (run.folder / "summary.json").unlink()
    checkpoints.forget(run.folder, after=first)
    resumed = distopt.run([f"resume={run.folder}"])
    assert resumed.info["resumed"][0]["update"] == first
    assert_replayed(resumed)


def test_shards_settle_when_the_budget_is_used_up(tmp_path, monkeypatch):
    answers, settled = [], Sharded.check_settled
    monkeypatch.setattr(Sharded, "check_settled", lambda mode: answers.append(settled(mode)) or answers[-1])
    distopt.run(f"{TASK} {MODES['shards']} output={tmp_path}")
    assert answers[-1], "the driver waited for its time limit"
