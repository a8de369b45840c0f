"""Workers of several actors before they start: counts, resources, places, memory, and what is refused."""

import json

import pytest

from distopt.cli import main
from distopt.cluster.calibrate import line
from distopt.errors import ConfigError
from distopt.launchers.ray.footprint import ACTOR
from distopt.launchers.ray.hosts.layout import Layout, unused
from distopt.launchers.ray.hosts.placement import assign_bundles, plan_bundles, require_room
from tests.launchers.ray.layouts import planned

TEAMS = {"devices_per_worker": 8, "actors_per_worker": 2}


def list_nodes(*gpus):
    return [{"Alive": True, "Resources": {"CPU": 16, "GPU": count}} for count in gpus]


def make_layout(workers, team_size):
    return Layout([[worker] for worker in range(workers)], cpus=1, gpus=1, team_size=team_size)


def test_the_actors_of_a_worker_divide_its_gpus_and_evaluate_on_them(monkeypatch):
    layout = planned(monkeypatch, 3, 16, 32, **TEAMS)
    assert (layout.hosted, layout.actors, layout.gpus) == ([[0], [1], [2]], 6, 4)
    assert layout.evaluates_on_worker, "a spare actor would have only half of the devices"
    assert unused(layout, None, 32, ())[0].startswith("workers use 24 of 32 GPUs")


@pytest.mark.parametrize(
    ("settings", "gpus", "message"),
    [
        ({"actors_per_worker": 3}, 32, "=3: must divide launcher.devices_per_worker=8.* launcher.devices_per_worker=9"),
        ({"devices_per_worker": 1}, 32, "=2: must divide launcher.devices_per_worker=1.*devices_per_worker=2$"),
        ({}, 20, r"3 workers in 6 actors need 6 CPU \+ 24 GPU, there are 16 CPU \+ 20 GPU.*actors_per_worker"),
        ({"gpus_per_actor": 8}, 64, "gpus_per_actor=8: an actor needs a GPU for each device"),
    ],
)
def test_counts_that_do_not_fit_are_named(monkeypatch, settings, gpus, message):
    with pytest.raises(ConfigError, match=message):
        planned(monkeypatch, 3, 16, gpus, **TEAMS | settings)


def test_enough_gpus_on_nodes_that_are_too_small_are_refused(monkeypatch):
    layout = planned(monkeypatch, 1, 48, 11, **TEAMS)
    require_room("PACK", layout, list_nodes(4, 4, 3))
    with pytest.raises(ConfigError, match=r"need 2 actors with 1 CPU \+ 4 GPU each, and the 3 nodes have room for 1"):
        require_room("PACK", layout, list_nodes(5, 3, 3))
    alone = planned(monkeypatch, 1, 48, 11, devices_per_worker=8)
    with pytest.raises(ConfigError, match=r"actors_per_worker=1: .* 8 GPU each.* room for 0.*over more actors"):
        require_room("PACK", alone, list_nodes(4, 4, 3))
    with pytest.raises(ConfigError, match=r"2 worker actors need 2 nodes"):
        require_room("STRICT_SPREAD", layout, list_nodes(11))


@pytest.mark.parametrize(
    ("strategy", "gpus", "bundles"),
    [
        ("PACK", (3, 3), [2, 2]),
        ("SPREAD", (8,), [2, 2]),
        ("PACK", (3, 1), [2, 1, 1]),
        ("PACK", (1, 1, 1, 1), [1, 1, 1, 1]),
        ("STRICT_SPREAD", (2, 2, 2, 2), [1, 1, 1, 1]),
    ],
)
def test_a_team_is_reserved_on_one_node_where_it_fits(strategy, gpus, bundles):
    assert plan_bundles(strategy, make_layout(2, team_size=2), list_nodes(*gpus)) == bundles


def test_teams_that_are_split_span_few_nodes():
    nodes = ["e", *"abcdabcd"]
    teams = assign_bundles([4, *[1] * 8], nodes, team_size=4)
    assert ["".join(nodes[bundle] for bundle in team) for team in teams] == ["eeee", "aabb", "ccdd"]
    assert assign_bundles([1, 1], "ba", team_size=1) == [[0], [1]]


@pytest.mark.slow
def test_a_node_needs_the_memory_of_its_actors(capsys):
    def predict(nodes, actors):
        overrides = [
            "workers=2",
            "model.hidden=[4096]",
            "model.sharding=fsdp",
            "launcher.devices_per_worker=4",
            "local=adam",
        ]
        options = ["--memory", "--format=json", f"--nodes={nodes}"]
        assert main(["predict", *overrides, f"launcher.actors_per_worker={actors}", *options]) == 0
        return json.loads(capsys.readouterr().out)

    whole, divided = predict(nodes=4, actors=1), predict(nodes=4, actors=2)
    parts = divided["memory"]["worker"]
    assert (parts["runtime"], parts["gathered"]) == (2 * ACTOR, 4 * (75 * 4096 + 10))
    on_devices = sum(size for part, size in parts.items() if part not in ("runtime", "gathered", "slots", "shared"))
    assert divided["memory_node"] == pytest.approx(whole["memory_node"] - on_devices / 2 + parts["gathered"], abs=2)
    whole, together = predict(nodes=2, actors=1), predict(nodes=2, actors=2)
    assert together["memory_node"] == whole["memory_node"] + ACTOR + parts["gathered"], "only the leader gathers"


def test_calibration_takes_the_lines_of_leaders():
    measured = {"line": dict.fromkeys(("up", "down"), ((1e6, 1.0), (2e6, 2.0), (4e6, 4.0)))}
    assert line([measured | {"rank": 0}, {"rank": 1, "line": None}]) == line([measured]) is not None
