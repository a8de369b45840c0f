"""The order in which several servers apply commits."""

import asyncio

import pytest

from distopt.launchers.ray.modes.shards.order import Order


async def had(order: Order, *commits: tuple[int, int]) -> list[tuple[int, int]]:
    """Let commits arrive in this order, tell the order (1, 1), (2, 1), (3, 1), and return in which they had turns."""
    found = []

    async def arrive(commit: tuple[int, int]) -> None:
        if await order.turn(*commit):
            found.append(commit)

    arrived = [asyncio.ensure_future(arrive(commit)) for commit in commits]
    await asyncio.sleep(0)
    for number in (3, 1, 2):  # calls between actors may overtake each other
        await order.tell(number, number, 1)
    await order.end(3)
    await asyncio.gather(*arrived)
    return found


def test_commits_are_applied_in_the_order_of_the_first_server() -> None:
    found = asyncio.run(had(Order(strict=True), (2, 1), (3, 1), (1, 1), (4, 1)))
    assert found == [(1, 1), (2, 1), (3, 1)]  # the first server did not take that of worker 4


def test_each_server_may_have_an_order_of_its_own_of_the_same_commits() -> None:
    found = asyncio.run(had(Order(strict=False), (2, 1), (3, 1), (1, 1), (4, 1)))
    assert sorted(found) == [(1, 1), (2, 1), (3, 1)]
    assert found != sorted(found)


@pytest.mark.parametrize("strict", [True, False])
def test_a_repeated_call_has_its_turn_once_and_is_answered(strict: bool) -> None:
    async def twice() -> None:
        order = Order(strict=strict)
        await order.tell(1, 0, 1)
        assert await order.turn(0, 1)
        assert await order.turn(0, 1)
        assert not order.complete
        await order.end(1)
        assert order.complete

    asyncio.run(twice())


def test_after_a_failure_nobody_waits_for_parts_that_never_come() -> None:
    async def fail() -> bool:
        order = Order(strict=True)
        await order.tell(1, 0, 1)  # its part for this server is lost
        await order.tell(2, 1, 1)
        waiting = asyncio.ensure_future(order.turn(1, 1))
        await asyncio.sleep(0)
        await order.end(None)
        return await waiting

    assert not asyncio.run(fail())
