"""Features in the modes with several servers or none, on real processes: each run equals its replay by one server."""

import numpy as np
import pytest

import distopt
from tests.launchers.ray.threads import command
from tests.launchers.records import assert_complete
from tests.marks import threads

pytestmark = [pytest.mark.slow, pytest.mark.ray]

TASK = (
    "launcher=ray workers=3 launcher.cpus_per_actor=0.5 epochs=6 model.hidden=[16] optimizer.window=4 evaluate.points=3"
)
SHARDS, REDUCED = "optimizer=diloco launcher.servers=2", "optimizer=diloco launcher.exchange=allreduce"
# SGD, as Adam amplifies the rounding of sums where batch normalisation makes a gradient 0
KEPT = "evaluate.average=ema evaluate.decay=0.9 model.norm=batch model.statistics=average local=sgd"


def replayed(tmp_path, settings):
    run = distopt.run([*TASK.split(), *settings.split(), f"output={tmp_path}"])
    assert run.status == "done", run.info["reason"]
    assert_complete(run.commits, workers=run.config["workers"])
    told = command("replay", str(run.folder), cwd=tmp_path)
    assert told.returncode == 0, told.stdout + told.stderr
    return run


@pytest.mark.parametrize(
    "settings",
    [
        threads(f"{SHARDS} {KEPT} fragments.overlap=2"),
        f"{REDUCED} {KEPT} fragments.overlap=2 fragments.count=2 compression=randomk",
        f"{REDUCED} {KEPT} fragments.count=2 compression=bf16 clients.epochs=1",
        threads(f"optimizer=downpour launcher.servers=2 launcher.consistency=per_shard {KEPT}"),
    ],
)
def test_averages_and_statistics_are_kept_with_fragments_and_shards(tmp_path, settings):
    run = replayed(tmp_path, settings)
    with np.load(run.folder / "model.npz") as model:
        assert {name.partition("/")[0] for name in model.files} >= {"average", "state"}
    assert run.evals["average_loss"].iloc[-1] < run.evals["average_loss"].iloc[0]


@pytest.mark.parametrize(
    "settings",
    [
        "fold=median attack=sign_flip attack.attackers=[1] schedule=cosine schedule.clock=updates clients.epochs=1",
        "attack=noise attack.attackers=[1] evaluate.average=ema",
        "fold=krum attack=alie attack.attackers=[1] workers=5 launcher.cpus_per_actor=0.25",
    ],
)
def test_robust_aggregation_and_attacks_by_all_gather_equal_a_simulated_server(tmp_path, settings):
    run = replayed(tmp_path / "real", f"{REDUCED} {settings}")
    assert command("replay", str(run.folder), "--tolerance", "0", cwd=tmp_path).returncode == 0
    words = [word for word in f"{TASK} {settings}".split() if "launcher" not in word]
    served = distopt.run([*words, "launcher=sim", "optimizer=diloco", f"output={tmp_path}"])
    real, expected = (each.commits.sort_values(["update", "worker"]) for each in (run, served))
    assert list(real["attacker"]) == list(real["worker"] == 1)
    for column in {"commit_norm", "fold_distance"} & set(expected):
        np.testing.assert_allclose(real[column], expected[column], rtol=1e-2)
    assert real["bytes_up"].iloc[0] == (run.config["workers"] - 1) * expected["bytes_up"].iloc[0]


@pytest.mark.threads
def test_shards_close_an_update_at_the_leaders_grace_time(tmp_path):
    run = replayed(tmp_path, f"{SHARDS} quorum.size=1 quorum.grace=0.0005")
    assert run.commits.groupby("update").size().iloc[:-3].min() < 3


@pytest.mark.parametrize(
    ("compression", "gathered"),
    [
        ("randomk", False),
        ("bf16", True),
        ("int8", True),
        ("both", True),
        ("ef21", True),
    ],
)
def test_codes_are_summed_or_gathered_with_the_traffic_that_simulation_predicts(tmp_path, compression, gathered):
    run = replayed(tmp_path / "real", f"{REDUCED} compression={compression}")
    if gathered:
        assert command("replay", str(run.folder), "--tolerance", "0", cwd=tmp_path).returncode == 0
    share = 2 if gathered else 4 / 3  # messages per worker, of three workers
    words = [word for word in TASK.split() if "launcher" not in word] + [f"compression={compression}", "launcher=sim"]
    served = distopt.run([*words, "optimizer=diloco", f"output={tmp_path}"])
    simulated = distopt.run([*words, *REDUCED.split(), f"output={tmp_path}"])
    sent = run.commits["bytes_up"].iloc[0]
    assert sent == simulated.commits["bytes_up"].iloc[0] == np.ceil(share * served.commits["bytes_up"].iloc[0])
