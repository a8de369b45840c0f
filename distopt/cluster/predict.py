"""Predicts time, staleness, utilisation and traffic of a run on a cluster, without training anything.

Quantities of a prediction:

time_s: virtual time of the last update. updates, commits, steps, samples: numbers. dropped: how many of the commits are
not applied; staleness does not count them. failures: how often a worker fails or leaves, as in a run's events.
staleness_mean, _std, _q95, _max, and staleness_histogram, whose entry τ counts the commits with staleness τ.
server_busy: the server's share of the time after `start_s` spent on commits. port_busy: the share that a message in
the busier direction occupies a server's port, 0 where ports carry any number of messages at a time. Both are None where
workers exchange with neighbours, and port_busy also where regions have servers of their own.
worker_busy, worker_wait: the workers' shares spent on windows that were committed, and between such windows; the rest
are windows still under way at the end and workers that have finished.
compute_s, exchange_s, hidden_s, server_s: as in a run's commits, their means: seconds of the window, between the window
before it and this one, of the exchange between them in which the worker computed, and of each server's work. Before a
worker's first window there is no exchange, which `exchange_s` and `hidden_s` leave out.
bytes_up, bytes_down: totals; every commit and every pull is answered, unless workers fetch more rarely than they
commit. Workers that add up their commits among themselves: what they send and what they receive. port_bytes_up,
port_bytes_down: of these, what passes the port of each server. With a colocated server, what a worker's link carries
each way on average, for the worker and for its shard.
wide_up, wide_down: where regions have servers of their own, what these send to the one above, and get back. The bytes
above are then those inside regions, and nothing is said of ports.
"""

from typing import Any

import numpy as np
from numpy.typing import NDArray

from distopt.cluster.draws import Workload
from distopt.cluster.schedule import schedule_until_stop
from distopt.cluster.settings import Cluster


def predict(
    cluster: Cluster, load: Workload, updates: int | None = None, seconds: float | None = None
) -> dict[str, Any]:
    """Return the time, updates, staleness, utilisation and traffic of a run; see the head of this module.

    The run ends with its budget, with update number `updates`, or with the first update at or after `seconds`.
    """
    staleness: list[int] = []
    begun: set[int] = set()  # workers that have committed
    version = steps = failures = dropped = up = down = 0
    wide = dict.fromkeys(("reached", "merged"), 0)
    time_s, computing, waiting, hidden, serving = cluster.start_s, 0.0, 0.0, 0.0, 0.0
    for update in schedule_until_stop(cluster, load, updates, seconds):
        staleness += [commit.staleness for commit in update.commits]
        for commit in (*update.dropped, *update.commits):
            up, down = up + commit.traffic[0], down + commit.traffic[1]
            begun.add(commit.worker)
            steps += commit.steps
            computing += commit.compute_s
            waiting += commit.exchange_s
            hidden += commit.hidden_s
            serving += commit.server_s
        for trip in update.trips or ():
            wide[trip.kind] += 1
        version += bool(update.commits)
        dropped += len(update.dropped)
        failures += len(update.lost)
        time_s = time_s if update.suspended else update.time_s  # a failure may be noticed after the last commit
    span = max(time_s - cluster.start_s, np.finfo(float).tiny)
    served = not (cluster.collective or load.peering or load.regions)
    port_up, port_down, port_s = _load_ports(cluster, load.workers, up, down) if served else (0, 0, 0.0)
    commits = len(staleness) + dropped
    exchanges = max(commits - len(begun), 1)
    return {
        "time_s": time_s,
        "updates": version,
        "commits": commits,
        "dropped": dropped,
        "steps": steps,
        "samples": steps * load.batch_size,
        "failures": failures,
        **_staleness(np.asarray(staleness, np.int64)),
        "server_busy": None if load.peering else serving / span / (load.regions.number if load.regions else 1),
        "port_busy": min(1.0, port_s / span) if served or cluster.collective else None,  # replies may wait at the end
        "worker_busy": computing / (span * load.workers),
        "worker_wait": waiting / (span * load.workers),
        "compute_s": computing / max(commits, 1),
        "exchange_s": waiting / exchanges,
        "hidden_s": hidden / exchanges,
        "server_s": serving / max(commits, 1),
        "bytes_up": up,
        "bytes_down": down,
        "port_bytes_up": port_up,
        "port_bytes_down": port_down,
        **_wide(load, **wide),
    }


def _load_ports(cluster: Cluster, workers: int, up: int, down: int) -> tuple[int, int, float]:
    """Return the bytes through a server's port each way, and the seconds for which they occupy the busier way."""
    if cluster.colocated:
        carried = (up + down) / workers
        crossing = round(carried * (workers - 1) / workers)
        return crossing, crossing, carried / cluster.place_servers(workers).up.bytes_per_s
    port_up, port_down = round(up / cluster.servers), round(down / cluster.servers)
    seconds = max(port_up / cluster.up.bytes_per_s, port_down / cluster.down.bytes_per_s)
    return port_up, port_down, seconds if cluster.shared else 0.0


def _wide(load: Workload, reached: int, merged: int) -> dict[str, int]:
    """Return what the servers of regions sent and got back, if there are any."""
    if load.regions is None:
        return {}
    return {"wide_up": reached * load.regions.bytes_up, "wide_down": merged * load.regions.bytes_down}


def _staleness(values: NDArray[np.int64]) -> dict[str, Any]:
    """Moments, 95 % quantile (nearest rank) and histogram; moments are 0 if there are no values."""
    histogram = np.bincount(values).tolist()
    if not values.size:
        values = np.zeros(1, np.int64)
    return {
        "staleness_mean": float(values.mean()),
        "staleness_std": float(values.std()),
        "staleness_q95": int(np.quantile(values, 0.95, method="inverted_cdf")),
        "staleness_max": int(values.max()),
        "staleness_histogram": histogram,
    }
