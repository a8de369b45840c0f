"""A parameter server in each region of workers, and a global one whose workers these servers are."""

from collections.abc import Sequence

from distopt.launchers.ray.control.client import ClientParts, make_state_wire
from distopt.launchers.ray.control.mode import Mode, NodeMap, ServerSpec
from distopt.launchers.ray.hosts.host import RegionHost
from distopt.launchers.ray.modes.regions.global_server import GlobalServer
from distopt.launchers.ray.modes.regions.protocol import GlobalServerApi, name_region_server
from distopt.launchers.ray.modes.regions.region_server import RegionServer
from distopt.launchers.ray.modes.server.client import ServerClient
from distopt.launchers.ray.modes.server.held_states import list_state_traffic
from distopt.launchers.ray.modes.server.protocol import Wires
from distopt.launchers.ray.protocol import Report, ServerApi, ServerSetup
from distopt.launchers.ray.transport.channel import Channel
from distopt.runs.stops import Stop
from distopt.training.evaluation.stopping import StopPolicy
from distopt.training.plan.experiment import Experiment
from distopt.training.plan.shapes import shapes


def group_by_server(experiment: Experiment, workers: Sequence[int]) -> dict[int, list[int]]:
    """Return some workers by the index of their region's server; index 0 is the global server."""
    synchrony = experiment.method.optimizer.synchrony
    workers_by_server: dict[int, list[int]] = {}
    for worker in workers:
        server = 1 + synchrony.group_of(worker, experiment.workers)
        workers_by_server.setdefault(server, []).append(worker)
    return workers_by_server


class RegionClient(ServerClient):
    """Each worker exchanges with the server of its region."""

    @classmethod
    def _open_channels(cls, parts: ClientParts) -> dict[int, Channel]:
        slot_sizes = Wires(shapes(parts.experiment)).list_slot_sizes(make_state_wire(parts.experiment))
        workers_by_server = group_by_server(parts.experiment, parts.setup.workers)
        return {server: parts.open_channel(server, own, slot_sizes) for server, own in workers_by_server.items()}


class Regional(Mode):
    """The global server records for all regions."""

    client = RegionClient

    def __init__(self, experiment: Experiment, servers: Sequence[ServerApi]) -> None:
        super().__init__(experiment, servers)
        self._global_server = GlobalServerApi(self.first_server.link)
        self._has_lost_region = False
        for region, server in enumerate(servers[1:]):
            server.link.role = name_region_server(region)

    @classmethod
    def plan_servers(cls, experiment: Experiment, setup: ServerSetup, nodes: NodeMap) -> list[ServerSpec]:
        """Return the global server on the driver's node, and each region's where its first worker is."""
        limits = experiment.spec.limits.stop._replace(updates=None)  # only the global server knows all updates
        policy = StopPolicy(limits, shared_steps=experiment.budget.shared_steps)
        specs = [ServerSpec(GlobalServer, setup, nodes.driver)]
        for index, workers in group_by_server(experiment, range(experiment.workers)).items():
            region_setup = setup._replace(rank=index, own_workers=workers, stop_policy=policy)
            specs.append(ServerSpec(RegionServer, region_setup, nodes.of_workers[workers[0]], RegionHost))
        return specs

    @classmethod
    def list_extra_traffic(cls, experiment: Experiment) -> list[str]:
        """Return what recovery from a lost worker costs."""
        return list_state_traffic(experiment)

    def fetch_report(self, checkpointed_update: int) -> Report:
        """Return what is new in all regions."""
        if not self._has_lost_region:
            self._global_server.read_regions()
        return super().fetch_report(checkpointed_update)

    def lose_workers(self, workers: Sequence[int], incarnation: int, reason: str) -> bool:
        """Give up lost workers in their regions; return whether they leave work undone."""
        leave_work = False
        for index, own in group_by_server(self.experiment, workers).items():
            leave_work |= self.servers[index].lose_workers(own, incarnation, reason)
        return leave_work

    def stop_surviving_servers(self, stop: Stop) -> None:
        """End training at the global server, which has the center if it was a region's server that was lost."""
        self._has_lost_region = True
        self._global_server.request_stop(stop)

    def check_settled(self) -> bool:
        """Wait until no message between servers is under way."""
        self.wait_for(self._global_server.settle.submit())
        return True

    def close(self) -> list[int]:
        """Let the global server have what the regions have not sent, and take a last snapshot."""
        self.wait_for(self._global_server.collect_remainders.submit())
        return super().close()
