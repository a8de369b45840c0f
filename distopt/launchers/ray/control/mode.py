"""The driver's side of an exchange mode. This class has one server-side actor; modes with several extend it."""

from collections.abc import Callable, Sequence
from typing import Any, NamedTuple

from distopt.launchers.ray.control.backend import Backend
from distopt.launchers.ray.control.client import Client
from distopt.launchers.ray.control.controller import Report
from distopt.launchers.ray.hosts.host import Host, ServerHost
from distopt.training.plan.experiment import Experiment


class ServerSpec(NamedTuple):
    """A server-side actor to create."""

    backend: Callable[..., Backend]
    node: str
    host: type[Host] = ServerHost


class Mode:
    """A run's server-side actors. The first one is on the driver's node, and decides when training ends.

    Args:
        experiment: the run.
        ask: calls a method of an actor; raises `Lost`.
    """

    backend: type[Backend]
    client: type[Client]
    host: type[Host] = ServerHost
    deadlocks = False  # whether the others may wait for each other for ever after a worker's loss
    restarts = False  # whether a worker is replaced by restarting all actors from the last checkpoint

    def __init__(self, experiment: Experiment, ask: Callable[..., Any]) -> None:
        self.experiment, self.ask = experiment, ask
        self.actors: list[Any] = []

    def servers(self, here: str, workers: Sequence[str], nodes: Sequence[str]) -> list[ServerSpec]:
        """Return the actors to create, given the driver's node, that of each worker, and all nodes."""
        return [ServerSpec(self.backend, here, self.host)]

    def first(self, method: str, *arguments: Any) -> Any:
        """Call the first actor."""
        return self.ask(self.actors[0], method, *arguments)

    def check(self) -> None:
        """Raise `Lost` if an actor is gone."""
        for actor in self.actors:
            self.ask(actor, "open")

    def news(self, seen: int, events: int, checkpointed: int) -> Report:
        """Return what is new; see `Controller.news`."""
        return self.first("news", seen, events, checkpointed)

    def complete(self, report: Report) -> Report:
        """Return a report of the first actor with what the others add to it."""
        return report

    def lose(self, workers: list[int], incarnation: int, reason: str) -> bool:
        """Give up lost workers; return whether they leave work undone."""
        return bool(self.first("lose", workers, incarnation, reason))

    def settled(self) -> bool:
        """Return, once all workers have stopped, whether nothing is under way between the actors."""
        return True

    def close(self) -> int:
        """Take a last snapshot, and return the number of snapshots."""
        return len(self.first("close"))

    def snapshot(self, index: int) -> list[Any]:
        """Return references to a snapshot, or to its shards."""
        return [self.actors[0].call.remote("snapshot", index)]

    def final(self) -> Any:
        """Close, and return what is kept of the last snapshot."""
        return self.first("final", self.close() - 1)
