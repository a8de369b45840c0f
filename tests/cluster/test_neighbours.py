"""Virtual time without a server: who waits for whom, and what exchanges between neighbours cost."""

from typing import Any

import numpy as np
import pytest

from distopt.cluster import Cluster, Law, Link, Update, Workload, schedule
from distopt.rules.peering import Peering
from distopt.rules.synchrony import BARRIER, Synchrony
from distopt.topologies import build

EXACT = Cluster(Law(1.0))
FREE = EXACT._replace(step=Law(0.0))
NOISY = Cluster(Law(1.0, "exponential"), Law(0.2, "exponential"), Link(0.1, 100.0), Link(), spread=0.4)


def load(
    topology: str,
    workers: int,
    steps: Any = 6,
    *,
    window: int = 1,
    size: int = 0,
    meetings: bool = False,
    **peering: Any,
) -> Workload:
    graph = build({"name": topology}, workers, 0)
    assert graph is not None
    synchrony = Synchrony() if meetings else BARRIER
    budgets = np.broadcast_to(np.int64(steps), workers)
    how = Peering(graph, meetings=meetings, **peering)
    return Workload(workers, window, budgets, synchrony, bytes_up=size, peering=how)


def times(updates: list[Update]) -> list[float]:
    return [update.time_s for update in updates]


def committers(updates: list[Update]) -> list[list[int]]:
    return [[commit.worker for commit in update.commits] for update in updates]


def waits(updates: list[Update], worker: int) -> list[float]:
    return [commit.exchange_s for update in updates for commit in update.commits if commit.worker == worker]


def test_equal_workers_with_free_links_wait_for_nobody() -> None:
    updates = list(schedule(EXACT, load("ring", 4, 4, window=2)))
    assert times(updates) == [2, 4]
    assert committers(updates) == [[0, 1, 2, 3]] * 2


def test_a_slow_worker_holds_others_up_the_later_the_farther_they_are() -> None:
    slow = EXACT._replace(straggler_workers=(0,), straggler_factor=10.0)
    updates = list(schedule(slow, load("path", 6, 8)))
    for distance in range(1, 6):
        found = waits(updates, distance)
        assert found[:distance] == [0.0] * distance
        assert found[distance] == 9.0
    assert times(updates) == [10.0 * t for t in range(1, 9)]


@pytest.mark.parametrize(
    ("topology", "workers", "degree"), [("ring", 6, 2), ("exponential", 8, 3), ("one_peer", 8, 1), ("complete", 5, 4)]
)
def test_a_round_takes_a_latency_and_as_many_messages_as_a_worker_has_neighbours(
    topology: str, workers: int, degree: int
) -> None:
    links = FREE._replace(up=Link(0.5, 10.0))
    own, shared = (
        times(list(schedule(links._replace(shared=shared), load(topology, workers, 3, size=20))))
        for shared in (False, True)
    )
    assert own == pytest.approx([t * (0.5 + 2.0) for t in (1, 2, 3)])
    assert shared == pytest.approx([t * (0.5 + degree * 2.0) for t in (1, 2, 3)])


def test_a_message_takes_the_slower_of_both_ways() -> None:
    slow_down = FREE._replace(up=Link(0.5, 10.0), down=Link(0.2, 5.0))
    assert times(list(schedule(slow_down, load("ring", 6, 1, size=20)))) == pytest.approx([0.5 + 4.0])


def test_the_center_of_a_star_receives_one_after_the_other() -> None:
    links = FREE._replace(up=Link(0.5, 10.0), shared=True)
    [update] = schedule(links, load("star", 5, 1, size=20))
    assert update.time_s == pytest.approx(0.5 + 4 * 2.0)


def test_work_on_what_was_heard_comes_after_the_last_message() -> None:
    cluster = EXACT._replace(up=Link(0.5), server=Law(0.25))
    assert times(list(schedule(cluster, load("ring", 4, 3)))) == [1.75, 3.5, 5.25]


@pytest.mark.parametrize(("lag", "expected"), [(0, [3.5, 7.0, 10.5]), (2, [1.0, 2.0, 3.5]), (3, [1.0, 2.0, 3.0])])
def test_messages_that_are_heard_later_hide_their_way(lag: int, expected: list[float]) -> None:
    cluster = EXACT._replace(up=Link(2.5))
    assert times(list(schedule(cluster, load("ring", 4, 9, lag=lag))))[:3] == expected


def test_who_hears_late_messages_still_waits_for_those_too_far_behind() -> None:
    slow = EXACT._replace(straggler_workers=(0,), straggler_factor=10.0)
    updates = list(schedule(slow, load("ring", 3, 6, lag=2)))
    assert waits(updates, 1)[:4] == [0.0, 0.0, 0.0, 7.0]  # after round 3 it hears round 1 of worker 0, at 10


def test_everybody_waits_for_everybody_in_whole_rounds() -> None:
    slow = EXACT._replace(straggler_workers=(0,), straggler_factor=10.0)
    updates = list(schedule(slow, load("path", 6, 4, whole=2)))
    for worker in range(2, 6):
        assert waits(updates, worker)[:3] == [0.0, 0.0, 18.0]


@pytest.mark.parametrize("lag", [0, 1])
def test_who_is_done_is_not_waited_for(lag: int) -> None:
    updates = list(schedule(NOISY, load("ring", 4, np.array([1, 3, 2, 0]), lag=lag)))
    assert committers(updates) == [[0, 1, 2], [1, 2], [1]]


@pytest.mark.slow
@pytest.mark.parametrize("meetings", [False, True])
def test_lost_windows_are_done_again_and_the_seed_decides_everything(meetings: bool) -> None:
    failing = NOISY._replace(failure_s=10.0, downtime_s=2.0, shared=True)
    asked = load("ring", 5, 40, window=2, size=5, meetings=meetings)
    updates = list(schedule(failing, asked))
    assert sum(len(update.returned) for update in updates) > 5
    done = np.zeros(5, int)
    for update in updates:
        for commit in update.commits:
            done[commit.worker] += commit.steps
    assert done.tolist() == [40] * 5
    assert times(updates) == sorted(times(updates))
    assert list(schedule(failing, asked)) == updates
    assert list(schedule(failing, asked._replace(seed=1))) != updates


def test_rounds_are_told_in_order_where_one_part_of_the_graph_is_far_ahead() -> None:
    slow = EXACT._replace(straggler_workers=(0,), straggler_factor=10.0)
    updates = list(schedule(slow, load("path", 3, np.array([4, 1, 6]))))
    assert committers(updates) == [[0, 1, 2], [0, 2], [0, 2], [0, 2], [2], [2]]
    assert times(updates) == [10.0, 20.0, 30.0, 40.0, 40.0, 40.0]


def test_two_who_meet_take_turns() -> None:
    """The request takes 1 s, the value 1 s; the other has its value back 1 s later."""
    updates = list(schedule(EXACT._replace(up=Link(1.0)), load("path", 2, 1, meetings=True)))
    assert times(updates) == [3.0, 5.0]
    assert [(c.worker, c.partner, c.staleness) for u in updates for c in u.commits] == [(0, 1, 0), (1, 0, 1)]


def test_a_worker_that_is_met_does_not_stop_computing() -> None:
    slow = EXACT._replace(straggler_workers=(0,), straggler_factor=10.0)
    updates = list(schedule(slow, load("path", 2, 5, meetings=True)))
    mine = [update.time_s for update in updates if update.commits[0].worker == 1]
    assert mine == [1.0, 2.0, 3.0, 4.0, 5.0]
    assert [u.commits[0].staleness for u in updates if u.commits[0].worker == 0][:1] == [5]


def test_partners_are_neighbours_as_long_as_there_are_any() -> None:
    updates = list(schedule(NOISY, load("path", 3, np.array([2, 30, 2]), meetings=True)))
    met = [(c.worker, c.partner) for u in updates for c in u.commits]
    assert {pair for pair in met if pair[1] != -1} <= {(0, 1), (1, 0), (1, 2), (2, 1)}
    assert met[-1] == (1, -1)
    assert len(met) == 34
