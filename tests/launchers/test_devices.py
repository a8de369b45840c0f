"""Replicas over several devices, here parts of a CPU, against replicas on one; each time in a process of its own."""

import json
import os
import subprocess
import sys
from pathlib import Path

import numpy as np
import pytest

from distopt.runs import results
from scripts.tools.processes import LIMIT_S

pytestmark = pytest.mark.slow

RUN = ["workers=2", "batch_size=8", "epochs=null", "steps=6", "optimizer.window=3", "evaluate.points=1"]
FAST = ["local=momentum", "local.learning_rate=0.05"]  # Adam would make steps of rounding errors where a gradient is 0
MODELS = {
    "mlp": ["model.hidden=[64]", "model.norm=batch", "local.clip_norm=0.5", "local.max_norm=0.8"],
    "apart": ["model.hidden=[64]", "dataset.resident=false"],
    "resnet": ["model=resnet", "model.norm=batch", "local.clip_norm=0.5"],
    "gpt": ["model=gpt", "dataset=pydoc", "dataset.context=16", "model.width=32", "model.dropout=0.1"],
}
SPLIT = {  # what the first of two devices holds of some arrays
    ("mlp", "fsdp"): {"Dense_0/kernel": [32, 64], "Dense_0/bias": [64]},
    ("mlp", "tensor"): {"Dense_0/kernel": [32, 64]},
    ("gpt", "fsdp"): {"layer0/Dense_0/kernel": [32, 48], "layer0/Dense_3/kernel": [64, 32], "positions": [16, 32]},
    ("gpt", "tensor"): {"layer0/Dense_0/kernel": [32, 48], "layer0/Dense_3/kernel": [64, 32]},
    ("resnet", "fsdp"): {"Block_1/Conv_1/kernel": [3, 3, 16, 32], "Block_0/Conv_0/kernel": [3, 3, 8, 16]},
}


def train(folder: Path, *runs: list[str]) -> list[dict[str, list[int]]]:
    """Carry out runs in a fresh process, and return what the first device held in each."""
    command = [sys.executable, "-m", "tests.launchers.over_devices", str(folder), json.dumps(runs)]
    ended = subprocess.run(command, capture_output=True, text=True, check=False, timeout=LIMIT_S)
    assert ended.returncode == 0, ended.stderr
    return json.loads(ended.stdout.splitlines()[-1])


def center(folder: Path) -> dict[str, np.ndarray]:
    with np.load(folder / "model.npz") as arrays:
        return dict(arrays)


def close(a: Path, b: Path) -> None:
    """Compare centers; no rounding error moves an array by more than 1e-4 of its norm."""
    one, other = center(a), center(b)
    assert one.keys() == other.keys()
    for name, array in one.items():
        assert np.linalg.norm(array - other[name]) <= 1e-4 * np.linalg.norm(array) + 1e-5, name


@pytest.mark.parametrize(
    ("model", "sharding", "optimizer"),
    [
        ("mlp", "fsdp", "adag"),
        ("mlp", "none", "adag"),
        ("mlp", "tensor", "eamsgd"),  # pulls the center before its commit
        ("mlp", "fsdp", "dpsgd"),  # has no server
        ("mlp", "fsdp", "zealous"),  # its windows end when the server is free
        ("apart", "fsdp", "adag"),
        ("gpt", "fsdp", "adag"),
        ("gpt", "tensor", "adag"),
        ("resnet", "fsdp", "adag"),
        ("resnet", "tensor", "downpour"),
    ],
)
def test_replicas_over_two_devices_agree_with_one_and_repeat_their_bits(
    tmp_path: Path, model: str, sharding: str, optimizer: str
) -> None:
    given = [*RUN, *FAST, f"optimizer={optimizer}", *MODELS[model]]
    over = [*given, "launcher.devices_per_worker=2", f"model.sharding={sharding}"]
    held, _, _ = train(tmp_path, over, over, given)
    for name, shape in SPLIT.get((model, sharding), {}).items():
        assert held[name] == shape
    close(tmp_path / "run0", tmp_path / "run2")
    one, again = center(tmp_path / "run0"), center(tmp_path / "run1")
    assert all(np.array_equal(one[name], again[name]) for name in one)
    assert results.load(tmp_path / "run0").config["launcher"]["devices_per_worker"] == 2


RESUMED = """
from tests.launchers.checkpointed import FAILING, train

over = ["model=mlp", "launcher.devices_per_worker=2", "model.sharding=fsdp", "workers=3", "stop.updates=20", *FAILING]
commits, _, taken, outcome = train(over)
rows, _, start = taken[0]
later, _, _, end = train(over, start)
assert repr(later) == repr(commits[rows:])
assert all(end.center[name].tobytes() == array.tobytes() for name, array in outcome.center.items())
"""


def test_a_checkpoint_leads_to_the_same_end() -> None:
    given = os.environ | {"JAX_NUM_CPU_DEVICES": "2"}
    ended = subprocess.run([sys.executable, "-c", RESUMED], env=given, capture_output=True, text=True, timeout=LIMIT_S)
    assert ended.returncode == 0, ended.stderr


def command(*arguments: str, folder: Path) -> subprocess.CompletedProcess[str]:
    return subprocess.run(
        [sys.executable, "-m", "distopt", *arguments],
        cwd=folder,
        capture_output=True,
        text=True,
        check=False,
        timeout=LIMIT_S,
    )


@pytest.mark.ray
def test_a_run_of_real_workers_over_two_devices_each_is_repeated_bit_by_bit(tmp_path: Path) -> None:
    given = [*RUN, *FAST, *MODELS["mlp"], "launcher.devices_per_worker=2", "model.sharding=fsdp"]
    more = ["launcher.cpus_per_actor=0.25", "output=.", "name=run", "steps=30"]
    ended = command("run", *given, *more, folder=tmp_path)
    assert ended.returncode == 0, ended.stderr
    actors = results.load(tmp_path / "run").info["actors"]
    assert [(actor["workers"], actor["devices"]) for actor in actors] == [([0], 2), ([1], 2)]
    replayed = command("replay", "run", folder=tmp_path)
    assert replayed.returncode == 0, replayed.stdout + replayed.stderr


def test_a_process_that_has_begun_with_fewer_devices_says_how_to_get_more(tmp_path: Path) -> None:
    code = (
        "import distopt, jax; jax.device_count(); "
        "distopt.run(['launcher=sim', 'launcher.devices_per_worker=3', 'steps=1', 'epochs=null'])"
    )
    ended = subprocess.run([sys.executable, "-c", code], cwd=tmp_path, capture_output=True, text=True, timeout=LIMIT_S)
    assert "set 1, or start Python with JAX_NUM_CPU_DEVICES=3 for as many virtual CPU devices" in ended.stderr
    assert not list(tmp_path.iterdir())
