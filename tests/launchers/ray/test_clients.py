"""Sampled clients with a state, on real processes: nothing that happens to these changes a round."""

import signal

import numpy as np
import pytest

import distopt
from distopt.runs import results
from scripts.tools.processes import Launched
from tests.launchers.ray.recovery import has_recovered, last_checkpoint
from tests.launchers.ray.replays import run_here
from tests.launchers.ray.threads import command
from tests.launchers.records import assert_complete

pytestmark = [pytest.mark.slow, pytest.mark.ray]

TASK = ["optimizer=scaffold", "local=momentum", "local.learning_rate=0.01", "model=logistic", "batch_size=4"]
TASK += ["workers=40", "dataset.partition=dirichlet", "clients.share=0.1", "clients.epochs=2", "epochs=120"]
TASK += ["clients.weighting=samples", "evaluate.points=3", "evaluate.clients=true"]


@pytest.mark.shared_actors
def test_a_killed_worker_and_a_resumed_run_end_where_simulation_does(tmp_path):
    folder = tmp_path / "results" / "run"
    words = ["run", *TASK, "name=run", "checkpoint.every=10", "launcher.on_worker_loss=replace"]
    with Launched(*words, cwd=tmp_path) as launched:
        launched.wait_for(lambda: last_checkpoint(folder) > 0)
        launched.workers()[-1].kill()
        launched.wait_for(lambda: has_recovered(folder))
        launched.process.send_signal(signal.SIGTERM)
        launched.end()
    assert results.load(folder).status == "interrupted"
    ended = run_here(words, cwd=tmp_path)
    assert ended.returncode == 0, ended.stderr
    real = distopt.load(folder)
    assert (real.status, real.summary["updates"], len(real.info["resumed"])) == ("done", 600, 1)
    assert "replaced" in set(real.events["kind"])
    assert sum(len(actor["workers"]) for actor in real.info["actors"]) == 4
    assert_complete(real.commits, 4)
    simulated = distopt.run([*TASK, "launcher=sim", "launcher.width=1", f"output={tmp_path}"])
    columns = ["update", "client", "steps", "bytes_up"]
    assert real.commits[columns].equals(simulated.commits[columns])
    centers = real.commits["bytes_down"] / simulated.commits["bytes_down"]
    assert set(centers) == {1, 2}, "each worker of the replaced actor has fetched one"
    with np.load(folder / "model.npz") as ours, np.load(simulated.folder / "model.npz") as theirs:
        for name in ours.files:
            np.testing.assert_allclose(ours[name], theirs[name], atol=1e-5)
    assert (folder / "clients.csv").is_file()
    replayed = command("replay", str(folder), cwd=tmp_path)
    assert replayed.stdout.startswith("identical"), replayed.stdout + replayed.stderr
