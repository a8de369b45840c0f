"""The driver's side of an exchange mode. This class has one server; modes with several extend it."""

from collections.abc import Sequence
from typing import ClassVar, NamedTuple

from distopt.launchers.ray.control.backend import Backend
from distopt.launchers.ray.control.client import Client
from distopt.launchers.ray.hosts.calls import StartupWaiter, wait_while_alive
from distopt.launchers.ray.hosts.host import Host, ServerHost
from distopt.launchers.ray.protocol import (
    EvaluatorApi,
    JournalPosition,
    Report,
    ServerApi,
    ServerSetup,
    WorkerApi,
)
from distopt.launchers.ray.remote import Pending
from distopt.launchers.ray.transport.link import Lost
from distopt.records import Row
from distopt.rules import Params
from distopt.runs.stops import Stop
from distopt.training.plan.experiment import Experiment


class NodeMap(NamedTuple):
    """The nodes of a cluster, by Ray's IDs."""

    driver: str
    of_workers: Sequence[str]  # by worker
    alive: Sequence[str]


class ServerSpec(NamedTuple):
    """A server-side actor to create."""

    backend: type[Backend]
    setup: ServerSetup
    node: str
    host: type[Host] = ServerHost


class Mode:
    """A run's servers as one. The first decides when training ends.

    Its methods raise `Lost` if a server is gone.
    """

    client: ClassVar[type[Client]]
    deadlocks: ClassVar[bool] = False  # whether the others may wait for each other for ever after a worker's loss
    restarts: ClassVar[bool] = False  # whether no new worker can join the others, wherever the actors are
    spreads_snapshots: ClassVar[bool] = False  # whether each server keeps a part of every snapshot

    def __init__(self, experiment: Experiment, servers: Sequence[ServerApi]) -> None:
        self.experiment = experiment
        self.servers = servers
        self.first_server = servers[0]
        self.latest_update = 0  # that the first server has reported
        self._position = JournalPosition()

    @classmethod
    def choose_client(cls, experiment: Experiment, nodes: NodeMap) -> type[Client]:
        """Return the workers' client for a run on some nodes."""
        return cls.client

    @classmethod
    def plan_servers(cls, experiment: Experiment, setup: ServerSetup, nodes: NodeMap) -> list[ServerSpec]:
        """Return the actors to create, given the setup of a single server."""
        raise NotImplementedError

    @classmethod
    def list_extra_traffic(cls, experiment: Experiment) -> list[str]:
        """Return warnings for a run across nodes: what it sends on the clock beside the method's messages, and why."""
        return []

    def connect_across_nodes(self, workers: Sequence[WorkerApi], waiter: StartupWaiter) -> None:
        """Prepare the links between nodes. Workers probe theirs one after the other, so that each has them alone."""
        for worker in workers:
            waiter.gather([worker.probe_links.submit()])

    def ping_servers(self) -> None:
        """Make sure that all servers are alive."""
        for server in self.servers:
            server.ping()

    def wait_for[Result](self, call: Pending[Result]) -> Result:
        """Return the result of a call that waits for a transfer, however long that takes while all servers answer."""
        return wait_while_alive(call, self.servers, self.experiment.spec.execution.faults.timeout_s)

    def fetch_report(self, checkpointed_update: int) -> Report:
        """Return what is new since the last report, up to a checkpoint after the given update if there is one."""
        report = self.first_server.fetch_report(self._position, checkpointed_update)
        self._position = report.position
        if report.commits:
            self.latest_update = report.commits[-1]["update"]
        return report

    def lose_workers(self, workers: Sequence[int], incarnation: int, reason: str) -> bool:
        """Give up lost workers; return whether they leave work undone."""
        return self.first_server.lose_workers(workers, incarnation, reason)

    def needs_replacement_for_checkpoint(self, *, spans_nodes: bool) -> bool:
        """Return whether only a new process in place of a lost worker can lead to a last checkpoint."""
        return False

    def stop_surviving_servers(self, stop: Stop) -> None:
        """End training after the loss of a server; raises Lost unless the others have the whole center."""
        raise Lost("the center was lost with its server")

    def check_settled(self) -> bool:
        """Return, once all workers have stopped, whether nothing is under way between the servers."""
        return True

    def close(self) -> list[int]:
        """Take a last snapshot, and return the updates of all snapshots."""
        return self.first_server.close()

    @property
    def snapshot_servers(self) -> Sequence[ServerApi]:
        """The servers that keep the snapshots."""
        return self.servers if self.spreads_snapshots else self.servers[:1]

    def request_evaluation(
        self, actor: EvaluatorApi, index: int, evaluated: int, is_last: bool = False
    ) -> Pending[list[Row]]:
        """Let an actor fetch a snapshot and evaluate it. The servers forget the first `evaluated` ones."""
        return actor.evaluate.submit([server.link.actor for server in self.snapshot_servers], index, evaluated, is_last)

    def fetch_center(self, index: int) -> Params:
        """Return what `model.npz` holds of a snapshot."""
        return self.first_server.fetch_center(index)

    def describe(self) -> Row:
        """Return what `run.json` says about the servers."""
        return self.first_server.describe()
