"""How long q workers take to add up a commit of B bytes among themselves, without a server, and what each sends.

A link takes a seconds per message and b seconds per byte, both ways at once. Adding takes no time. p is the largest
power of two up to q, and r = 1 if q is none, else 0.

| pattern | seconds | sent, and received, by a worker |
|---|---|---|
| ring | 2 (q − 1) a + 2 (q − 1) / q · B b | 2 (q − 1) / q · B |
| doubling | (log₂ p + 2 r) (a + B b) | log₂ p · B |
| halving | 2 (log₂ p + r) a + (2 (p − 1) / p + 2 r) B b | 2 (p − 1) / p · B |
| tree | 2 ⌈log₂ q⌉ (a + B b) | B for each worker it adds or sends to, at most ⌈log₂ q⌉ B, and B for its own parent |
| hierarchical | 2 (m − 1) a_l + 2 (m − 1) / m · B b_l + 2 (G − 1) a + 2 (G − 1) / G · B / m · b | both sums of bytes |

Doubling and halving pair workers. If q is no power of two, q − p workers first hand all they have to a partner, and get
the result back at the end: one more round each way. They send B; their partners send B more than the table says.

Hierarchical is a ring in each of G groups of m workers on local links (l). Between its halves, every worker runs a ring
over the wide links, with those that hold the same m-th of the sum in the other groups. If groups differ in size, the
largest m decides the time on local links, and the smallest one the time on wide links.

Source: R. Thakur, R. Rabenseifner, W. Gropp, "Optimization of Collective Communication Operations in MPICH", 2005.
"""

from collections import Counter
from collections.abc import Callable, Mapping, Sequence
from functools import lru_cache
from math import ceil
from typing import NamedTuple

from distopt.cluster.links import Link


class Cost(NamedTuple):
    """What an exchange takes."""

    seconds: float
    bytes: list[int]  # what each worker sends, and receives


class Collective(NamedTuple):
    """How workers add up their commits among themselves.

    pattern: one of `PATTERNS`, or `hierarchical`. wide: the links between workers, local: those inside a group.
    group_size: workers with neighbouring numbers that make a group.
    """

    pattern: str
    wide: Link = Link()
    local: Link = Link()
    group_size: int = 1
    gathers: bool = False  # whether messages cannot be summed; they are then all-gathered, whatever the pattern

    def cost(self, workers: Sequence[int], size: int) -> Cost:
        """Return what it takes until each of these workers has the sum of their messages of `size` bytes."""
        if self.gathers:
            return gather(len(workers), size, self.wide)
        if self.pattern != "hierarchical":
            return PATTERNS[self.pattern](len(workers), size, self.wide)
        members = Counter(worker // self.group_size for worker in workers)
        inside = {m: ring(m, size, self.local) for m in set(members.values())}
        between = {m: ring(len(members), ceil(size / m), self.wide) for m in inside}
        seconds = inside[max(inside)].seconds + ring(len(members), size / min(inside), self.wide).seconds
        sent = {m: inside[m].bytes[0] + between[m].bytes[0] for m in inside}
        return Cost(seconds, [sent[members[worker // self.group_size]] for worker in workers])


def ring(workers: int, size: float, link: Link) -> Cost:
    """Return the cost of a ring: each of the q-ths of the sum goes round once to be added up, and once to be told."""
    share = 2 * (workers - 1) / workers * size
    return Cost(link.seconds(2 * (workers - 1), share), [ceil(share)] * workers)


def gather(workers: int, size: float, link: Link) -> Cost:
    """Return the cost of an all-gather in a ring: every message goes round once, whole."""
    return Cost(link.seconds(workers - 1, (workers - 1) * size), [ceil((workers - 1) * size)] * workers)


def doubling(workers: int, size: int, link: Link) -> Cost:
    """Return the cost of recursive doubling: workers at distances 1, 2, 4, … exchange all they have."""
    rounds, rest = _pairs(workers)
    return _handed(rest, size, link, Cost(link.seconds(rounds, rounds * size), [rounds * size] * workers))


def halving(workers: int, size: int, link: Link) -> Cost:
    """Return the cost of recursive halving, where pairs split what they have, and doubling, where they join it."""
    rounds, rest = _pairs(workers)
    share = 2 * (1 - 2.0**-rounds) * size
    return _handed(rest, size, link, Cost(link.seconds(2 * rounds, share), [ceil(share)] * workers))


def tree(workers: int, size: int, link: Link) -> Cost:
    """Return the cost of a binomial tree: the sum flows to its root, and the result back to the leaves."""
    rounds = (workers - 1).bit_length()
    sent = [(children + (i > 0)) * size for i, children in enumerate(_children(workers))]
    return Cost(link.seconds(2 * rounds, 2 * rounds * size), sent)


@lru_cache(maxsize=4)
def _children(workers: int) -> list[int]:
    """Return how many children each worker has in a binomial tree with root 0: i + 2ᵏ where 2ᵏ⁺¹ divides i."""
    rounds = range((workers - 1).bit_length())
    return [sum(not i % (2 << k) and i + (1 << k) < workers for k in rounds) for i in range(workers)]


def _pairs(workers: int) -> tuple[int, int]:
    """Return log₂ p of the largest power of two p up to the number of workers, and how many workers are beyond p."""
    rounds = workers.bit_length() - 1
    return rounds, workers - 2**rounds


def _handed(rest: int, size: int, link: Link, cost: Cost) -> Cost:
    """Return a cost to which `rest` workers are added, which hand their message to a partner each."""
    if not rest:
        return cost
    first = [size, cost.bytes[0] + size] * rest  # who hands over, and its partner
    return Cost(cost.seconds + link.seconds(2, 2 * size), first + cost.bytes[2 * rest :])


PATTERNS: Mapping[str, Callable[[int, int, Link], Cost]] = {
    "ring": ring,
    "doubling": doubling,
    "halving": halving,
    "tree": tree,
}
