"""A parameter server in each region of workers, and a global one whose workers these servers are."""

from collections.abc import Sequence
from functools import partial

from distopt.launchers.ray.control.controller import Report
from distopt.launchers.ray.control.mode import Mode, ServerSpec
from distopt.launchers.ray.hosts.host import RegionHost
from distopt.launchers.ray.modes.regions.global_server import GlobalServer
from distopt.launchers.ray.modes.regions.region_server import RegionServer
from distopt.launchers.ray.modes.server.client import ServerClient
from distopt.training.plan.experiment import Experiment


def routes(experiment: Experiment, workers: Sequence[int]) -> dict[int, list[int]]:
    """Return some workers by the number of their region's actor; actor 0 is the global server."""
    found: dict[int, list[int]] = {}
    for worker in workers:
        found.setdefault(1 + experiment.method.optimizer.synchrony.group_of(worker, experiment.workers), []).append(
            worker
        )
    return found


class RegionClient(ServerClient):
    """Each worker exchanges with the server of its region."""

    def _routes(self) -> dict[int, Sequence[int]]:
        return {**routes(self._experiment, self._workers)}


class Regional(Mode):
    """The global server records for all regions."""

    client = RegionClient

    def servers(self, here: str, workers: Sequence[str], nodes: Sequence[str]) -> list[ServerSpec]:
        """Return the global server on the driver's node, and each region's where its first worker is."""
        regions = routes(self.experiment, range(len(workers))).items()
        own = [ServerSpec(partial(RegionServer, i - 1), workers[first], RegionHost) for i, (first, *_) in regions]
        return [ServerSpec(GlobalServer, here), *own]

    def news(self, seen: int, events: int, checkpointed: int) -> Report:
        """Return what is new in all regions."""
        self.first("backend.poll")
        return super().news(seen, events, checkpointed)

    def lose(self, workers: list[int], incarnation: int, reason: str) -> bool:
        """Give up lost workers in their regions; return whether they leave work undone."""
        own = routes(self.experiment, workers).items()
        return sum(self.ask(self.actors[i], "lose", each, incarnation, reason) for i, each in own) > 0

    def settled(self) -> bool:
        """Wait until no message between servers is under way."""
        self.first("backend.settle")
        return True

    def close(self) -> int:
        """Let the global server have what the regions have not sent, and take a last snapshot."""
        self.first("backend.collect")
        return super().close()
