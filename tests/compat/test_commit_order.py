"""A simulation resumes after an upgrade that has changed its cluster model, and so its commit order."""

import pytest
import yaml

import distopt
from distopt.cli import main
from distopt.runs import checkpoints
from tests.compat.snapshots import date_back

pytestmark = [pytest.mark.slow, pytest.mark.vectorized]

TASK = "launcher=sim cluster=heterogeneous model=booth dataset=none local=sgd local.learning_rate=0.001 workers=6"
TASK += " steps=60 optimizer.window=3 budget=per_worker evaluate.points=2 checkpoint.every=7"
ABSENCES = "absences.csv"
CRASHES = "cluster.failures.mean_time_s=0.2 cluster.failures.downtime_s=0.05 cluster.failures.detection_s=0.01"


def count_steps(run):
    return run.commits.groupby("worker")["steps"].sum().tolist()


@pytest.mark.parametrize("width", [1, 8])
@pytest.mark.parametrize(
    "overrides",
    [
        "optimizer=softsync",
        "optimizer=ssp optimizer.bound=1",
        "optimizer=ringmaster optimizer.threshold=2",
        f"optimizer=averaging {CRASHES} launcher.on_worker_loss=continue",
        f"optimizer=fedavg clients.share=0.5 {CRASHES} launcher.on_worker_loss=continue",
        f"optimizer=scaffold cluster.failures.trace={ABSENCES}",
        "optimizer=diloco quorum.size=4",
        f"optimizer=downpour {CRASHES}",
        f"optimizer=dpsgd {CRASHES}",
        "optimizer=adpsgd",
        "optimizer=hierarchical cluster.network.group_size=2",
        "optimizer=halos cluster.network.group_size=2",
    ],
)
def test_every_worker_takes_the_rest_of_its_steps(tmp_path, monkeypatch, overrides, width):
    monkeypatch.chdir(tmp_path)
    (tmp_path / ABSENCES).write_text("worker,start_round,end_round\n0,2,12\n1,5,8\n2,9,11\n")
    monkeypatch.setattr(checkpoints, "KEPT", 100)
    before = distopt.run(TASK, overrides, f"launcher.width={width}", output=tmp_path)
    folder = before.folder
    kept, steps = before.commits, count_steps(before)
    (folder / "summary.json").unlink()
    checkpoints.forget(folder, after=before.summary["updates"] // 2)
    date_back(folder, "0.11")
    config = yaml.safe_load((folder / "config.yaml").read_text())
    config["cluster"]["step"] |= {"spread": 0.1, "seconds": 0.013}
    (folder / "config.yaml").write_text(yaml.safe_dump(config))

    run = distopt.run(resume=folder)
    assert run.status == "done", run.info["reason"]
    kept = kept[: len(kept) - run.info["resumed"][0]["lost_commits"]]
    assert len(kept)
    assert run.commits[: len(kept)].equals(kept)
    assert run.commits["time_s"].is_monotonic_increasing
    assert count_steps(run) == steps
    assert main(["replay", str(folder)]) == 0
