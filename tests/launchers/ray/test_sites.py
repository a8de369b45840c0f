"""Ray on machines with a proxy, without a shared home, or with little memory."""

import os
from unittest.mock import patch

import jax
import pytest

from distopt.config import compose, validate
from distopt.errors import ConfigError
from distopt.launchers.ray.actor_memory import check_actors
from distopt.launchers.ray.hosts import local_cluster
from distopt.launchers.ray.transport import collective
from distopt.training.building import build


@pytest.mark.parametrize(
    ("variables", "address", "exempt"),
    [
        ({}, "127.0.0.1:80", "127.0.0.1"),
        ({"no_proxy": "localhost"}, "[::1]:80", "localhost,::1"),
        ({"no_proxy": "localhost", "no_grpc_proxy": "node"}, "127.0.0.2:80", "node,127.0.0.2"),
    ],
)
def test_a_process_joins_its_group_without_proxy_and_persistent_cache(variables, address, exempt):
    with (
        patch.dict(os.environ, variables, clear=True),
        patch.object(jax.config, "update") as update,
        patch.object(jax.distributed, "initialize", side_effect=TimeoutError),
    ):
        with pytest.raises(TimeoutError):
            collective.join_processes(address, 0, 2, 1, 1)
        assert dict(os.environ)["no_grpc_proxy"] == exempt
    update.assert_any_call("jax_enable_compilation_cache", False)


@pytest.mark.slow
def test_a_small_machine_starts_fewer_actors(monkeypatch):
    def check(free_bytes, *overrides):
        monkeypatch.setattr(local_cluster, "read_free_memory", lambda: int(free_bytes))
        return check_actors(build(validate(compose(["workers=16", *overrides]))), 16)

    assert check(4e9) == []
    assert check(2.1e9)[0].startswith("only 8 of 16 worker actors start")
    with pytest.raises(ConfigError, match="no room for 16 worker actors"):
        check(2.1e9, "launcher.workers_per_actor=1")


@pytest.mark.slow
@pytest.mark.ray
def test_a_local_cluster_keeps_nccl_on_loopback_and_offers_only_working_gpus(monkeypatch):
    monkeypatch.delenv("NCCL_SOCKET_IFNAME", raising=False)
    with local_cluster.started(1, 100 * 2**20, gpus=["1"]) as ray:
        variables = ray.get(ray.remote(num_gpus=1)(lambda: dict(os.environ)).remote())
    assert (variables["NCCL_SOCKET_IFNAME"], variables["CUDA_VISIBLE_DEVICES"]) == ("lo", "1")
