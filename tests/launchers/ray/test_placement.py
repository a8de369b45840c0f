"""Where actors may be: what a strategy promises, whether it can be had, and what other nodes must have installed."""

from typing import Any

import pytest

from distopt.errors import ConfigError, DistoptError
from distopt.launchers.ray.hosts.layout import Layout
from distopt.launchers.ray.hosts.placement import Placement, require_room
from distopt.launchers.ray.hosts.versions import difference, installed


def nodes(*cpus: float, alive: bool = True) -> list[dict[str, Any]]:
    """What Ray tells of nodes."""
    return [{"Alive": alive, "Resources": {"CPU": count}} for count in cpus]


def actors(number: int) -> Layout:
    return Layout([[worker] for worker in range(number)], cpus=2, gpus=0)


@pytest.mark.parametrize(
    ("strategy", "workers"),
    [("PACK", "ab"), ("SPREAD", "aa"), ("STRICT_PACK", "bb"), ("STRICT_SPREAD", "ab"), ("STRICT_PACK", "b")],
)
def test_promises_that_are_kept(strategy: str, workers: str) -> None:
    Placement(strategy, "a", "a", list(workers)).check()


@pytest.mark.parametrize(
    ("placement", "words"),
    [
        (Placement("PACK", "a", "b", ["a"]), "the server is on node b instead of the driver's, a"),
        (Placement("STRICT_PACK", "a", "a", ["a", "b", "a"]), "3 worker actors are on 2 nodes instead of 1"),
        (Placement("STRICT_SPREAD", "a", "a", ["a", "b", "a"]), "3 worker actors are on 2 nodes instead of 3"),
    ],
)
def test_promises_that_are_broken_end_the_run(placement: Placement, words: str) -> None:
    with pytest.raises(DistoptError, match=words):
        placement.check()


@pytest.mark.parametrize(
    ("strategy", "found"),
    [
        ("PACK", nodes(1, 3)),
        ("SPREAD", nodes(1, 3)),
        ("STRICT_PACK", nodes(0, 6)),
        ("STRICT_SPREAD", nodes(0, 2, 2, 2)),
    ],
)
def test_room_that_there_may_be(strategy: str, found: list[dict[str, Any]]) -> None:
    require_room(strategy, actors(3), found)


@pytest.mark.parametrize(
    ("strategy", "found", "words"),
    [
        ("STRICT_PACK", nodes(4, 5), "3 worker actors need 1 node with 6 CPU, the cluster has 0 of 2"),
        ("STRICT_SPREAD", nodes(1, 2, 9), "3 worker actors need 3 nodes with 2 CPU, the cluster has 2 of 3"),
        ("STRICT_SPREAD", nodes(9, 9) + nodes(9, alive=False), "the cluster has 2 of 2: .*launcher.placement=SPREAD"),
    ],
)
def test_room_that_there_cannot_be(strategy: str, found: list[dict[str, Any]], words: str) -> None:
    with pytest.raises(ConfigError, match=words):
        require_room(strategy, actors(3), found)


def test_nodes_with_other_versions_are_told_apart() -> None:
    here = installed()
    assert difference(here, dict(here)) is None
    assert difference(here, here | {"jax": "0.1"}) == f"jax 0.1 instead of {here['jax']}"
    other = {name: text for name, text in here.items() if name != "flax"} | {"Python": "2.7"}
    assert difference(here, other) == f"Python 2.7 instead of {here['Python']}, flax none instead of {here['flax']}"
