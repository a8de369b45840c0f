"""The messages of which patterns between processes are made."""

import pytest

from distopt.launchers.ray.hosts.network import steps


def heard(pattern: str, size: int, at_first: list[int]) -> list[int]:
    """What every process has after a pattern in which it adds what it hears."""
    values = at_first
    for step in steps(pattern, size):
        assert len({source for source, _ in step}) == len({target for _, target in step}) == len(step)
        sums = list(values)
        for source, target in step:
            sums[target] += values[source]
        values = sums
    return values


@pytest.mark.parametrize("size", range(2, 10))
def test_patterns_bring_messages_where_they_are_meant_to_go(size: int) -> None:
    own = [2**process for process in range(size)]
    assert heard("broadcast", size, [1] + [0] * (size - 1)) == [1] * size
    assert heard("reduce", size, own)[0] == heard("gather", size, own)[0] == sum(own)
    assert heard("send", size, [1] + [0] * (size - 1))[:2] == [1, 1]
