"""Updates that wait for some of the workers."""

from collections import Counter
from typing import Any

import numpy as np
import pytest

from distopt.cluster import Cluster, Law, Workload, schedule
from distopt.config import compose, validate
from distopt.errors import ConfigError
from distopt.rules.synchrony import BARRIER, Synchrony
from tests.launchers.checkpointed import BOOTH, train

PLAIN = [*BOOTH, "optimizer=diloco", "local=sgd", "local.learning_rate=0.01", "checkpoint.every=null"]


def updates(slow: float, **synchrony: Any) -> list[tuple[float, list[int], list[int]]]:
    """Time, committers and dropped workers of each update of three workers, of which the last one is slow."""
    cluster = Cluster(Law(1.0), straggler_workers=(2,), straggler_factor=slow)
    found = schedule(cluster, Workload(3, 1, np.full(3, 4), Synchrony(2, **synchrony)))
    return [(u.time_s, [c.worker for c in u.commits], [c.worker for c in u.dropped]) for u in found]


def test_an_update_waits_for_a_grace_time_but_no_longer_than_for_all() -> None:
    assert updates(1.25)[:2] == [(1, [0, 1], []), (2, [0, 2], [])]
    assert updates(1.25, grace=0.5)[:2] == [(1.25, [0, 1, 2], []), (2.5, [0, 1, 2], [])]
    assert updates(1.5, grace=0.5)[0] == (1.5, [0, 1, 2], [])  # who comes in the last moment is in time
    assert updates(2.0, grace=0.5)[:2] == [(1.5, [0, 1], []), (2.5, [0, 1, 2], [])]


def test_who_is_dropped_goes_on_with_the_others() -> None:
    """The slow worker misses the first update, and goes on from the second one; then nobody waits for it either."""
    found = updates(1.25, max_staleness=0, rejoins=True)
    assert found[:4] == [(1, [0, 1], []), (1.25, [], [2]), (2, [0, 1], []), (3, [0, 1], [])]
    assert updates(1.25, max_staleness=0, rejoins=True, grace=0.3)[:2] == [(1.25, [0, 1, 2], []), (2.5, [0, 1, 2], [])]


def test_a_quorum_of_all_is_a_barrier() -> None:
    cluster = Cluster(Law(1.0, "gamma", 0.5))
    given = (Synchrony(3, grace=1.0, **more) for more in ({}, {"max_staleness": 0, "rejoins": True}))
    one, *others = (list(schedule(cluster, Workload(3, 2, np.full(3, 9), each))) for each in (BARRIER, *given))
    assert others == [one, one]


@pytest.mark.slow
def test_workers_that_were_late_go_on_with_the_fragment_of_the_others() -> None:
    """On a quadratic each coordinate is a fragment: all of them fall, though every worker is late now and then."""
    settings = ["fragments.count=2", "fragments.overlap=1", "cluster=stragglers", "cluster.stragglers.chance=0.2"]
    commits, evals, _, _ = train([*PLAIN, *settings, "workers=3", "quorum.size=2", "quorum.grace=0.005"])
    applied = [(row["update"], row["worker"]) for row in commits if row["accepted"]]
    assert set(Counter(update for update, _ in applied).values()) == {2, 3}
    assert {worker for _, worker in applied} == {row["worker"] for row in commits if not row["accepted"]} == {0, 1, 2}
    assert sum(row["accepted"] for row in commits) > 0.8 * len(commits)
    assert evals[-1]["loss"] < 0.01 * evals[0]["loss"]


@pytest.mark.parametrize(
    ("overrides", "said"),
    [
        ("optimizer=adag quorum.size=2", "its updates do not wait for all workers"),
        ("optimizer=averaging quorum.size=2", "diloco with learning_rate=1 and momentum=0"),
        ("optimizer=diloco quorum.size=5", "size=5 must be at most workers=4"),
        ("optimizer=diloco quorum.grace=1", "set quorum.size"),
        (
            "optimizer=diloco quorum.size=2 fold=median",
            "2 messages make an update, and it needs 3 to leave a majority",
        ),
    ],
)
def test_what_does_not_fit_is_refused_in_a_line(overrides: str, said: str) -> None:
    with pytest.raises(ConfigError) as error:
        validate(compose(overrides))
    (line,) = error.value.problems
    assert said in line
