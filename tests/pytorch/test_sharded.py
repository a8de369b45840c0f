"""The frozen weights of a converted model over several devices."""

import pytest

from tests.launchers.four_devices import four_devices
from tests.launchers.shard_shapes import watch_shards

pytestmark = pytest.mark.slow

NET = """
from torch import nn

def net():
    return nn.Sequential(nn.Flatten(), nn.Linear(64, 100).requires_grad_(False), nn.ReLU(), nn.Linear(100, 10))
"""


def test_no_device_holds_whole_frozen_weights(tmp_path):
    (tmp_path / "net.py").write_text(NET)
    with four_devices() as call:
        overrides = f"model={tmp_path}/net.py:net model.sharding=fsdp output={tmp_path}"
        assert call(watch_shards, overrides, [(100, 64)]) == {(50, 64)}
