"""The group `topology`: every name builds, and what makes no graph is refused in one line."""

from importlib import resources
from pathlib import Path
from typing import Any

import pytest
import yaml

from distopt import config
from distopt.config import combine, compose, validate
from distopt.errors import ConfigError
from distopt.topologies import GRAPHS, NONE, build


def packaged(name: str) -> dict[str, Any]:
    """The settings of a file in `conf/topology`."""
    return yaml.safe_load(resources.files("distopt.conf").joinpath(f"topology/{name}.yaml").read_text())


def test_every_topology_has_a_yaml_that_builds() -> None:
    assert {*GRAPHS, NONE} == set(config.choices("topology"))
    for name in GRAPHS:
        topology = build(packaged(name), 8, 0)
        assert topology is not None
        assert topology.name == name
        assert topology.connected()
    assert build(packaged(NONE), 8, 0) is None


@pytest.mark.parametrize(
    ("settings", "workers", "told"),
    [
        ({"name": "ring"}, 1, "one worker has no neighbours; set workers >= 2"),
        ({"name": "ring"}, "two", "workers=two must be a whole number >= 1"),
        ({"name": "ring"}, 5000, "at most 4096 workers have a topology"),
        ({"name": "ring", "rows": 2}, 4, "got an unexpected keyword argument 'rows'"),
        ({"name": "torus"}, 7, "a prime number of workers makes a torus of one row; set topology=ring"),
        ({"name": "torus", "rows": 5}, 12, "rows=5 leaves no full grid; set one of 2, 3, 4, 6, or null"),
        ({"name": "torus", "rows": 1}, 12, "rows=1 must be a whole number >= 2 or null"),
        ({"name": "hypercube"}, 6, "no power of two; set workers=4 or 8, or topology=exponential"),
        ({"name": "hypercube"}, 243, "no power of two; set workers=128 or 256, or topology=exponential"),
        ({"name": "regular"}, 4, "missing a required argument: 'degree'"),
        ({"name": "regular", "degree": 4}, 4, "degree=4: a worker has at most 3 neighbours"),
        ({"name": "regular", "degree": 3}, 5, "degree=3: workers times degree must be even, each edge has two ends"),
        ({"name": "regular", "degree": 1}, 6, "degree=1: pairs are not connected; set degree >= 2, or topology=pairs"),
        ({"name": "random", "probability": 0}, 8, "probability=0 must be a number > 0 and <= 1 or null"),
        (
            {"name": "random", "probability": 0.01},
            16,
            "probability=0.01: draws no connected graph in 100 tries; set a larger one than ln(n)/n = 0.173",
        ),
    ],
)
def test_what_makes_no_graph_is_refused(settings: dict[str, Any], workers: Any, told: str) -> None:
    with pytest.raises(ConfigError) as caught:
        build(settings, workers, 0)
    assert str(caught.value) == f"topology={settings['name']} workers={workers}: {told}"


def test_a_name_that_is_no_topology() -> None:
    with pytest.raises(ConfigError, match=r"topology\.name=circle: no such topology; choose from none, ring, path"):
        build({"name": "circle"}, 4, 0)


@pytest.mark.slow
def test_an_optimizer_with_a_server_has_no_topology() -> None:
    with pytest.raises(ConfigError) as caught:
        validate(compose(["optimizer=adag", "topology=torus"]))
    assert caught.value.problems == [
        "topology=torus optimizer=adag: it uses a parameter server and is not decentralized; leave topology out"
    ]


@pytest.mark.slow
def test_an_optimizer_without_a_server_has_one() -> None:
    with pytest.raises(ConfigError) as caught:
        validate(compose(["optimizer=dpsgd", "topology=none"]))
    assert caught.value.problems == [
        "topology=none optimizer=dpsgd: it is decentralized; set topology=ring or another one"
    ]


EXPERIMENT = """# @package _global_
# an experiment that chooses another one
defaults:
  - override /optimizer: dpsgd
  - override /topology: star
"""


@pytest.mark.slow
def test_an_optimizer_chooses_its_topology_and_whoever_starts_the_run_another_one(tmp_path: Path) -> None:
    (tmp_path / "experiment").mkdir()
    (tmp_path / "experiment" / "mine.yaml").write_text(EXPERIMENT)

    def chosen(*overrides: str) -> list[str]:
        return [run.config.topology.name for run in combine(overrides, str(tmp_path))]

    assert chosen("optimizer=adag,dpsgd") == ["none", "ring"]
    assert chosen("topology=ring,torus", "optimizer=dpsgd") == ["ring", "torus"]
    assert chosen("experiment=mine") == ["star"]
    assert compose(["optimizer=dpsgd"]).optimizer.name == "dpsgd"
