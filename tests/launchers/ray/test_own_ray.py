"""A program that has called `ray.init` itself, as in a notebook."""

import asyncio
import os

import pytest

import distopt
from distopt.errors import ConfigError
from distopt.launchers.ray.hosts import nodes

pytestmark = [pytest.mark.slow, pytest.mark.ray]


def test_its_cluster_is_used_and_left_running(tmp_path):
    address = os.environ["RAY_ADDRESS"]
    words = ["model=booth", "dataset=none", "workers=1", "steps=20", "launcher.address=null", f"output={tmp_path}"]

    async def cell():  # a notebook has an event loop running
        return distopt.run(words)

    with nodes.joined(address) as ray:
        kept, groups = ray.put("mine"), ray.util.placement_group_table().keys()
        assert asyncio.run(cell()).finished
        (used,) = [each for key, each in ray.util.placement_group_table().items() if key not in groups]
        assert used["state"] == "REMOVED"
        for same in (address, "auto"):
            with nodes.joined(same):
                pass
        with pytest.raises(ConfigError, match=r"connected to the cluster at .* ray\.shutdown"):
            nodes.joined("127.0.0.1:1").__enter__()
        assert ray.get(kept) == "mine"
