"""Several servers that each hold a part of the parameters: times, bytes and ports."""

import numpy as np
import pytest

from distopt.cluster import Cluster, Law, Link, Workload, predict, schedule
from distopt.errors import ConfigError
from distopt.rules.synchrony import ASYNCHRONOUS, BARRIER

A, B, SIZE = 1e-3, 1e-8, 1_200_000  # seconds per message, seconds per byte, bytes
LINE = Cluster(Law(1e-15), up=Link(A, 1 / B), down=Link(A, 1 / B), shared=True)  # steps take next to nothing
BUSY = LINE._replace(step=Law(0.01, "exponential"), server=Law(0.004, "gamma", 0.5), failure_s=0.5, downtime_s=0.1)


def load(workers, windows, synchrony=ASYNCHRONOUS, **more):
    return Workload(workers, 1, np.full(workers, windows), synchrony, bytes_up=SIZE, bytes_down=SIZE, **more)


@pytest.mark.parametrize(("workers", "servers"), [(1, 1), (12, 1), (12, 4), (12, 12), (12, 40), (1, 4)])
def test_an_exchange_without_compute_has_the_textbook_time(workers, servers):
    first, second = schedule(LINE._replace(servers=servers), load(workers, 2, BARRIER))
    way = A + max(1, workers / servers) * SIZE * B
    assert first.time_s == pytest.approx(way)
    assert max(commit.exchange_s for commit in second.commits) == pytest.approx(2 * way)


@pytest.mark.slow
@pytest.mark.parametrize(("workers", "servers"), [(64, 1), (64, 8), (4, 8)])
def test_asynchronous_commits_take_their_way_until_the_ports_are_full(workers, servers):
    cluster = LINE._replace(servers=servers, step=Law(0.01, "exponential"))
    found = predict(cluster, load(workers, 10**6), updates=workers * 200)
    most, alone = servers / (SIZE * B), workers / (0.01 + 2 * A + 2 * SIZE * B)
    assert found["commits"] / found["time_s"] == pytest.approx(min(most, alone), rel=0.05)
    assert found["port_busy"] == pytest.approx(min(1, alone / most), rel=0.05)
    assert found["port_bytes_up"] == found["port_bytes_down"] == workers * 200 * SIZE / servers


def test_work_is_divided_and_takes_turns():
    cluster = Cluster(Law(1.0), server=Law(0.6), servers=3)
    assert [update.time_s for update in schedule(cluster, load(2, 1))] == pytest.approx([1.2, 1.4])
    assert predict(cluster, load(2, 1))["server_busy"] == pytest.approx(0.4 / 1.4)


@pytest.mark.slow
@pytest.mark.parametrize("synchrony", [ASYNCHRONOUS, BARRIER])
def test_more_servers_are_never_slower_and_lose_nothing(synchrony):
    found = [predict(BUSY._replace(servers=count), load(16, 50, synchrony, bytes_center=SIZE)) for count in (1, 2, 8)]
    assert [each["commits"] for each in found] == [800] * 3
    assert found[0]["time_s"] > found[1]["time_s"] > found[2]["time_s"]


def test_where_workers_have_lines_of_their_own_only_the_work_is_divided():
    quiet = LINE._replace(shared=False)
    one, many = (list(schedule(quiet._replace(servers=count), load(5, 20))) for count in (1, 7))
    assert one == many


def test_there_are_no_more_servers_than_parameters():
    with pytest.raises(ConfigError, match=r"^cluster.server.count=3: the model has 2 parameters"):
        schedule(LINE._replace(servers=3), load(2, 1, parameters=2))
