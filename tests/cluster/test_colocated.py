"""A parameter server whose shards share the workers' links."""

import json

import numpy as np
import pytest

import distopt
from distopt.advice.search.timing import Timing
from distopt.cli import main
from distopt.cluster import Cluster, Collective, Law, Link, Workload, predict, schedule
from distopt.cluster.links import WorkerLinks
from distopt.cluster.ports import NEVER, ColocatedPorts
from distopt.config import compose, validate
from distopt.rules.synchrony import ASYNCHRONOUS, BARRIER
from distopt.training.building import outline

LATENCY_S, SIZE, RATE = 1e-3, 1_200_000, 1e8
LINK = Link(LATENCY_S, RATE)
COLOCATED = Cluster(Law(1e-15), up=LINK, down=LINK, colocated=True)  # steps take next to nothing


def load(workers, windows, synchrony=ASYNCHRONOUS):
    return Workload(workers, 1, np.full(workers, windows), synchrony, bytes_up=SIZE, bytes_down=SIZE)


@pytest.mark.parametrize("shared", [False, True])
@pytest.mark.parametrize("workers", [2, 5, 16])
def test_a_barrier_sends_the_bytes_of_a_ring_in_two_hops(workers, shared):
    ring = Collective("ring", LINK).cost(range(workers), SIZE)
    found = predict(COLOCATED._replace(shared=shared), load(workers, 10, BARRIER))
    assert found["port_bytes_up"] == found["port_bytes_down"] == 10 * ring.bytes[0]
    assert found["exchange_s"] == pytest.approx(2 * LATENCY_S + ring.bytes[0] / RATE)


def test_one_worker_sends_nothing():
    found = predict(COLOCATED, load(1, 10))
    assert (found["time_s"], found["port_bytes_up"], found["port_busy"]) == pytest.approx((0, 0, 0), abs=1e-9)


def test_the_slowest_link_sets_the_pace():
    cluster = COLOCATED._replace(down=Link(0.0, RATE / 2), links=WorkerLinks(latency_s=(0.0, 0.5)))
    assert predict(cluster, load(4, 5, BARRIER))["exchange_s"] == pytest.approx(2 * 0.5 + 1.5 * SIZE / (RATE / 2))


def test_each_worker_does_its_part_of_the_servers_work():
    cluster = Cluster(Law(1.0), server=Law(0.6), colocated=True)
    assert [update.time_s for update in schedule(cluster, load(3, 1))] == pytest.approx([1.2, 1.4, 1.6])


@pytest.mark.parametrize(
    ("commits", "replies", "slowdown"), [(5, 0, 1), (0, 5, 1), (1, 1, 1.25), (3, 2, 1.75), (1, 4, 2)]
)
def test_commits_and_replies_hinder_each_other(commits, replies, slowdown):
    ports = ColocatedPorts(5, "commit".__eq__)
    for worker, what in enumerate(["commit"] * commits + ["reply"] * replies):
        ports.begin(0.0, worker, what, 1.0)
    assert [ports.end()[0] for _ in range(commits + replies)] == pytest.approx([slowdown] * (commits + replies))
    ports.begin(10.0, 0, "reply", 1.0)
    assert (ports.end()[0], ports.due) == (11.0, NEVER)


@pytest.mark.slow
@pytest.mark.parametrize("step_s", [1e-3, 1e-2, 1e-1])
def test_asynchronous_workers_never_exceed_their_links_and_get_half_at_least(step_s):
    workers, transfer_s = 16, 2 * 15 / 16 * SIZE / RATE
    found = predict(COLOCATED._replace(step=Law(step_s, "exponential")), load(workers, 10**6), updates=1600)
    assert transfer_s < found["exchange_s"] - 2 * LATENCY_S < 2 * transfer_s
    assert found["port_busy"] == pytest.approx(transfer_s * 1600 / workers / found["time_s"])


def share_fairly(sources, sinks, links):
    """Return the max-min fair rates of connections, each through two links of capacity 1."""
    rates, rising, capacity = np.zeros(len(sources)), np.ones(len(sources), bool), np.ones(links)
    while rising.any():
        users = np.bincount(np.concatenate([sources[rising], sinks[rising]]), minlength=links)
        shares = np.where(users > 0, capacity / np.maximum(users, 1), np.inf)
        rates[rising] += shares.min()
        capacity -= shares.min() * users
        full = shares <= shares.min() + 1e-12
        rising &= ~(full[sources] | full[sinks])
    return rates


def simulate_connections(workers, step_s, exchanges):
    """Return the mean time of an exchange if every part of a message has its own rate; a whole message takes 1."""
    rng, now, times = np.random.default_rng(0), 0.0, []
    ready, began = rng.exponential(step_s, workers), np.zeros(workers)
    left, sending = np.zeros((workers, workers)), np.zeros(workers, bool)
    parts = (1 - np.eye(workers)) / workers
    while len(times) < exchanges:
        owner, shard = np.nonzero(left > 1e-12)
        sources, sinks = np.where(sending[owner], owner, shard), np.where(sending[owner], shard, owner)
        rates = share_fairly(sources, workers + sinks, 2 * workers)
        elapsed = min((left[owner, shard] / rates).min(initial=np.inf), ready.min() - now)
        now += elapsed
        left[owner, shard] -= rates * elapsed
        for k in np.flatnonzero(left.max(axis=1) <= 1e-12):
            if ready[k] <= now + 1e-12:
                left[k], sending[k], ready[k], began[k] = parts[k], True, np.inf, now
            elif sending[k]:
                left[k], sending[k] = parts[k], False
            elif ready[k] == np.inf:
                times.append(now - began[k])
                ready[k] = now + rng.exponential(step_s)
    return np.mean(times[2 * workers :])


@pytest.mark.slow
@pytest.mark.parametrize(("workers", "step_s"), [(4, 0.3), (4, 20), (16, 0.3), (16, 2)])
def test_asynchronous_exchanges_take_about_what_single_connections_would(workers, step_s):
    link = Link(0.0, SIZE)
    cluster = Cluster(Law(step_s, "exponential"), up=link, down=link, colocated=True)
    modelled = predict(cluster, load(workers, 10**5), updates=1000)["exchange_s"]
    assert 0.98 < modelled / simulate_connections(workers, step_s, 200) < 1.12


@pytest.mark.slow
def test_prediction_simulation_and_retiming_agree(capsys, tmp_path):
    overrides = (
        "model=booth dataset=none optimizer=agn optimizer.window=8 steps=40 launcher=sim launcher.width=1 seed=3"
    )
    overrides += " cluster=wan cluster.proxy_for=1e7 cluster.server.colocated=true"
    summary = distopt.run(f"{overrides} output={tmp_path}").summary
    capsys.readouterr()
    times = []
    for more in ([], ["cluster.server.colocated=false"]):
        assert main(["predict", *overrides.split(), *more, "--format", "json"]) == 0
        times.append(json.loads(capsys.readouterr().out)["time_s"])
    retimed = Timing.of(outline(validate(compose(overrides.split())))).seconds(summary["updates"], 3)
    assert summary["time_s"] == pytest.approx(times[0]) == retimed
    assert times[0] != pytest.approx(times[1], rel=0.02)


@pytest.mark.slow
@pytest.mark.parametrize("overrides", ["optimizer=sgp", "optimizer=averaging cluster.network.collective=ring"])
def test_methods_without_a_server_are_unaffected(capsys, overrides):
    for colocated in ("true", "false"):
        assert main(["predict", "cluster=wan", *overrides.split(), f"cluster.server.colocated={colocated}"]) == 0
    printed = capsys.readouterr().out.splitlines()
    assert printed[: len(printed) // 2] == printed[len(printed) // 2 :]


@pytest.mark.slow
@pytest.mark.parametrize(
    ("overrides", "reason"),
    [
        ("cluster.server.count=2", "each worker holds one shard, but 2 servers"),
        ("optimizer=fedavg clients.share=0.5", "sampled clients come and go"),
        ("optimizer=hierarchical", "the optimizer has regional servers"),
    ],
)
def test_workers_that_cannot_hold_shards_are_refused(capsys, overrides, reason):
    assert main(["predict", "cluster.server.colocated=true", *overrides.split()]) == 1
    assert f"cluster.server.colocated=true: {reason}" in capsys.readouterr().err
