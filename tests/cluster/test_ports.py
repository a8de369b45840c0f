"""A port that messages share, against a simulation in small steps."""

import numpy as np
import pytest

from distopt.cluster.ports import NEVER, Port, passed


@pytest.mark.slow
@pytest.mark.parametrize("servers", [1, 3])
def test_messages_under_way_are_equally_fast(servers):
    rng = np.random.default_rng(servers)
    begin, left = np.sort(rng.uniform(0, 5, 12)), rng.uniform(0.1, 2, 12)
    port, found = Port(servers), {}
    for worker, now in enumerate([*begin, NEVER]):
        while port.due < now:
            end, who, what = port.end()
            found[who] = end
            assert what == f"message {who}"
        if now < NEVER:
            port.begin(now, worker, f"message {worker}", left[worker])
    step, expected = 1e-3, np.zeros(12)
    for now in np.arange(0, 30, step):
        under_way = (begin <= now) & (left > 0)
        left[under_way] -= step * min(1, servers / max(1, under_way.sum()))
        expected[under_way] = now + step
    assert [found[worker] for worker in range(12)] == pytest.approx(expected.tolist(), abs=0.02)


def test_times_are_given_in_the_order_of_the_messages():
    begin, seconds = np.array([5.0, 0.0, 1.0]), np.array([1.0, 3.0, 1.0])
    assert passed(begin, seconds).tolist() == [6.0, 4.0, 3.0]
