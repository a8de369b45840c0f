"""Which actors evaluate after training: those on a node with the snapshots, and others where sending them pays."""

import math
from collections.abc import Callable, Sequence
from contextlib import suppress
from functools import cached_property

from distopt.launchers.memory import count_snapshot_bytes
from distopt.launchers.ray.control.mode import Mode
from distopt.launchers.ray.hosts.calls import wait_while_alive
from distopt.launchers.ray.protocol import EvaluatorApi
from distopt.launchers.ray.transport.link import Lost, start_thread

NEW_EVALUATOR_S = 5.0  # about what an actor needs to start and to load a small model
PROBE_S = 1.0  # of remaining evaluations, for which no link is probed


class Evaluators:
    """The actors that can evaluate.

    Args:
        mode: whose servers have the snapshots.
        evaluator: that has evaluated during training, and goes on.
        workers: the first actor of each team.
        create_evaluator: makes a further actor, which without GPUs is on the driver's node.
        use_gpus: whether the workers do, so that no new actor on a CPU could keep up with them.
    """

    def __init__(
        self,
        mode: Mode,
        evaluator: EvaluatorApi | None,
        workers: Sequence[EvaluatorApi],
        create_evaluator: Callable[[], EvaluatorApi],
        use_gpus: bool,
    ) -> None:
        self._mode = mode
        self._create_evaluator = create_evaluator
        self._use_gpus = use_gpus
        self._has_created = False
        self._compiled: set[EvaluatorApi] = set()
        self._evaluation_s = math.inf  # the least of an actor that had compiled
        self._near = [evaluator] if evaluator else []
        self._far: list[EvaluatorApi] = []
        snapshot_nodes = {server.ping().node for server in mode.snapshot_servers}
        pings = {worker: start_thread(worker.ping) for worker in workers if worker is not evaluator}
        for worker, ping in pings.items():
            with suppress(Lost):
                (self._near if ping.result().node in snapshot_nodes else self._far).append(worker)

    def choose(self, remaining: int) -> list[EvaluatorApi]:
        """Return the actors that get the next of so many snapshots."""
        if not (self._near or self._has_created) and self._is_new_actor_faster(remaining):
            self._near.append(self._create_evaluator())
            self._has_created = True
        if not self._near:
            return self._far
        if PROBE_S < remaining * self._evaluation_s < math.inf:
            return self._near + [actor for actor in self._far if self._download_s[actor] < self._evaluation_s]
        return self._near

    def _is_new_actor_faster(self, remaining: int) -> bool:
        if not self._far or self._use_gpus:
            return not self._far
        return remaining / len(self._far) * max(self._download_s[actor] for actor in self._far) > NEW_EVALUATOR_S

    @cached_property
    def _download_s(self) -> dict[EvaluatorApi, float]:
        """How long a snapshot takes to each actor on another node, while all of them share the server's link."""
        experiment = self._mode.experiment
        server = self._mode.first_server
        size = count_snapshot_bytes(experiment)
        probes = {actor: actor.estimate_download_s.submit(server.link.actor, size) for actor in self._far}
        seconds = dict.fromkeys(self._far, math.inf)
        for actor, probe in probes.items():
            with suppress(Lost):
                seconds[actor] = wait_while_alive(probe, [actor, server], experiment.spec.execution.faults.timeout_s)
        return seconds

    def note_evaluation(self, actor: EvaluatorApi, seconds: float) -> None:
        """Note how long an evaluation took."""
        if actor in self._compiled:
            self._evaluation_s = min(self._evaluation_s, seconds)
        self._compiled.add(actor)

    def give_up(self, actor: EvaluatorApi, error: Lost) -> None:
        """Do without an actor; raises Lost if none is left, not even a new one."""
        (self._near if actor in self._near else self._far).remove(actor)
        if self._has_created and not (self._near or self._far):
            raise Lost(f"the center cannot be evaluated: {error}") from None
