"""Several parameter servers, each with a part of the parameters, on real processes."""

from pathlib import Path

import numpy as np
import pytest

import distopt
from distopt.errors import ConfigError
from tests.launchers.ray.threads import command
from tests.launchers.records import assert_complete, staleness_from_order
from tests.marks import threads

pytestmark = [pytest.mark.slow, pytest.mark.ray]

SETTINGS = ["launcher=ray", "workers=3", "epochs=12", "evaluate.points=4", "optimizer.window=5", "model=logistic"]


@pytest.mark.parametrize(
    "settings",
    [
        ("optimizer=adag", "launcher.servers=3", "stop.loss=1e-9"),  # so that somebody evaluates during training
        threads(("optimizer=aeasgd", "launcher.servers=2")),
        threads(("optimizer=diloco", "launcher.servers=2")),
        threads(("optimizer=downpour", "optimizer.fetch=2", "launcher.servers=2")),
    ],
)
@pytest.mark.shared_actors
def test_shards_replay_exactly_and_agree_with_one_server(settings: tuple[str, ...], tmp_path: Path) -> None:
    run = distopt.run([*SETTINGS, *settings, f"output={tmp_path}"])
    assert run.status == "done"
    assert_complete(run.commits, workers=3)
    assert run.commits["steps"].sum() == run.info["local_steps"]
    assert len(run.info["placement"]["shards"]) == run.config["launcher"]["servers"] - 1
    told = command("replay", str(run.folder), cwd=tmp_path)
    assert told.stdout.startswith("identical"), told.stdout + told.stderr
    run.commits.to_csv(tmp_path / "order.csv")  # which does not tell the servers
    launcher = {"name": "replay", "trace": str(tmp_path / "order.csv")}
    single = distopt.run({**run.config, "launcher": launcher, "name": "single"})
    for name, weights in run.params.items():
        np.testing.assert_allclose(single.params[name], weights, rtol=0, atol=1e-6)


@pytest.mark.threads
def test_each_server_may_have_an_order_of_its_own_which_is_recorded_and_repeated(tmp_path: Path) -> None:
    several = ["optimizer=dynsgd", "launcher.servers=2", "launcher.consistency=per_shard", "stop.updates=40"]
    run = distopt.run([*SETTINGS, *several, f"output={tmp_path}"])
    assert run.status == "stopped"
    assert sorted(run.commits["update_1"]) == run.commits["update"].tolist() == list(range(1, 41))
    own = run.commits.sort_values("update_1").assign(update=lambda rows: rows["update_1"])
    assert own["staleness_1"].tolist() == staleness_from_order(own)
    told = command("replay", str(run.folder), cwd=tmp_path)
    assert told.returncode == 0, told.stdout + told.stderr


@pytest.mark.parametrize(
    ("settings", "words"),
    [
        (
            ["optimizer=adag", "optimizer.form=norm"],
            "all parameters at once, as for a norm; set launcher.servers=1",
        ),
        (["compression=both"], "topk compresses its messages as a whole, and shards take int8 or bf16"),
        (["optimizer=synchronous", "local.clip_norm=1", "compression=int8"], "needs whole arrays at the server"),
        (["optimizer=dpsgd"], "decentralized training has no server"),
        (["launcher.on_worker_loss=continue"], "set launcher.on_worker_loss=fail"),
        (["launcher.consistency=per_shard", "on_bad_commit=drop"], "set launcher.consistency=snapshot"),
        (["model=logistic", "launcher.servers=1000"], "the model has 650 parameters"),
    ],
)
def test_what_several_servers_cannot_do_is_refused_before_training(settings: list[str], words: str) -> None:
    with pytest.raises(ConfigError, match=words):
        distopt.run(["launcher=ray", "workers=3", "launcher.servers=2", *settings])
