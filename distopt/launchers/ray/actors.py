"""The Ray actors of a run: their resources, their creation, and how long they live."""

from collections.abc import Callable, Hashable, Sequence
from functools import partial
from types import ModuleType
from typing import NamedTuple

from distopt import plugins
from distopt.datasets.encoding import Encoding
from distopt.launchers.ray.control.client import Client
from distopt.launchers.ray.control.controller import Controller
from distopt.launchers.ray.control.mode import ServerSpec
from distopt.launchers.ray.hosts.host import EvaluatorHost, Host, ServiceFactory, WorkerHost
from distopt.launchers.ray.hosts.idle import Idle
from distopt.launchers.ray.hosts.layout import Layout
from distopt.launchers.ray.hosts.liveness import ActorTeam
from distopt.launchers.ray.hosts.nodes import on_node
from distopt.launchers.ray.hosts.placement import assign_bundles, plan_bundles
from distopt.launchers.ray.protocol import EvaluatorApi, SenderId, ServerApi, WorkerApi, WorkerSetup
from distopt.launchers.ray.remote import Service, Stored
from distopt.launchers.ray.team.members import TOPICS, Membership
from distopt.launchers.ray.transport.link import Actor, DriverLink, Reference
from distopt.launchers.ray.worker_actor import EvaluatorService, WorkerService
from distopt.runs.provenance import cores
from distopt.system.gpus import build_environment
from distopt.training.plan.experiment import Experiment
from distopt.trees import LARGE, tree_bytes

SERVER_CALLS = 1000  # that a server takes at a time at least, so that it suits the next run too
WORKER_CALLS = 4  # that a worker actor takes at a time from the driver
NO_RETRIES = {"max_restarts": 0, "max_task_retries": 0}  # links repeat calls, and the driver replaces actors


class ActorResources(NamedTuple):
    """Where an actor runs, and with what."""

    host: type[Host]
    location: Hashable  # its node or bundle, by which an idle actor is found again
    strategy: object = None  # Ray's scheduling strategy; None: anywhere
    cpus: float = 0
    gpus: float = 0
    devices: int = 1
    threads: int = 0  # for an actor without cores of its own
    concurrent_calls: int = WORKER_CALLS


class ActorPool:
    """Reserves resources for a run's workers, and creates its actors; until `end_reuse` it takes idle ones instead."""

    def __init__(self, ray: ModuleType, experiment: Experiment, layout: Layout, idle: Idle) -> None:
        from ray.util.placement_group import placement_group

        self.layout = layout
        self._ray = ray
        self._experiment = experiment
        self._idle = idle
        self._worker_setup = _store_inputs(experiment)
        own_code = plugins.bundles(experiment.config)  # last, in case their modules have the names of others
        self._code = Stored(
            {name: bundle for name, bundle in plugins.held().items() if name not in own_code} | own_code
        )
        self._reuse_keys: dict[Actor, Hashable] = {}  # of all actors of the run
        self._rehosting: list[Reference] = []
        self._takes_idle_actors = True
        self._is_kept = False

        strategy = experiment.spec.execution.actors.placement
        self._bundle_sizes = plan_bundles(strategy, layout, ray.nodes())
        self._team_bundles: list[list[int]] = []
        self._reuse_key = _make_reuse_key(experiment, layout)
        needs = {"CPU": layout.cpus} | ({"GPU": layout.gpus} if layout.gpus else {})
        bundles = [{name: actors * amount for name, amount in needs.items()} for actors in self._bundle_sizes]
        self._placement_group = idle.places(self._reuse_key) or placement_group(bundles, strategy=strategy)

    def reserve(self) -> Reference:
        """Return a reference that is ready once the resources of all workers are reserved."""
        return self._placement_group.ready()

    def list_team_nodes(self) -> list[list[str]]:
        """Return the nodes of each team's actors, once the resources are reserved."""
        nodes = self._read_bundle_nodes()
        return [[nodes[bundle] for bundle in team] for team in self._assign_bundles()]

    def list_nodes(self) -> list[str]:
        """Return the node of each worker actor's resources; it is no living one while Ray looks for another."""
        return [node for team in self.list_team_nodes() for node in team]

    def _read_bundle_nodes(self) -> Sequence[str]:
        from ray.util import placement_group_table

        return placement_group_table(self._placement_group)["bundles_to_node_id"]

    def _assign_bundles(self) -> list[list[int]]:
        if not self._team_bundles:  # a replacement gets the bundles of the lost team
            self._team_bundles += assign_bundles(self._bundle_sizes, self._read_bundle_nodes(), self.layout.team_size)
        return self._team_bundles

    def change_experiment(self, experiment: Experiment) -> None:
        """Create the actors for an experiment with other servers, and the same workers and inputs."""
        self._experiment = experiment
        self._worker_setup = self._worker_setup._replace(spec=experiment.spec)

    def create_server(self, spec: ServerSpec) -> ServerApi:
        """Create a server-side actor on its node and on no other: Ray ignores a mere wish of an actor without cores."""
        experiment = self._experiment
        resources = ActorResources(
            host=spec.host,
            location=spec.node,
            strategy=on_node(spec.node),
            threads=_count_server_threads(experiment),
            concurrent_calls=max(SERVER_CALLS, 4 * experiment.workers + 8),  # a waiting commit may be sent again
        )
        return ServerApi(self._create_actor(resources, partial(Controller, spec.setup, spec.backend)))

    def create_team(
        self, workers: list[int], client: type[Client], servers: Sequence[ServerApi], sender: SenderId
    ) -> ActorTeam:
        """Create the actor that hosts some workers, or all actors of one worker, in their bundles."""
        from ray.util.scheduling_strategies import PlacementGroupSchedulingStrategy

        layout = self.layout
        setup = self._worker_setup._replace(
            workers=workers, servers=[server.link.actor for server in servers], sender=sender
        )
        actors: list[WorkerApi] = []
        for rank, bundle in enumerate(self._assign_bundles()[layout.hosted.index(workers)]):
            membership = Membership(layout.team_size, rank, leader=actors[0].link.actor if actors else None)
            resources = ActorResources(
                host=WorkerHost,
                location=bundle,
                strategy=PlacementGroupSchedulingStrategy(self._placement_group, placement_group_bundle_index=bundle),
                cpus=layout.cpus,
                gpus=layout.gpus,
                devices=self._experiment.sizes.devices // layout.team_size,
                concurrent_calls=WORKER_CALLS + len(TOPICS) * (layout.team_size - 1),  # followers wait for each topic
            )
            constructor = partial(WorkerService, setup._replace(team=membership), client)
            actors.append(WorkerApi(self._create_actor(resources, constructor)))
        return ActorTeam(actors, workers, sender.incarnation)

    def create_evaluator(self) -> EvaluatorApi:
        """Create an actor that only evaluates: on a GPU that no worker has, else on the CPU of the driver's node."""
        devices = self._experiment.sizes.devices
        if self.layout.spare:
            resources = ActorResources(EvaluatorHost, None, gpus=self.layout.gpus, devices=devices)
        else:
            node = self._ray.get_runtime_context().get_node_id()
            resources = ActorResources(EvaluatorHost, node, on_node(node), devices=devices)
        return EvaluatorApi(self._create_actor(resources, partial(EvaluatorService, self._worker_setup)))

    def _create_actor(self, resources: ActorResources, constructor: Callable[[], Service]) -> DriverLink:
        """Create an actor that dies with the driver and is never restarted, or rehost an idle one."""
        environment = self._build_environment(resources)
        key = resources.host, resources.location, resources.concurrent_calls, *environment.items()
        factory = ServiceFactory(Stored(constructor), self._code)
        actor = self._idle.take(key) if self._takes_idle_actors else None
        if actor is None:
            options = {
                "num_cpus": resources.cpus,
                "num_gpus": resources.gpus,
                "max_concurrency": resources.concurrent_calls,
                "scheduling_strategy": resources.strategy,
            }
            actor = self._ray.remote(resources.host).options(**options, **NO_RETRIES).remote(environment, factory)
        else:
            self._rehosting.append(actor.rehost.remote(factory))
        self._reuse_keys[actor] = key
        return DriverLink(actor, self._experiment.spec.execution.faults.timeout_s)

    def _build_environment(self, resources: ActorResources) -> dict[str, str]:
        config = self._experiment.config
        spare_cores = cores() // 2 if self.layout.gpus else 0  # for actors without cores of their own, beside GPUs
        threads = resources.cpus or spare_cores or resources.threads
        framework = self._experiment.problem.model.backend.select_framework(config)
        environment = build_environment(threads, resources.gpus, resources.devices, framework)
        if precision := self._experiment.spec.execution.devices.matmul_precision:
            environment["JAX_DEFAULT_MATMUL_PRECISION"] = precision
        return environment

    def end_reuse(self) -> list[Reference]:
        """Take no more idle actors; return references that are ready once those taken host this run."""
        self._takes_idle_actors = False
        return self._rehosting

    def keep_for_next_run(self) -> None:
        """Let `close` leave the actors idle, if they can be of use."""
        self._is_kept = self._reuse_key is not None

    def close(self) -> None:
        """End every actor and free the resources, unless they are kept."""
        from ray.util.placement_group import remove_placement_group

        if self._is_kept:
            self._idle.keep(self._reuse_key, self._placement_group, self._reuse_keys)
            return
        for actor in reversed(self._reuse_keys):  # workers first: JAX aborts those that lose their coordinator
            self._ray.kill(actor)
        remove_placement_group(self._placement_group)


def list_packages(experiment: Experiment) -> tuple[str, ...]:
    """Return the optional packages that workers need, for a model or a teacher that runs eagerly."""
    names = [experiment.spec.inputs.model.name] if experiment.problem.model.backend.observed else []
    teacher = experiment.problem.dataset and experiment.problem.dataset.teacher
    if teacher and teacher.converted and teacher.converted.needs_code:
        names.append(teacher.config["model"]["name"])
    if "hf" in names:
        return "torch", "transformers", "peft"
    return ("torch",) if names else ()


def _store_inputs(experiment: Experiment) -> WorkerSetup:
    """Put data and weights into the object store, and return the setup of an actor without workers."""
    problem = experiment.problem
    return WorkerSetup(
        spec=experiment.spec,
        dataset=Stored(problem.dataset._replace(encoding=Encoding()) if problem.dataset else None),
        weights=Stored(problem.weights),
        converted=Stored(problem.model.backend.portable),
        all_workers=experiment.workers,
    )


def _make_reuse_key(experiment: Experiment, layout: Layout) -> Hashable:
    """Return what another run must have in common with this one to use its actors; None if no run can.

    JAX's collectives are set up once in a process, injected faults may deliver calls late, and the compiled programs of
    a converted model hold its weights.
    """
    execution = experiment.spec.execution
    has_collectives = experiment.all_reduces or layout.team_size > 1
    if has_collectives or execution.faults.chaos or experiment.problem.model.backend.portable:
        return None
    resources = len(layout.hosted), layout.cpus, layout.gpus, layout.spare
    return resources, execution.actors.placement, experiment.sizes.devices, execution.devices.matmul_precision


def _count_server_threads(experiment: Experiment) -> int:
    """Return the threads of a server whose workers wait for it: theirs, if the update is large enough to divide."""
    has_barrier = experiment.method.optimizer.synchrony.barrier(experiment.workers)
    if not has_barrier or tree_bytes(experiment.problem.model.initial[0]) < LARGE:
        return 0
    return min(cores(), experiment.workers) // experiment.spec.execution.servers
