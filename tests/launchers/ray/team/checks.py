"""Settings of teams, and checks of a team's run."""

import numpy as np
import pandas as pd

import distopt
from distopt.system.files.npz import read_arrays
from tests.launchers.four_devices import four_devices
from tests.launchers.ray.replays import replay
from tests.launchers.records import assert_complete

SHARDED = "launcher.devices_per_worker=2 model.sharding=fsdp epochs=null evaluate.every=2"
MLP = "model.hidden=[200] local=momentum optimizer.window=3"


def merge(*overrides):
    """Return overrides of which the last one of each key counts."""
    return list({override.partition("=")[0]: override for override in " ".join(overrides).split()}.values())


def simulate(overrides):
    return distopt.run([*overrides, "launcher=sim"]).folder


def assert_equals_simulation(run, overrides):
    """Check the final center and every evaluation, up to rounding."""
    with four_devices() as call:
        simulated = distopt.load(call(simulate, merge(overrides, f"output={run.folder.parent}")))
    center, expected = (read_arrays(each.folder / "model.npz") for each in (run, simulated))
    for name, array in expected.items():
        np.testing.assert_allclose(center[name], array, rtol=1e-4, atol=1e-5)
    pd.testing.assert_frame_equal(*(each.evals.drop(columns="time_s") for each in (run, simulated)), rtol=1e-3)


def assert_replayed(run, verdict="identical"):
    assert run.finished, run.info["reason"]
    assert_complete(run.commits, run.info["workers"])
    replayed = replay(run.folder, cwd=run.folder)
    assert replayed.stdout.startswith(verdict), replayed.stdout + replayed.stderr
