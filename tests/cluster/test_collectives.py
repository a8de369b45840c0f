"""Workers that add up their commits among themselves: seconds and bytes of each pattern, in schedule and prediction."""

import numpy as np
import pytest

from distopt.cluster import Cluster, Collective, Law, Link, Workload, predict, schedule
from distopt.cluster.collectives import PATTERNS
from distopt.errors import ConfigError
from distopt.rules.synchrony import ALL, BARRIER, Synchrony

A, B, SIZE = 1e-3, 1e-8, 1_200_000  # seconds per message, seconds per byte, bytes
LINK = Link(A, 1 / B)
NEVER = 1e-15  # seconds of a step: nothing against the exchange


def seconds(pattern, workers, size=SIZE, link=LINK, **groups):
    """The predicted time of an update of a run without compute."""
    cluster = Cluster(Law(NEVER), collective=Collective(pattern, link, **groups))
    load = Workload(workers, 1, np.full(workers, 3), BARRIER, bytes_up=size, bytes_down=size)
    return predict(cluster, load)["time_s"] / 3


def sent(pattern, workers, size=SIZE, **groups):
    return Collective(pattern, LINK, **groups).cost(range(workers), size).bytes


@pytest.mark.parametrize("workers", [2, 4, 16, 64])
def test_a_prediction_without_compute_has_the_textbook_times(workers):
    n, rounds, whole = workers, np.log2(workers), SIZE * B
    expected = {
        "ring": 2 * (n - 1) * A + 2 * (n - 1) / n * whole,
        "doubling": rounds * (A + whole),
        "halving": 2 * rounds * A + 2 * (n - 1) / n * whole,
        "tree": 2 * rounds * (A + whole),
    }
    assert {pattern: seconds(pattern, n) for pattern in PATTERNS} == pytest.approx(expected)


@pytest.mark.parametrize(("shared", "messages"), [(True, 32), (False, 2)])
def test_a_server_pays_for_every_commit_on_its_port(shared, messages):
    cluster = Cluster(Law(NEVER), up=LINK, down=LINK, shared=shared)
    load = Workload(16, 1, np.full(16, 3), BARRIER, bytes_up=SIZE, bytes_down=SIZE)
    first, second, third = (update.time_s for update in schedule(cluster, load))
    assert first == pytest.approx(A + (16 if shared else 1) * SIZE * B)
    assert [second - first, third - second] == pytest.approx([2 * A + messages * SIZE * B] * 2)


@pytest.mark.parametrize(
    ("pattern", "expected"),
    [
        ("ring", 10 * A + 2 * 5 / 6 * SIZE * B),
        ("doubling", 4 * (A + SIZE * B)),
        ("halving", 6 * A + (2 * 3 / 4 + 2) * SIZE * B),
        ("tree", 6 * (A + SIZE * B)),
    ],
)
def test_six_workers_take_one_more_round_where_workers_pair(pattern, expected):
    assert seconds(pattern, 6) == pytest.approx(expected)


def test_groups_take_their_own_links_inside_and_a_share_of_the_commit_between():
    m, groups, whole = 4, 3, SIZE * B
    expected = 2 * (m - 1) * A / 50 + 2 * (m - 1) / m * whole / 10
    expected += 2 * (groups - 1) * A + 2 * (groups - 1) / groups * whole / m
    local = Link(A / 50, 10 / B)
    assert seconds("hierarchical", 12, local=local, group_size=m) == pytest.approx(expected)
    assert sent("hierarchical", 12, local=local, group_size=m) == [SIZE * 3 // 2 + SIZE // 3] * 12


def test_groups_of_one_and_one_group_are_rings():
    local = Link(A / 50, 10 / B)
    assert seconds("hierarchical", 6, local=local, group_size=1) == pytest.approx(seconds("ring", 6))
    assert seconds("hierarchical", 6, local=local, group_size=9) == pytest.approx(seconds("ring", 6, link=local))


def test_the_largest_group_is_slowest_inside_and_the_smallest_between():
    local = Link(A / 50, 10 / B)
    inside, between = seconds("ring", 4, link=local), seconds("ring", 2, size=SIZE // 2)
    assert seconds("hierarchical", 6, local=local, group_size=4) == pytest.approx(inside + between)


@pytest.mark.parametrize("pattern", [*PATTERNS, "hierarchical"])
def test_one_worker_pays_nothing_and_twice_the_bytes_take_twice_as_long(pattern):
    assert Collective(pattern, LINK, LINK, 4).cost([3], SIZE) == (0, [0])
    fast = Link(0.0, 1 / B)
    one, two = (seconds(pattern, 12, size, fast, local=fast, group_size=4) for size in (SIZE, 2 * SIZE))
    assert two == pytest.approx(2 * one)


@pytest.mark.parametrize(("workers", "crossing"), [(8, 8.8), (16, 12.235)])
def test_doubling_beats_a_ring_for_small_commits(workers, crossing):
    below, above = int(0.99 * crossing * A / B), int(1.01 * crossing * A / B)
    assert seconds("doubling", workers, below) < seconds("ring", workers, below)
    assert seconds("doubling", workers, above) > seconds("ring", workers, above)


@pytest.mark.parametrize("workers", [1, 2, 3, 6, 8, 13])
def test_what_workers_send_is_what_the_sum_needs(workers):
    n, power = workers, 1 << (workers.bit_length() - 1)
    totals = {pattern: sum(sent(pattern, n, 10_000_000)) / 10_000_000 for pattern in PATTERNS}
    handed = 2 * (n - power)
    assert totals == pytest.approx(
        {
            "ring": 2 * (n - 1),
            "doubling": power * np.log2(power) + handed,
            "halving": 2 * (power - 1) + handed,
            "tree": 2 * (n - 1),
        },
        rel=1e-5,
    )


def test_the_root_of_a_tree_sends_most_and_its_leaves_one_commit():
    assert sent("tree", 8, 10) == [30, 10, 20, 10, 30, 10, 20, 10]
    assert sent("tree", 6, 10) == [30, 10, 20, 10, 20, 10]


def test_workers_meet_when_the_last_one_is_ready_and_go_on_together():
    slow = Cluster(Law(1.0), straggler_workers=(2,), straggler_factor=3.0, server=Law(9.0), shared=True)
    slow = slow._replace(collective=Collective("ring", Link(0.5)))
    updates = list(schedule(slow, Workload(3, 2, np.full(3, 4), BARRIER)))
    assert [update.time_s for update in updates] == [8, 16]
    assert [commit.exchange_s for commit in updates[1].commits] == [6, 6, 2]
    assert [commit.server_s for commit in updates[1].commits] == [0, 0, 0]


def test_the_pattern_is_among_the_workers_of_an_update():
    cluster = Cluster(Law(NEVER), collective=Collective("ring", LINK))
    load = Workload(3, 1, np.array([3, 2, 1]), BARRIER, bytes_up=90)
    updates = list(schedule(cluster, load))
    took = np.diff([0, *(update.time_s for update in updates)])
    assert took == pytest.approx([4 * A + 120 * B, 2 * A + 90 * B, 0], abs=1e-12)
    traffic = [[commit.traffic for commit in update.commits] for update in updates]
    assert traffic == [[(120, 120)] * 3, [(90, 90)] * 2, [(0, 0)]]
    assert predict(cluster, load)["bytes_up"] == predict(cluster, load)["bytes_down"] == 3 * 120 + 2 * 90


def test_a_failed_worker_gets_the_center_from_another_and_the_others_wait():
    cluster = Cluster(Law(1.0), up=Link(0.25, 100), down=Link(0.25, 100), shared=True, failure_s=5, downtime_s=2)
    cluster = cluster._replace(collective=Collective("ring", Link(0.25, 100)))
    load = Workload(4, 1, np.full(4, 30), BARRIER, bytes_up=100, bytes_down=100, seed=1)
    found = predict(cluster, load)
    assert found["failures"] > 0
    assert found["bytes_up"] == 30 * 4 * 150
    returns = sum(len(update.lost) for update in schedule(cluster, load))  # of which several may precede one update
    assert found["bytes_down"] == found["bytes_up"] + 100 * returns
    whole = predict(cluster._replace(failure_s=float("inf")), load)
    assert whole["time_s"] == pytest.approx(30 * (1 + 6 * 0.25 + 1.5))
    assert found["time_s"] >= whole["time_s"] + 2 + 0.25 + 1.25


@pytest.mark.parametrize(
    ("synchrony", "told"),
    [
        (Synchrony(), "all 4 workers, not quorum=1;"),
        (Synchrony(3), "not quorum=3;"),
        (Synchrony(ALL, groups=2), "not quorum=4 groups=2;"),
        (Synchrony(ALL, fetch=2), "not quorum=4 fetch=2;"),
    ],
)
def test_updates_that_are_no_barrier_are_refused(synchrony, told):
    cluster = Cluster(Law(1.0), collective=Collective("tree"))
    with pytest.raises(ConfigError, match=told) as caught:
        schedule(cluster, Workload(4, 1, np.full(4, 3), synchrony))
    assert str(caught.value).startswith("cluster.network.collective=tree: ")
    assert len(str(caught.value).splitlines()) == 1
