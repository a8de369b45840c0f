"""Measures how long processes take for the patterns by which they speak to each other.

| pattern | what B bytes do |
|---|---|
| send | go from the first process to the second one |
| broadcast | go from the first process to all, down a binomial tree |
| reduce | of every process are added up, up the same tree, for the first one |
| gather | of every process go to the first one, each message by itself, as commits to a server |
| all-reduce | of every process are added up for all, by the ring of JAX's collectives |

Only the first process's clock is read. In a round, a single number goes the opposite way, before what ends at the first
process and after what begins there: so no round begins before the last one is over. With T(B) the time of such a round,
the pattern takes T(B) - T(0) / 2. An all-reduce needs no such answer. The least time of several rounds counts, because
other load only adds.
"""

import time
from collections.abc import Mapping
from typing import Any

import jax
import numpy as np

from distopt.errors import DistoptError
from distopt.launchers.ray.hosts import local_cluster, nodes
from distopt.launchers.ray.hosts.host import Host, ServiceFactory
from distopt.launchers.ray.remote import ActorApi, Pending, Service, Stored, remote_call, serves
from distopt.launchers.ray.transport.collective import AXIS, Group, place
from distopt.launchers.ray.transport.link import Link, describe_failure
from distopt.runs.provenance import cores
from distopt.system.gpus import build_environment

Step = list[tuple[int, int]]  # who sends to whom at once
PATTERNS = ("send", "broadcast", "reduce", "gather", "all-reduce")
OUTWARD = ("send", "broadcast")  # begin at the first process
COUNTS = {1: 0, 2**12: 1, 2**16: 16, 2**20: 16, 2**22: 4}  # float32 numbers of a message: how much longer they take
BYTES = 4  # of a number
ROUNDS, SPENT_S, LONGEST_S = 20, 0.5, 5.0  # at most, for one pattern and size; the next size is left out beyond
ANSWER_S = 120  # until processes have met, and until a pattern is measured
OBJECT_STORE = 100 * 2**20


def steps(pattern: str, size: int) -> list[Step]:
    """Return which messages make a pattern among `size` processes; an all-reduce is one of JAX's own."""
    if pattern == "send":
        return [[(0, 1)]]
    if pattern == "gather":
        return [[(sender, 0)] for sender in range(1, size)]
    if pattern == "reduce":
        return _mirrored(steps("broadcast", size))
    return [
        [(i, i + far) for i in range(min(far, size - far))] for far in (2**k for k in range((size - 1).bit_length()))
    ]


def _mirrored(forth: list[Step]) -> list[Step]:
    return [[(target, source) for source, target in step] for step in reversed(forth)]


class MemberApi(ActorApi):
    """The calls of one of the measured processes."""

    @remote_call
    def find_address(self, host: str) -> str:
        """Return a free address of a host, where all processes can meet."""

    @remote_call
    def join(self, address: str, rank: int, size: int) -> None:
        """Meet the other processes."""

    @remote_call
    def time_rounds(self, pattern: str, count: int, number: int) -> float:
        """Return the least seconds of `number` rounds with a message of `count` numbers."""


class Member(Service):
    """One of the processes, in an actor of its own."""

    @serves(MemberApi.find_address)
    def find_address(self, host: str) -> str:
        """Return where all can meet, if this is the first one."""
        return place(host)

    @serves(MemberApi.join)
    def join(self, address: str, rank: int, size: int) -> None:
        """Meet the others."""
        self._group = Group(address, rank, size, timeout=ANSWER_S)

    @serves(MemberApi.time_rounds)
    def time_rounds(self, pattern: str, count: int, number: int) -> float:
        """Let a message of `count` numbers go some rounds; return the least seconds of one, as seen from here."""
        message, one = (np.ones(n, np.float32) for n in (count, 1))
        if pattern == "all-reduce":
            calls = [(self._group.program(lambda x: jax.lax.psum(x, AXIS)), message)]
        else:
            forth = steps(pattern, self._group.size)
            calls = [(self._program(forth), message), (self._program(_mirrored(forth)), one)]
            calls = calls if pattern in OUTWARD else calls[::-1]
        calls = [(program, jax.device_put(x)) for program, x in calls]
        seconds = []
        for _ in range(1 + number):  # the first one compiles
            began = time.perf_counter()
            for program, x in calls:
                jax.block_until_ready(program(x))
            seconds.append(time.perf_counter() - began)
        return min(seconds[1:])

    def _program(self, forth: list[Step]) -> Any:
        """Compile steps in which a process adds what it hears to what it has, and sends that on."""

        def run(x: jax.Array) -> jax.Array:
            for step in forth:
                x = x + jax.lax.ppermute(x, AXIS, step)
            return x

        return self._group.program(run)


def measure(address: str | None, processes: int) -> tuple[int, dict[str, list[tuple[int, float]]]]:
    """Return how many processes took part, and for each pattern pairs of bytes and seconds.

    Args:
        address: of a Ray cluster, each node of which then has one process; None: this machine alone.
        processes: how many this machine has; at least 2.

    Raises:
        DistoptError: nobody answers at the address, the cluster has one node, or a process does not answer.
    """
    if address is not None:
        nodes.call(address)
    with local_cluster.started(cores(), OBJECT_STORE) if address is None else nodes.joined(address) as ray:
        places = [node for node in ray.nodes() if node["Alive"]]
        if address is None:
            places *= processes
        elif len(places) == 1:
            raise DistoptError(
                f"launcher.address={address}: the cluster has one node, and a network needs two; without an address "
                "the processes of this machine are measured"
            )
        members = [_member(ray, node) for node in places]
        try:
            return len(members), _measured(ray, members, places[0]["NodeManagerAddress"])
        finally:
            for member in members:
                member.kill()


def _member(ray: Any, node: Mapping[str, Any]) -> MemberApi:
    from ray.util.scheduling_strategies import NodeAffinitySchedulingStrategy

    there = NodeAffinitySchedulingStrategy(node["NodeID"], soft=False)
    options = {"num_cpus": 0, "max_restarts": 0, "scheduling_strategy": there}
    actor = ray.remote(Host).options(**options).remote(build_environment(1, 0), ServiceFactory(Stored(Member)))
    return MemberApi(Link(actor))


def _measured(ray: Any, members: list[MemberApi], host: str) -> dict[str, list[tuple[int, float]]]:
    """Let processes meet at the first one, on `host`; measure each pattern with every size that is not too slow."""
    (meeting,) = _answers(ray, [members[0].find_address.submit(host)])
    _answers(ray, [member.join.submit(meeting, rank, len(members)) for rank, member in enumerate(members)])
    found: dict[str, list[tuple[int, float]]] = {}
    for pattern in PATTERNS:
        times: list[tuple[int, float]] = []
        for count, longer in COUNTS.items():
            expected = longer * times[-1][1] if times else 0.0
            if expected > LONGEST_S:
                break
            number = round(min(ROUNDS, max(1, SPENT_S / max(expected, 1e-3))))
            calls = [member.time_rounds.submit(pattern, count, number) for member in members]
            times.append((BYTES * count, _answers(ray, calls)[0]))
        answer = 0.0 if pattern == "all-reduce" else min(seconds for _, seconds in times) / 2
        found[pattern] = [(size, seconds - answer) for size, seconds in times]
    return found


def _answers[Result](ray: Any, calls: list[Pending[Result]]) -> list[Result]:
    """Return what processes answer; raises DistoptError if one does not."""
    from ray.exceptions import GetTimeoutError, RayError

    try:
        return ray.get([call.reference for call in calls], timeout=ANSWER_S)
    except GetTimeoutError:
        raise DistoptError(f"processes could not reach each other for {ANSWER_S} seconds; is a link down?") from None
    except RayError as error:
        raise DistoptError(f"a process failed: {describe_failure(error)}") from None
