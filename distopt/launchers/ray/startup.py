"""The start of a run on Ray: place the actors, compile, connect, initialize the servers, and start the clock.

Every stage raises DistoptError if an actor fails or does not answer in time, and Stopped if the user interrupts.
"""

import time
from collections.abc import Sequence
from concurrent.futures import ThreadPoolExecutor
from contextlib import ExitStack, closing, suppress
from functools import partial
from types import ModuleType
from typing import NamedTuple

from distopt.launchers.ray.actor_memory import count_fitting_actors
from distopt.launchers.ray.actors import ActorPool, list_packages
from distopt.launchers.ray.control import local_state
from distopt.launchers.ray.control.client import Client
from distopt.launchers.ray.control.mode import Mode, NodeMap
from distopt.launchers.ray.control.server_state import split_states
from distopt.launchers.ray.gpu_exchange import choose_gpu_exchange
from distopt.launchers.ray.gpu_warnings import warn_of_shared_gpu
from distopt.launchers.ray.hosts import local_cluster
from distopt.launchers.ray.hosts.calls import StartupWaiter, wait_while_alive
from distopt.launchers.ray.hosts.idle import Idle
from distopt.launchers.ray.hosts.layout import Layout, layout, nvidia_gpus, unlike, unused
from distopt.launchers.ray.hosts.liveness import ActorTeam, WorkerMonitor
from distopt.launchers.ray.hosts.nodes import have_same_hardware, lacking_cuda, require_same_versions
from distopt.launchers.ray.hosts.placement import Placement, require_room
from distopt.launchers.ray.hosts.recovery import plan_recovery
from distopt.launchers.ray.modes import MODES
from distopt.launchers.ray.modes.shards.colocation import colocate_server
from distopt.launchers.ray.protocol import (
    DeviceReport,
    EvaluatorApi,
    JournalPosition,
    SenderId,
    ServerApi,
    ServerSetup,
    WorkerApi,
)
from distopt.launchers.ray.remote import ActorApi
from distopt.launchers.ray.transport import sockets
from distopt.launchers.ray.transport.channel import Endpoint
from distopt.launchers.ray.transport.link import Lost
from distopt.records import Interrupted, Watch
from distopt.rules.windows import plan_of
from distopt.system import preload
from distopt.training.evaluation.stopping import StopPolicy
from distopt.training.plan.cadence import Cadence
from distopt.training.plan.experiment import Experiment
from distopt.training.plan.shapes import shapes

RESTART_TRAFFIC = (
    "launcher.on_worker_loss=replace: all-reduce, shards and servers on the workers' hosts recover from checkpoints, "
    "and training pauses while the states are sent for these; checkpoint.seconds sets how often"
)


class PlacedActors(NamedTuple):
    """A run's actors, on the nodes that `launcher.placement` promises."""

    pool: ActorPool
    mode: Mode  # has the servers
    client: type[Client]
    teams: list[ActorTeam]
    evaluator: EvaluatorApi | None  # if evaluations are needed during training
    placement: Placement
    epoch: int  # how many sets of servers the run has had before
    warnings: list[str]

    @property
    def workers(self) -> list[WorkerApi]:
        """All worker actors."""
        return [actor for team in self.teams for actor in team.actors]


class CompiledActors(NamedTuple):
    """What is known once all actors have compiled their programs."""

    experiment: Experiment  # with the workers' speeds
    warnings: list[str]


class RunningActors(NamedTuple):
    """A run's actors while its clock runs."""

    experiment: Experiment  # with the workers' speeds
    actors: PlacedActors
    endpoints: list[Endpoint]
    monitor: WorkerMonitor
    warnings: list[str]


def start_actors(
    ray: ModuleType,
    idle: Idle,
    experiment: Experiment,
    epoch: int,
    watch: Watch,
    interrupted: Interrupted,
    resources: ExitStack,
) -> RunningActors:
    """Take a run through all stages. Its actors end with `resources`, also if a stage fails."""
    sockets.warnings.clear()
    waiter = StartupWaiter(experiment.spec.execution.faults.timeout_s, interrupted)
    placed = place_actors(ray, idle, experiment, epoch, waiter, resources)
    watch.enter("compile")
    compiled = compile_actors(placed, placed.mode.experiment, waiter)
    endpoints = connect_actors(placed, compiled, waiter)
    initialize_servers(placed, compiled, waiter)
    warm_up_evaluator(placed, interrupted)
    watch.enter("train")  # before the servers' clock starts, so that no commit is later than training
    return start_training(placed, compiled, endpoints, waiter)


def place_actors(
    ray: ModuleType, idle: Idle, experiment: Experiment, epoch: int, waiter: StartupWaiter, resources: ExitStack
) -> PlacedActors:
    """Reserve resources, and create all actors; raises ConfigError if the cluster lacks CPUs or GPUs."""
    planned, warnings = _plan_layout(ray, experiment, waiter)
    if planned.gpus:
        experiment = experiment.with_settings({"launcher.gpus_per_actor": planned.gpus})
    pool = resources.enter_context(closing(ActorPool(ray, experiment, planned, idle)))
    waiter.resolve([pool.reserve()], "free resources on the cluster")
    team_nodes = pool.list_team_nodes()
    nodes = NodeMap(
        driver=ray.get_runtime_context().get_node_id(),
        of_workers=[own[0] for own, workers in zip(team_nodes, planned.hosted, strict=True) for _ in workers],
        alive=[node["NodeID"] for node in ray.nodes() if node["Alive"]],
    )
    are_nodes_alike = partial(have_same_hardware, ray, set(nodes.of_workers), waiter.resolve)
    experiment, exchange_warnings = choose_gpu_exchange(experiment, planned, are_nodes_alike)
    experiment, server_warnings = colocate_server(experiment, nodes)
    warnings += exchange_warnings + server_warnings
    mode_class = MODES[experiment.mode]
    specs = mode_class.plan_servers(experiment, make_server_setup(experiment, epoch, planned), nodes)

    other_worker_nodes = {node for own in team_nodes for node in own} - {nodes.driver}
    other_server_nodes = {spec.node for spec in specs} - {nodes.driver}
    asks_for_checkpoints = experiment.spec.limits.checkpoints.is_asked
    experiment = plan_recovery(experiment, mode_class.restarts or bool(other_server_nodes & other_worker_nodes))
    pool.change_experiment(experiment)
    specs = [spec._replace(setup=spec.setup._replace(spec=experiment.spec)) for spec in specs]
    require_same_versions(ray, other_worker_nodes | other_server_nodes, waiter.resolve)
    if packages := list_packages(experiment):
        require_same_versions(ray, other_worker_nodes, waiter.resolve, more=packages)

    servers = [pool.create_server(spec) for spec in specs]
    sender = SenderId(epoch=epoch)
    client = mode_class.choose_client(experiment, nodes)
    teams = [pool.create_team(workers, client, servers, sender) for workers in planned.hosted]
    evaluator = None
    if experiment.evaluation.goals or experiment.spec.limits.checkpoints.is_asked:
        evaluator = teams[0].actors[0] if planned.evaluates_on_worker else pool.create_evaluator()
        warnings += warn_of_shared_gpu(experiment, planned)
    waiter.resolve(pool.end_reuse())
    placement = _check_placement(experiment, nodes.driver, servers, teams, waiter)
    if placement.spans_nodes:
        warnings += mode_class.list_extra_traffic(experiment)
        if experiment.spec.limits.checkpoints.is_asked and not asks_for_checkpoints:
            warnings.append(RESTART_TRAFFIC)
    return PlacedActors(pool, mode_class(experiment, servers), client, teams, evaluator, placement, epoch, warnings)


def make_server_setup(experiment: Experiment, epoch: int, planned: Layout | None = None) -> ServerSetup:
    """Return the setup of a run's only server. It also compiles the rounds after the loss of one `planned` actor."""
    budget = experiment.budget
    round_sizes = budget.list_last_round_sizes()
    if planned and experiment.spec.execution.faults.continues_without_workers:
        survivors = {experiment.workers - len(workers) for workers in planned.hosted}
        round_sizes = [*round_sizes, *(count for count in survivors if 0 < count < budget.quorum)]
    assert experiment.source is not None, "actors build their rules from the configuration"
    return ServerSetup(
        spec=experiment.spec,
        source=experiment.source,
        shapes=shapes(experiment),
        state_shapes=local_state.checkpoint_layout(experiment),
        slot_shapes=local_state.slot_layout(experiment),
        step_limits=budget.own_limits.steps.tolist(),
        stop_policy=StopPolicy(experiment.spec.limits.stop, shared_steps=budget.shared_steps),
        last_round_sizes=round_sizes,
        epoch=epoch,
    )


def _plan_layout(ray: ModuleType, experiment: Experiment, waiter: StartupWaiter) -> tuple[Layout, list[str]]:
    """Deal the workers to actors that the cluster has room for; return these, and warnings of unused GPUs."""
    request = experiment.spec.execution.actors
    available = ray.cluster_resources()
    gpus = available.get("GPU", 0)
    framework = experiment.problem.model.backend.select_framework(experiment.config)
    gpu_problems = lacking_cuda(ray, waiter.resolve, framework) if gpus else None
    most_actors = count_fitting_actors(experiment) if local_cluster.running() else None
    planned = layout(experiment, available.get("CPU", 0), gpus, gpu_problems, most_actors)
    require_room(request.placement, planned, ray.nodes())
    return planned, unused(planned, request.gpus_per_actor, nvidia_gpus(ray.nodes()), gpu_problems or (), framework)


def _check_placement(
    experiment: Experiment,
    driver_node: str,
    servers: Sequence[ServerApi],
    teams: Sequence[ActorTeam],
    waiter: StartupWaiter,
) -> Placement:
    """Wait until all actors answer, and return their nodes; raises DistoptError if these break a promise."""
    pings = [server.ping.submit() for server in servers]
    preload.now()
    locations = waiter.gather(pings, "the server to start on the driver's node")
    workers = [actor for team in teams for actor in team.actors]
    locations += waiter.gather([actor.ping.submit() for actor in workers])
    for actor, location in zip([*servers, *workers], locations, strict=True):
        actor.link.host = None if location.node == driver_node else location.host
    server_nodes = [location.node for location in locations[: len(servers)]]
    worker_nodes = [location.node for location in locations[len(servers) :]]
    strategy = experiment.spec.execution.actors.placement
    placement = Placement(strategy, driver_node, server_nodes[0], worker_nodes, server_nodes[1:])
    placement.check(is_colocated=experiment.mode == "shards" and experiment.spec.execution.colocates_servers)
    return placement


def compile_actors(placed: PlacedActors, experiment: Experiment, waiter: StartupWaiter) -> CompiledActors:
    """Let all actors compile at the same time, and measure the workers' speeds if their windows depend on them."""
    workers = placed.workers
    server_calls = [server.compile.submit() for server in placed.mode.servers]
    worker_calls = [worker.compile.submit() for worker in workers]
    waiter.gather(server_calls, "the servers to compile")
    device_reports = waiter.gather(worker_calls, "a silent worker to compile", busy=workers)
    if plan_of(experiment.method.optimizer.worker.steps.until):
        speeds = experiment.start.numbers["speeds"] if experiment.start else _measure_speeds(workers, waiter)
        experiment = experiment.with_budget(speeds=tuple(speeds))
    warnings = _warn_of_devices(placed.teams, device_reports) if placed.pool.layout.gpus else []
    return CompiledActors(experiment, warnings)


def _measure_speeds(workers: Sequence[WorkerApi], waiter: StartupWaiter) -> list[float]:
    """Let all workers compute at the same time, and return how fast each is relative to the fastest one."""
    calls = [worker.time_steps.submit() for worker in workers]
    step_s: dict[int, float] = {}
    for of_actor in waiter.gather(calls, "the workers' speeds", busy=workers):
        step_s |= of_actor
    shortest_s = min(step_s.values())
    return [shortest_s / step_s[worker] for worker in sorted(step_s)]


def _warn_of_devices(teams: Sequence[ActorTeam], reports: Sequence[DeviceReport]) -> list[str]:
    """Return the actors' own warnings about their GPUs, or else one if these are of different kinds."""
    own_warnings = dict.fromkeys(warning for report in reports for warning in report.warnings)
    workers_by_actor = [team.workers for team in teams for _ in team.actors]
    return list(own_warnings) or unlike(workers_by_actor, [report.kind for report in reports])


def connect_actors(placed: PlacedActors, compiled: CompiledActors, waiter: StartupWaiter) -> list[Endpoint]:
    """Open every connection and all shared memory that training needs; return where the servers' slots are."""
    servers = placed.mode.servers
    endpoints = waiter.gather([server.open_endpoint.submit() for server in servers])
    speeds = compiled.experiment.budget.speeds
    waiter.gather([worker.connect.submit(endpoints, speeds) for worker in placed.workers])
    if placed.placement.spans_nodes:
        placed.mode.connect_across_nodes(placed.workers, waiter)
    server_actors = [server.link.actor for server in servers]
    waiter.gather([server.connect.submit(server_actors) for server in servers])
    return endpoints


def initialize_servers(placed: PlacedActors, compiled: CompiledActors, waiter: StartupWaiter) -> None:
    """Give the servers their states at a checkpoint, and the initial center, if possible from their own node."""
    experiment = compiled.experiment
    servers = placed.mode.servers
    if experiment.start:
        for server, state in zip(servers, split_states(experiment.start), strict=True):
            server.upload_checkpoint(state)
    # The first server alone decides which updates are evaluated.
    cadences = [experiment.evaluation.make_cadence(), *(Cadence(None) for _ in servers[1:])]
    worker_nodes = dict(zip(placed.workers, placed.placement.workers, strict=True))
    leaders = {worker_nodes[team.actors[0]]: team.actors[0] for team in reversed(placed.teams)}
    server_nodes = [placed.placement.server, *placed.placement.shards]
    calls = [
        server.initialize.submit(leaders.get(node, placed.workers[0]).link.actor, cadence)
        for server, node, cadence in zip(servers, server_nodes, cadences, strict=True)
    ]
    waiter.gather(calls, "the servers to get the initial center", busy=[*servers, *placed.workers])


def warm_up_evaluator(placed: PlacedActors, interrupted: Interrupted) -> None:
    """Let the actor that evaluates during training compile, on the first snapshot. Losses are left to the driver."""
    mode = placed.mode
    if placed.evaluator is None:
        return
    with suppress(Lost):
        if not mode.first_server.fetch_report(JournalPosition(), checkpointed_update=0).snapshots:
            return  # workers have yet to send it
        timeout_s = mode.experiment.spec.execution.faults.timeout_s
        call = mode.request_evaluation(placed.evaluator, 0, evaluated=0)
        wait_while_alive(call, [placed.evaluator, *mode.servers], timeout_s, interrupted)


def start_training(
    placed: PlacedActors, compiled: CompiledActors, endpoints: list[Endpoint], waiter: StartupWaiter
) -> RunningActors:
    """Let the servers' clocks and the workers start at one moment, although the calls take a latency to arrive."""
    experiment = compiled.experiment
    servers = placed.mode.servers
    latency_s = _measure_latencies(placed)
    servers_told_s = 2 * max(latency_s[server] for server in servers)
    start_at = time.monotonic() + servers_told_s + max(latency_s.values())

    def find_delay_s(actor: ActorApi) -> float:
        return max(0.0, start_at - time.monotonic() - latency_s[actor])

    waiter.gather([server.start_clock.submit(find_delay_s(server)) for server in servers])
    faults = experiment.spec.execution.faults
    monitor = WorkerMonitor(placed.placement.driver, faults.timeout_s, faults.loses_stalled_workers)
    for team in placed.teams:
        monitor.start_team(team, lambda actor: actor.train.submit(find_delay_s(actor)))
    return RunningActors(experiment, placed, endpoints, monitor, placed.warnings + compiled.warnings)


def _measure_latencies(placed: PlacedActors) -> dict[ActorApi, float]:
    """Return half of the shortest of three round trips to each actor; 0 on a single node."""
    actors: list[ActorApi] = [*placed.mode.servers, *placed.workers]
    if not placed.placement.spans_nodes:
        return dict.fromkeys(actors, 0.0)

    def time_ping(actor: ActorApi) -> float:
        began = time.monotonic()
        actor.ping()
        return time.monotonic() - began

    with ThreadPoolExecutor(len(actors)) as threads:
        rounds = [list(threads.map(time_ping, actors)) for _ in range(3)]
    return {actor: min(seconds) / 2 for actor, *seconds in zip(actors, *rounds, strict=True)}
