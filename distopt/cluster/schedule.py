"""The order and the virtual times of all commits of a run: a discrete-event simulation that trains nothing."""

from collections.abc import Iterator

from distopt.cluster import neighbours, regions
from distopt.cluster.draws import Workload, find_turnover
from distopt.cluster.elastic import ElasticSimulation
from distopt.cluster.laws import Law
from distopt.cluster.served import Simulation
from distopt.cluster.settings import Cluster
from distopt.cluster.unsuited import check
from distopt.cluster.workers import Position, StepsOf, Update
from distopt.errors import ConfigError
from distopt.training.evaluation.stopping import StopPolicy
from distopt.training.spec.limits import StopCriteria


def schedule(
    cluster: Cluster, load: Workload, steps_of: StepsOf | None = None, position: Position | None = None
) -> Iterator[Update]:
    """Return the updates of a run in the order applied, lazily; raises `ConfigError` at once for a bad pairing.

    An exchange takes local steps, uplink, a first-come-first-served queue, server work and downlink; equal times are
    ordered by worker. An update is applied when the last of its commits has been served, and its committers continue
    when their replies arrive. `training.server.admission` decides which commits these are, and which workers wait
    longer. A grace time begins when the last commit of a quorum has been served. A worker stops after its budget.
    Pulls, after a failure or before a commit, and dropped commits wait their turn in the queue but take no server time.
    So does a queued pull, which joins the queue when its worker's commit has been served.

    With `Cluster.shared` messages under way share the server's port, see `distopt.cluster.ports`.

    With `Cluster.collective` workers add up their commits among themselves, from the moment the last one is ready; all
    continue together when that is done. A worker that returns gets the center from another one, over both links.

    `distopt.cluster.elastic` says how updates go on without absent workers, and how clients are drawn then.

    With `Cluster.servers` of S each holds an S-th of the parameters. A message is S parts that travel at the same time,
    over S ports and the worker's one line, and an update is made once all parts are there. All servers take the same
    commits in the same order, so one stands for all. With `Cluster.colocated` there is one on each worker, and its port
    is that worker's link.

    Args:
        cluster: what takes how long.
        load: what the run asks of it.
        steps_of: gives the steps of a window when its worker opens it, after the previous update has been taken; None:
            λ steps, or what `load` says. An update without commits tells that a worker returned before this is called
            for the worker.
        position: at which the workers of one server start from its center; None: the run's start.
    """
    if problems := check(cluster, load):
        raise ConfigError(problems)
    if load.peering:
        return neighbours.schedule(cluster, load, load.peering)
    if load.regions:
        return regions.schedule(cluster, load, load.regions)
    if position:
        cluster = cluster._replace(start_s=position.time_s)
    if cluster.collective:
        cluster = cluster._replace(server=Law(0.0), shared=False)  # there is no server
    cluster = cluster.place_servers(load.workers)
    cluster = cluster._replace(server=cluster.server._replace(seconds=cluster.server.seconds / cluster.servers))
    is_elastic = find_turnover(cluster, load).is_elastic
    simulation = (ElasticSimulation if is_elastic else Simulation)(cluster, load, steps_of)
    return simulation.workers.add_losses(simulation.updates(position))


def schedule_until_stop(
    cluster: Cluster, load: Workload, updates: int | None, seconds: float | None
) -> Iterator[Update]:
    """Yield the part of `schedule` that a run with these `stop.updates` and `stop.seconds` takes."""
    policy = StopPolicy(StopCriteria(updates, seconds), shared_steps=load.shared_steps)
    version = used_steps = 0
    for update in schedule(cluster, load):
        if update.follows_outage and policy.check_delay(update.began_s):
            return
        yield update
        version += bool(update.commits)
        used_steps += sum(commit.steps for commit in (*update.dropped, *update.commits))
        if update.ends and policy.check_update(version, update.time_s, used_steps):
            return
