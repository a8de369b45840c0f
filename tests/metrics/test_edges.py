"""Who sent how much to whom: the same bytes as in the commits, along the edges of the topology."""

from pathlib import Path

import numpy as np
import pandas as pd
import pytest

import distopt
from distopt import topologies
from distopt.metrics.edges import edges
from distopt.rules.peering import Peering
from distopt.runs.results import Run

SMALL = ["model=rosenbrock", "dataset=none", "epochs=null"]


def run(folder: Path, *overrides: str, launcher: str = "sim") -> Run:
    uneven = ["cluster.step.law=exponential"] if launcher == "sim" else []
    return distopt.run([f"launcher={launcher}", *SMALL, *uneven, f"output={folder}", *overrides])


def table(found: Run) -> pd.DataFrame:
    assert found.peering is not None
    return edges(found.commits, found.peering)


def rounds(peering: Peering, who: list[list[int]], size: int = 10) -> pd.DataFrame:
    """Return commits of rounds in which the workers `who` take part, with the bytes that a launcher records."""
    found = []
    for number, workers in enumerate(who, start=1):
        sent, received = peering.messages(peering.heard(number, workers))
        told = {"update": number, "worker": workers, "bytes_up": size * sent, "bytes_down": size * received}
        found.append(pd.DataFrame(told))
    return pd.concat(found)


@pytest.mark.parametrize(
    ("name", "workers"), [("ring", 8), ("torus", 6), ("star", 5), ("one_peer", 6), ("exponential", 8), ("pairs", 7)]
)
@pytest.mark.parametrize(("lag", "whole"), [(0, None), (2, 3)])
def test_every_round_sends_along_the_edges_of_its_graph(name: str, workers: int, lag: int, whole: int | None) -> None:
    topology = topologies.build({"name": name}, workers, seed=3)
    assert topology is not None
    peering, everybody = Peering(topology, lag=lag, whole=whole), list(range(workers))
    present = [everybody] * 7 + [everybody[:-2]] * 4
    commits, expected = rounds(peering, present), np.zeros((workers, workers), int)
    for number, there in enumerate(present, start=1):
        if number > lag:
            for sender, receivers in peering.hearers(number - lag, there).items():
                expected[sender, receivers] += 1
    found = edges(commits, peering)
    senders, receivers = np.nonzero(expected)
    assert found["sender"].tolist() == senders.tolist()
    assert found["receiver"].tolist() == receivers.tolist()
    assert found["messages"].tolist() == expected[senders, receivers].tolist()
    assert (found["bytes"] == 10 * found["messages"]).all()
    assert found["bytes"].sum() == commits["bytes_up"].sum() == commits["bytes_down"].sum()


def test_messages_of_different_sizes_are_those_of_their_senders() -> None:
    topology = topologies.build({"name": "path"}, 3, seed=0)
    assert topology is not None
    commits = pd.DataFrame({"update": 1, "worker": [0, 1, 2], "bytes_up": [5, 14, 9], "bytes_down": 0})
    found = edges(commits, Peering(topology))
    assert found[["sender", "receiver", "bytes"]].to_numpy().tolist() == [[0, 1, 5], [1, 0, 7], [1, 2, 7], [2, 1, 9]]


def test_a_meeting_sends_both_ways_and_nobody_met_sends_nothing() -> None:
    topology = topologies.build({"name": "complete"}, 3, seed=0)
    assert topology is not None
    who = {"update": [1, 2, 3], "worker": [0, 2, 1], "partner": [2, 0, -1]}
    commits = pd.DataFrame(who | {"bytes_up": [4, 4, 0], "bytes_down": [6, 4, 0]})
    found = edges(commits, Peering(topology, meetings=True))
    assert found.to_numpy().tolist() == [[0, 2, 2, 8], [2, 0, 2, 10]]


def test_without_commits_there_are_no_edges() -> None:
    topology = topologies.build({"name": "ring"}, 3, seed=0)
    assert topology is not None
    for meetings in (False, True):
        commits = pd.DataFrame({name: [] for name in ("update", "worker", "bytes_up", "bytes_down")})
        found = edges(commits, Peering(topology, meetings=meetings))
        assert found.empty
        assert found["bytes"].sum() == 0


@pytest.mark.slow
@pytest.mark.parametrize("width", ["launcher.width=8", "launcher.width=1"])
def test_a_run_sends_what_it_records(tmp_path: Path, width: str) -> None:
    unequal = ["workers=6", "steps=9", "optimizer.window=2"]
    found = run(tmp_path, "optimizer=dpsgd", "topology=one_peer", *unequal, width)
    sent = table(found)
    assert sent["bytes"].sum() == found.summary["bytes_up"] == found.summary["bytes_down"] > 0
    trace = f"launcher.trace={found.folder}"
    again = run(tmp_path, "optimizer=dpsgd", "topology=one_peer", *unequal, trace, launcher="replay")
    assert table(again).equals(sent)


@pytest.mark.slow
def test_meetings_of_a_run_send_what_it_records(tmp_path: Path) -> None:
    found = run(tmp_path, "optimizer=adpsgd", "topology=ring", "workers=5", "stop.updates=40")
    sent = table(found)
    assert sent["bytes"].sum() == found.summary["bytes_up"] + found.summary["bytes_down"] > 0
    assert sent["messages"].sum() == 2 * (found.commits["partner"] >= 0).sum()
    apart = (sent["sender"] - sent["receiver"]) % 5
    assert set(apart) <= {1, 4}


@pytest.mark.slow
@pytest.mark.threads
@pytest.mark.parametrize("overrides", [["optimizer=dpsgd", "topology=star"], ["optimizer=adpsgd", "topology=ring"]])
def test_real_workers_send_what_is_recorded(tmp_path: Path, overrides: list[str]) -> None:
    found = run(tmp_path, *overrides, "workers=3", "stop.updates=20", launcher="ray")
    sent, recorded = table(found)["bytes"].sum(), found.summary
    both = recorded["bytes_up"] + recorded["bytes_down"]
    assert sent == (both / 2 if found.in_rounds else both) > 0
