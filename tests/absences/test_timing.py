"""Who commits when, from the cluster model alone. A window takes one second unless a test says otherwise."""

from collections import Counter, defaultdict
from itertools import islice, pairwise

import numpy as np
import pytest

from distopt.cluster import Cluster, Collective, Law, Link, Workload, predict, schedule
from distopt.datasets.absences import read_absences
from distopt.rules.synchrony import ALL, ASYNCHRONOUS, BARRIER, Synchrony
from distopt.training.plan.cohorts import Cohorts
from distopt.training.server.admission import Admission
from tests.absences.tools import ROUNDS, SECONDS, write_trace


@pytest.fixture
def cluster_with(tmp_path):
    def make(rows, header=SECONDS, **fields):
        absences = read_absences(write_trace(tmp_path, rows, header).partition("=")[2])
        return Cluster(Law(1.0), absences=absences, continues=True, detection_s=0.25)._replace(**fields)

    return make


def make_load(synchrony=BARRIER, workers=3, steps=100, clients=None, windows=None):
    cohorts = clients and Cohorts(clients, workers, 0, windows, steps, apart=not synchrony.barrier(workers))
    return Workload(workers, 1, np.full(workers, steps), synchrony, bytes_up=6, bytes_down=6, cohorts=cohorts)


def list_updates(cluster, load, count):
    updates = islice((update for update in schedule(cluster, load) if update.commits), count)
    return [(round(update.time_s, 9), "".join(str(commit.worker) for commit in update.commits)) for update in updates]


def test_a_round_goes_on_once_the_failure_is_noticed_and_the_worker_joins_a_later_one(cluster_with):
    expected = [(1, "012"), (2.15, "02"), (3.15, "02"), (4.15, "02"), (5.15, "012")]
    assert list_updates(cluster_with("1,1.9,3.5"), make_load(), 5) == expected
    assert list_updates(cluster_with("1,1.9,3.5", continues=False), make_load(), 2) == [(1, "012"), (4.5, "012")]


def test_a_worker_that_is_back_before_it_is_missed_costs_no_detection(cluster_with):
    assert list_updates(cluster_with("1,0.9,0.9"), make_load(), 2) == [(1, "02"), (2, "012")]


def test_all_reduce_sums_among_the_survivors_and_waits_for_the_center_of_a_late_joiner(cluster_with):
    link = Link(0.0, 6.0)  # a ring takes 1 s for two workers and 4/3 s for three, and the center 1 s
    cluster = cluster_with("2,0,2.5", collective=Collective("ring", link), up=link, down=link)
    assert list_updates(cluster, make_load(), 3) == [(2, "01"), (4, "01"), (pytest.approx(6 + 4 / 3), "012")]


def test_an_asynchronous_worker_returns_at_once(cluster_with):
    updates = list_updates(cluster_with("1,0.5,1.25"), make_load(ASYNCHRONOUS, 2), 4)
    assert updates == [(1, "0"), (2, "0"), (2.25, "1"), (3, "0")]


def test_a_quorum_shrinks_to_the_survivors(cluster_with):
    assert list_updates(cluster_with("1,0.9,"), make_load(Synchrony(2, grace=0.5), 2), 1) == [(1.15, "0")]


def test_a_random_failure_takes_time_to_notice():
    cluster = Cluster(Law(1.0), failure_s=5.0, downtime_s=3.0, continues=True, detection_s=0.25)
    updates = [*schedule(cluster, make_load())]
    failed_s = [loss.time_s for update in updates for loss in update.lost]
    assert len(failed_s) > 30
    assert [update.time_s - 0.25 for update in updates if update.suspended] == pytest.approx(failed_s)


def test_nobody_waits_for_a_returned_worker_to_catch_up_with_a_staleness_bound(cluster_with):
    commits = Counter(who for _, who in list_updates(cluster_with("1,0,20.5"), make_load(Synchrony(bound=1), 2), 30))
    assert commits == {"0": 25, "1": 5}


def test_a_late_worker_stays_held_while_the_next_update_has_its_quorum_without_it():
    admission = Admission(Synchrony(2, max_staleness=0, rejoins=True), 4)
    assert [admission.commit(worker).released for worker in (0, 1, 3)] == [(), (0, 1), ()]
    assert [admission.suspend(worker).released for worker in (2, 1)] == [(), (3,)]


@pytest.mark.parametrize("continues", [False, True])
def test_time_passes_while_all_are_absent(cluster_with, continues):
    cluster = cluster_with("0,1.5,7 1,1.5,7 2,1.5,7", continues=continues)
    assert list_updates(cluster, make_load(), 3) == [(1, "012"), (8, "012"), (9, "012")]
    assert [predict(cluster, make_load(), seconds=limit)["time_s"] for limit in (1.6, 7)] == [1, 8]


@pytest.mark.parametrize(
    ("rows", "header", "continues", "reason"),
    [
        ("0,1.5, 1,1.5, 2,2.5,", SECONDS, True, "no worker that has steps left (0, 1, 2) ever returns"),
        ("0,1, 1,1, 2,2,", ROUNDS, False, "no worker that has steps left (0, 1, 2) ever returns"),
        ("1,2.5,", SECONDS, False, "worker 1 never returns, and the others wait; set launcher.on_worker_loss=continue"),
    ],
)
def test_a_run_that_cannot_go_on_ends_and_says_why(cluster_with, rows, header, continues, reason):
    updates = [*schedule(cluster_with(rows, header, continues=continues), make_load())]
    assert sum(bool(update.commits) for update in updates) == 2
    assert updates[-1].stalled.startswith(reason)
    assert sum(len(update.lost) for update in updates) == len(rows.split())


def test_rounds_never_wait_and_those_without_a_worker_are_skipped(cluster_with):
    cluster = cluster_with("2,0,2 0,1,2 0,3,9 1,3,8 2,3,9", ROUNDS, continues=False)
    assert list_updates(cluster, make_load(), 5) == [(1, "01"), (2, "1"), (3, "012"), (4, "1"), (5, "012")]


def test_an_asynchronous_round_is_a_commit_for_each_worker(cluster_with):
    updates = list_updates(cluster_with("2,0,3", ROUNDS), make_load(ASYNCHRONOUS), 9)
    assert min(time_s for time_s, who in updates if who == "2") == 4


@pytest.mark.slow
def test_the_useful_share_is_near_the_share_of_time_that_workers_are_up():
    cluster, load = Cluster(Law(0.3), failure_s=18.0, downtime_s=2.0), make_load(workers=16, steps=10**6)
    waiting, going_on = (predict(cluster._replace(continues=each), load, seconds=300) for each in (False, True))
    assert waiting["worker_busy"] < 0.5
    assert going_on["worker_busy"] == pytest.approx(18 / (18 + 2 + 0.3), abs=0.02)


@pytest.mark.parametrize("seed", range(4))
@pytest.mark.parametrize(
    "synchrony",
    [
        BARRIER,
        ASYNCHRONOUS,
        Synchrony(3, grace=0.3),
        Synchrony(ALL, groups=2),
        Synchrony(bound=0),
        Synchrony(2, max_staleness=0, rejoins=True, grace=0.1),
        Synchrony(start_after=4, fetch=2),
    ],
)
def test_every_budget_is_used_up_whatever_fails(synchrony, seed):
    cluster = Cluster(
        Law(1.0, "exponential"), Law(0.05), failure_s=3.0, downtime_s=2.0, continues=True, detection_s=0.5
    )
    updates = [*schedule(cluster, make_load(synchrony, 5, 30)._replace(seed=seed))]
    commits = Counter(commit.worker for update in updates for commit in (*update.dropped, *update.commits))
    assert commits == dict.fromkeys(range(5), 30)
    assert all(one.time_s <= following.time_s for one, following in pairwise(updates))


def list_visits(cluster, load):
    """Return by client when each of its windows began and ended."""
    ended_s, visits = defaultdict(float), defaultdict(list)
    for update in schedule(cluster, load):
        for commit in update.commits:
            ended_s[commit.worker] += commit.exchange_s + commit.compute_s
            visits[commit.client].append((ended_s[commit.worker] - commit.compute_s, ended_s[commit.worker]))
    return visits


@pytest.mark.slow
def test_asynchronous_clients_are_sampled_evenly_and_never_train_twice_at_once():
    visits = list_visits(Cluster(Law(1.0, "exponential")), make_load(ASYNCHRONOUS, 4, 1000, clients=6))
    assert [len(visits[client]) for client in range(6)] == pytest.approx([4000 / 6] * 6, rel=0.1)
    assert all(one[1] <= following[0] + 1e-9 for own in visits.values() for one, following in pairwise(sorted(own)))


@pytest.mark.parametrize(("synchrony", "continues"), [(BARRIER, False), (BARRIER, True), (ASYNCHRONOUS, False)])
def test_clients_train_only_while_present_and_with_their_own_steps_and_speeds(cluster_with, synchrony, continues):
    starts = np.random.default_rng(0).uniform(0, 60, (5, 4)).round(2)
    rows = " ".join(f"{client},{start},{start + 8}" for client in range(5) for start in starts[client])
    cluster = cluster_with(rows, continues=continues, straggler_workers=(0,), straggler_factor=2.5)
    visits = list_visits(cluster, make_load(synchrony, 3, 40, clients=5, windows=np.array([1, 2, 1, 3, 1])))
    assert sum(map(len, visits.values())) == 3 * 40
    for client, windows in visits.items():
        assert np.diff(windows) == pytest.approx([2.5, 2, 1, 3, 1][client])
        assert not any(a < start + 8 - 1e-9 and start < b - 1e-9 for a, b in windows for start in starts[client])


@pytest.mark.slow
def test_the_clients_of_a_round_are_the_planned_ones_as_far_as_they_are_present(cluster_with):
    load = make_load(clients=6, steps=300)
    rounds = [{c.client for c in u.commits} for u in schedule(cluster_with("0,2, 1,2,4 2,2,4 3,3,4", ROUNDS), load)]
    rounds = [clients for clients in rounds if clients]
    assert rounds[2:4] == [{3, 4, 5}, {4, 5}]
    planned = [{*load.cohorts.list_clients(number).tolist()} for number in range(300)]
    assert rounds[:2] == planned[:2]
    assert all(len(rounds[i]) == 3 and planned[i] - {0} <= rounds[i] <= {1, 2, 3, 4, 5} for i in range(4, 300))


def test_real_asynchronous_workers_sample_from_clients_of_their_own():
    planned = np.concatenate([Cohorts(11, 4, 0, apart=True).block(block) for block in range(3)])
    assert [sorted({*column}) for column in planned.T.tolist()] == [[0, 4, 8], [1, 5, 9], [2, 6, 10], [3, 7]]
